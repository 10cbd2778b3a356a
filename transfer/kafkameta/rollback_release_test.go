//go:build release || compat

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package kafkameta

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// zooKeeper is a real server with sourceTree, secured as by zookeeper.set.acl.
type zooKeeper struct {
	*zkclient.Ensemble
	t *testing.T
}

func startZooKeeper(t *testing.T, more znodes) zooKeeper {
	servers := zkclient.Servers{Addrs: []string{reference.ZooKeeper(t).Addr}, Dial: zkclient.Dial, Auth: []jute.AuthRequest{{Scheme: "digest", Auth: []byte("kafka:secret")}}}
	z := zooKeeper{zkclient.NewEnsemble(servers, 0, nil), t}
	t.Cleanup(z.Close)
	nodes := sourceTree(more).Nodes
	for _, at := range sortedKeys(nodes)[1:] {
		list := jute.OpenACL
		if within(at, "/kafka/brokers") {
			list = []jute.ACL{{Perms: 31, Scheme: "auth"}, {Perms: 1, Scheme: "world", ID: "anyone"}}
		}
		z.do(jute.OpCreate, &jute.CreateRequest{Path: at, Data: nodes[at].Data, ACL: list})
	}
	return z
}

func (z zooKeeper) do(op jute.Op, r zkclient.Request) {
	z.t.Helper()
	if reply, err := z.Call(z.t.Context(), op, r); err != nil || reply.Code != jute.OK {
		z.t.Fatalf("%+v: %v, %v", r, reply.Code, err)
	}
}

func (z zooKeeper) tree() *zkclient.Tree {
	tree, err := z.Tree(z.t.Context())
	check(z.t, err)
	return tree
}

func TestWriteToZooKeeper(t *testing.T) {
	z := startZooKeeper(t, znodes{"/kafka/brokers/ids/0": "", "/kafka/brokers/topics/gone": `{"partitions":{"0":[0]}}`, "/app/deleted": "", "/stays/changed": "1", "/stays/deleted": ""})
	in := sourceInput(t, z.tree())
	s := adopt(t, in)
	s.apply(`delete_topic{name:"gone"}`, `create_topic{name:"new" topic_id:"0123456789abcdef" assignments{replicas:[2,1]}}`, `allocate_producer_ids{count:500}`,
		`set_config{type:"users" name:"bob" entries{name:"SCRAM-SHA-256" value:"salt=YQ==,stored_key=YQ==,server_key=YQ==,iterations=4096"}}`, `set_znode{path:"/consumers/old/offsets/events/0" data:"29" version:-1}`,
		`set_znode{path:"/manager/settings" data:"new inside" version:-1}`, `set_znode{path:"/app/settings" data:"new outside" version:-1}`,
		`set_acl{path:"/app/settings" version:-1 acl{perms:3 scheme:"world" id:"anyone"}}`, `create_znode{path:"/app/ttl" data:"t" ttl_ms:999999}`,
		`delete_znode{path:"/app/deleted" version:-1}`, `raise_counter{path:"/app" creates:2000}`)
	// One application has kept using ZooKeeper.
	z.do(jute.OpSetData, &jute.SetDataRequest{Path: "/stays/changed", Data: []byte("2"), Version: -1})
	z.do(jute.OpDelete, &jute.PathVersion{Path: "/stays/deleted", Version: -1})
	z.do(jute.OpCreate, &jute.CreateRequest{Path: "/stays/new", Data: []byte("3"), ACL: jute.OpenACL})

	r := s.plan(in.Cluster, "1.1.1")
	brief, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if changes, err := r.Write(brief, z.Servers); changes > 0 || !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("with a registered broker: %d changes, %v", changes, err)
	}
	z.do(jute.OpDelete, &jute.PathVersion{Path: "/kafka/brokers/ids/0", Version: -1})
	_, err := r.Write(t.Context(), zkclient.Servers{Addrs: z.Addrs, Dial: z.Dial})
	fails(t, err, "supply credentials")
	_, err = r.Write(t.Context(), z.Servers)
	check(t, err)

	tree := z.tree()
	for at, want := range (znodes{"/kafka/consumers/old/offsets/events/0": "29", "/kafka/manager/settings": "new inside", "/app/settings": "new outside", "/app/ttl": "t",
		"/stays/changed": "2", "/stays/new": "3", "/kafka/brokers/topics/new": `{"version":1,"partitions":{"0":[2,1]}}`}) {
		equal(t, at, string(tree.Nodes[at].Data), want)
	}
	for at := range strings.FieldsSeq("/app/deleted /stays/deleted /kafka/brokers/topics/gone /kafka/consumers/live /kafka/log_dir_event_notification /brokers") {
		_, exists := tree.Nodes[at]
		equal(t, at+" exists", exists, false)
	}
	secured := tree.Nodes[eventsPath].ACL
	equal(t, "ACL of a new topic", tree.Nodes["/kafka/brokers/topics/new"].ACL, secured)
	equal(t, "ACL of credentials", tree.Nodes["/kafka/config/users/bob"].ACL, secured[:1])
	equal(t, "changed ACL", fmt.Sprint(tree.Nodes["/app/settings"].ACL), "[{3 world anyone}]")
	equal(t, "sequence counter", tree.Nodes["/app"].Creates, 2000)

	again := sourceInput(t, tree)
	z.do(jute.OpDelete, &jute.PathVersion{Path: "/kafka" + rollbackPath, Version: -1}) // as if interrupted before the last step
	// The ACL of /app/settings is new, so the marker is written twice: before and after the keys are removed.
	for _, want := range []int{2, 0} {
		changes, err := s.plan(again.Cluster, "1.1.1").Write(t.Context(), z.Servers)
		check(t, err)
		equal(t, "changes of a repeat", changes, want)
	}
	repeated := z.tree()
	equal(t, "znodes after a repeat", sortedKeys(repeated.Nodes), sortedKeys(tree.Nodes))
	delete(repeated.Nodes, "/kafka"+rollbackPath)
	for at, n := range repeated.Nodes {
		equal(t, "last write of "+at, n.Mzxid, tree.Nodes[at].Mzxid)
		equal(t, "ACL version of "+at, n.Aversion, tree.Nodes[at].Aversion)
	}
	checkSecondAdoption(t, s, again)
}

