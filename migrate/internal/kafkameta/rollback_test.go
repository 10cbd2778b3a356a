package kafkameta

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/zkclient"
)

// These tests adopt the Kafka cluster of fixture_test.go, change it with metadata commands in
// protobuf text format (apply), and check what a rollback gives back to Kafka.

func (s running) plan(source *Cluster, release Release) *Rollback {
	s.t.Helper()
	r, err := PlanRollback(s.View(), RollbackInput{Source: source, Release: release, Now: time.Now()})
	check(s.t, err)
	return throughJSON(s.t, r)
}

func TestCoordinatorsSurviveRollbackAndAdoption(t *testing.T) {
	for _, release := range releases {
		in := sourceInput(t, sourceTree(nil))
		first, dir := adopt(t, in), t.TempDir()
		r := first.plan(in.Cluster, release)
		_, err := kafkalog.Export(t.Context(), dir, nil, r.Logs(0), kafkalog.ExportOptions{})
		check(t, err)
		in.Shares[0], err = ReadShare(t.Context(), in.Cluster, 0, []string{dir})
		check(t, err)
		second := adopt(t, in)
		equal(t, "offset", second.offset("live").Offset, 17)
		equal(t, "metadata", second.offset("live").Metadata, "note")
		want, _ := first.View().Group("live")
		if got, _ := second.View().Group("live"); !release.Before("0.9") {
			equal(t, "group", got, want)
		}
		equal(t, "transactions are reported", mentions(r.Findings, "transactional ids"), release.Before("0.11"))
		if !release.Before("0.11") {
			second.apply(`end_transaction{id:"tx" producer:2001 epoch:4 commit:true}`)
			equal(t, "pending offset", second.offset("live").Offset, 31)
		}
	}
}

func TestRollbackFitsTheRelease(t *testing.T) {
	in := sourceInput(t, sourceTree(znodes{"/kafka/consumers/reset/ids": ""}))
	s := adopt(t, in)
	s.apply(`set_config{type:"topics" name:"events" entries{name:"compression.type" value:"zstd"}}`,
		`set_config{type:"brokers" name:"<default>" entries{name:"log.retention.bytes" value:"77"}}`,
		`commit_offsets{group:"reset" generation:-1 items{topic:"events" offset:8}}`,
		`create_znode{path:"/kafka-acl-extended"}`, `create_znode{path:"/kafka-acl-extended/prefixed"}`, `create_znode{path:"/kafka-acl-extended/prefixed/Topic"}`,
		`create_znode{path:"/kafka-acl-extended/prefixed/Topic/e" data:'{"version":1,"acls":[{"principal":"User:x","permissionType":"Deny","operation":"Read","host":"*"}]}'}`)
	for release, want := range map[Release]string{"0.8.2.2": `"retention.bytes":"77","retention.ms":"` + unlimited + `"`, "1.1.1": `"retention.ms":"-1"`,
		"2.8.2": `"compression.type":"zstd","retention.ms":"-1"`} {
		r := s.plan(in.Cluster, release)
		equal(t, "settings", string(r.Znodes["/kafka/config/topics/events"].Data), `{"version":1,"config":{`+want+`}}`)
		equal(t, "offset that a tool reset", string(r.Znodes["/kafka/consumers/reset/offsets/events/0"].Data), "8")
		equal(t, "zstd is reported", mentions(r.Findings, "compression.type of topic events"), release != "2.8.2")
		equal(t, "the ACL is reported", mentions(r.Findings, "deny access"), release != "2.8.2")
		equal(t, "the ACL is written", r.Znodes["/kafka/kafka-acl-extended/prefixed/Topic/e"].Data != nil, release == "2.8.2")
	}
	in.Cluster.ClusterID = "another"
	_, err := PlanRollback(s.View(), RollbackInput{Source: in.Cluster, Release: "1.1.1"})
	fails(t, err, "start the original ensemble")
}

func TestTieredTopicBlocksRollback(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	s.apply(`set_config{type:"topics" name:"events" entries{name:"remote.storage.enable" value:"true"}}`)
	fails(t, blockers(s.plan(in.Cluster, "2.8.2").Findings), "tiered topics: events")
}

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
		`set_config{type:"users" name:"bob" entries{name:"SCRAM-SHA-256" value:"hash"}}`, `set_znode{path:"/consumers/old/offsets/events/0" data:"29" version:-1}`,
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
	for _, want := range []int{1, 0} {
		changes, err := s.plan(again.Cluster, "1.1.1").Write(t.Context(), z.Servers)
		check(t, err)
		equal(t, "changes of a repeat", changes, want)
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

func TestRollbackToleratesAnyStartOrder(t *testing.T) {
	for _, present := range [][]id.BrokerID{{0, 1, 2}, {1, 2}} {
		in := sourceInput(t, sourceTree(nil))
		r, err := PlanRollback(adopt(t, in).View(), RollbackInput{Source: in.Cluster, Release: "0.10.2", Present: present})
		check(t, err)
		events, _ := findTopic(r.Topics, "events")
		offsets, _ := findTopic(r.Topics, OffsetsTopic)
		equal(t, "ISR", events.Partitions[0].ISR, present)
		equal(t, "leader", events.Partitions[0].Leader, 1) // as in Kafka
		equal(t, "ISR of the offsets", offsets.Partitions[0].ISR, present[:2])
		equal(t, "clean elections only", strings.Contains(string(r.Znodes["/kafka/config/topics/events"].Data), `"unclean.leader.election.enable":"false"`), len(present) < 3)
	}
}

func TestRollbackToAnOldFormatHasNoLeaderEpochs(t *testing.T) {
	in, dir := sourceInput(t, sourceTree(nil)), t.TempDir()
	in.Shares[0].Groups[0].Offsets[0].LeaderEpoch = 12
	r, err := PlanRollback(adopt(t, in).View(), RollbackInput{Source: in.Cluster, Release: "3.9", Now: in.Now,
		Properties: map[string]string{"inter.broker.protocol.version": "2.8", formatKey: "0.10.2"}})
	check(t, err)
	equal(t, "format", r.Formats["events"].Magic, 1)
	_, err = kafkalog.Export(t.Context(), dir, nil, r.Logs(0), kafkalog.ExportOptions{})
	check(t, err)
	share, err := ReadShare(t.Context(), in.Cluster, 0, []string{dir})
	check(t, err)
	equal(t, "committed epoch", share.Groups[0].Offsets[0].LeaderEpoch, -1)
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