func checkSecondAdoption(t *testing.T, first running, in Input) {
	old, _ := first.View().Partition("events", 0)
	events, _ := in.Cluster.Topic("events")
	transactions, _ := in.Cluster.Topic(TransactionsTopic)
	if _, epoch := first.View().Controller(); events.Partitions[0].LeaderEpoch <= old.LeaderEpoch || int32(transactions.Partitions[0].LeaderEpoch) <= epoch {
		t.Errorf("Kafka continues with %v and %v after leader epoch %d and controller epoch %d", events, transactions, old.LeaderEpoch, epoch)
	}
	in.Logs[2] = append(in.Logs[2], kafkalog.Summary{Topic: "new"})
	v := adopt(t, in).View()
	created, _ := v.Topic("new")
	equal(t, "topic id", created.ID, id.TopicID([]byte("0123456789abcdef")))
	equal(t, "cluster id", v.ClusterID(), first.View().ClusterID())
	equal(t, "next producer id", v.NextProducerID(), 3500)
	equal(t, "the zxid has risen", v.ZXID() > first.View().ZXID(), true)
}

func TestRollbackKeepsZnodesThatWereNotAdopted(t *testing.T) {
	kept := znodes{"/kafka/brokers/topics/junk": "{", "/kafka/admin/delete_topics/junk": "x"}
	maps.Copy(kept, otherClusters)
	z := startZooKeeper(t, kept)
	in := sourceInput(t, z.tree())
	var err error
	in.Cluster, err = Parse(z.tree(), "/kafka", "junk")
	check(t, err)
	_, err = adopt(t, in).plan(in.Cluster, "1.1.1").Write(t.Context(), z.Servers)
	check(t, err)
	tree := z.tree()
	for at, want := range kept {
		equal(t, at, string(tree.Nodes[at].Data), want)
	}
}

func TestWriteCompletesProtectedZnodesAfterAnyInterruption(t *testing.T) {
	z := startZooKeeper(t, nil)
	in := sourceInput(t, z.tree())
	s := adopt(t, in)
	const acl = `acl{perms:31 scheme:"digest" id:"billing:ljQlGhEMRmEMOe3MtpLM8Zt7Hpo="}`
	s.apply(`create_znode{path:"/billing" `+acl+`}`, `create_znode{path:"/billing/state" data:"42" `+acl+`}`, `raise_counter{path:"/billing" creates:9}`,
		`set_acl{path:"/app" version:-1 `+acl+`}`, `create_znode{path:"/app/child" data:"c"}`)
	r := s.plan(in.Cluster, "1.1.1")
	r.Secret = "same"
	for allowed, err := 1, errors.ErrUnsupported; err != nil; allowed++ { // each attempt makes a few more requests
		ctx, interrupt := context.WithCancel(t.Context())
		servers := z.Servers
		servers.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := zkclient.Dial(ctx, addr)
			return &countingConn{conn, allowed, interrupt}, err
		}
		_, err = r.Write(ctx, servers)
		if err != nil && ctx.Err() == nil {
			t.Fatalf("after an interruption at request %d: %v", allowed-1, err)
		}
		interrupt()
	}
	equal(t, "unreadable", z.tree().Unreadable, []string{"/app", "/billing"})
	child, _, err := z.Node(t.Context(), "/app/child")
	check(t, err)
	equal(t, "child", string(child.Data), "c")
	servers := z.Servers
	servers.Auth = append(servers.Auth, new(writer).useKey(r.Secret))
	withKey, err := zkclient.ReadLive(t.Context(), servers)
	check(t, err)
	equal(t, "unreadable with the key", withKey.Unreadable, []string{"/app", "/billing"})
}

// countingConn interrupts its client after some writes.
type countingConn struct {
	net.Conn
	allowed   int
	interrupt func()
}

func (c *countingConn) Write(p []byte) (int, error) {
	c.allowed--
	if c.allowed < 0 {
		c.interrupt()
	}
	return c.Conn.Write(p)
}

func TestWriteNeedsNoDigestProviderForAnACLThatAdmitsIt(t *testing.T) {
	servers := zkclient.Servers{Addrs: []string{reference.ZooKeeper(t, "DigestAuthenticationProvider.enabled=false").Addr}, Dial: zkclient.Dial}
	z := zooKeeper{zkclient.NewEnsemble(servers, 0, nil), t}
	t.Cleanup(z.Close)
	nodes := sourceTree(nil).Nodes
	for _, at := range sortedKeys(nodes)[1:] {
		z.do(jute.OpCreate, &jute.CreateRequest{Path: at, Data: nodes[at].Data, ACL: jute.OpenACL})
	}
	in := sourceInput(t, z.tree())
	s := adopt(t, in)
	s.apply(`create_znode{path:"/billing" acl{perms:31 scheme:"ip" id:"127.0.0.0/8"}}`)
	_, err := s.plan(in.Cluster, "1.1.1").Write(t.Context(), servers)
	check(t, err)
	equal(t, "ACL", fmt.Sprint(z.tree().Nodes["/billing"].ACL), "[{31 ip 127.0.0.0/8}]")
}
