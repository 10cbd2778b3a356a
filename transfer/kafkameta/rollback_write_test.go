package kafkameta

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
)

const firstZxid = 100

// writerFor returns a writer that has read a tree, and has yet to get its plan.
func writerFor(t *testing.T, tree *zkclient.Tree, excluded ...string) (*writer, *zktest.Server) {
	t.Helper()
	z := &zktest.Server{Tree: tree}
	c, err := Parse(tree, "/kafka")
	check(t, err)
	r := &Rollback{ClusterID: c.ID(), Chroot: "/kafka", FirstZxid: firstZxid, Excluded: excluded}
	w := &writer{Rollback: r, zk: zkclient.NewEnsemble(z.Servers(), 0, nil)}
	t.Cleanup(w.zk.Close)
	check(t, w.read(t.Context()))
	return w, z
}

func TestApplicationsZnodeIsWrittenOnlyWhereBarnabasHasChangedIt(t *testing.T) {
	type node = zkclient.Node
	changedAt := func(ms int64) zkclient.Stat { return zkclient.Stat{Mzxid: firstZxid, Mtime: ms} }
	private := []jute.ACL{{Perms: 1, Scheme: "ip", ID: "192.0.2.1"}}
	w, _ := writerFor(t, sourceTree(nil))
	for name, c := range map[string]struct {
		found, planned node
		changes        int64
	}{
		"at the same time": {node{Stat: changedAt(5)}, node{Data: []byte("x"), Stat: changedAt(5)}, 1},
		"only in barnabas": {node{Mtime: 9}, node{Data: []byte("x"), Stat: changedAt(5)}, 1},
		"same data":        {node{}, node{Stat: changedAt(5)}, 0},
		"unchanged":        {node{}, node{Data: []byte("x")}, 0},
		"earlier":          {node{Stat: changedAt(6)}, node{Data: []byte("x"), Stat: changedAt(5)}, 0},
		"empty, not null":  {node{}, node{Data: []byte{}, Stat: changedAt(5)}, 1},
		"new ACL":          {node{}, node{ACL: private, Aversion: 1}, 1},
		"same ACL again":   {node{ACL: private}, node{ACL: private, Aversion: 1}, 0},
		"ZooKeeper's ACL":  {node{ACL: private}, node{}, 0},
		"recreated":        {node{ACL: private}, node{Czxid: firstZxid}, 1},
	} {
		w.found["/app"] = c.found
		w.Znodes = map[string]node{"/app": c.planned}
		check(t, w.put(t.Context(), "/app"))
		equal(t, name, w.changes.Swap(0), c.changes)
	}
}

func TestContainerAndTTLZnodesAreCreatedOnce(t *testing.T) {
	w, z := writerFor(t, sourceTree(nil))
	for at, n := range map[string]zkclient.Node{"/container": {Container: true}, "/ttl": {TTL: 5}} {
		n.Data = []byte("data")
		check(t, w.create(t.Context(), at, n))
		equal(t, "changes of "+at, w.changes.Swap(0), 1)
		equal(t, "data of a plain create", z.Data(at), "")
	}
}

// The server applies no write, so an attempt to raise a counter ends as refused.
func TestOnlyAnApplicationsCounterWithinReachIsRaised(t *testing.T) {
	w, _ := writerFor(t, sourceTree(znodes{"/queue": "", "/zookeeper/quota": ""}))
	for _, c := range []struct {
		at      string
		creates int32
		raised  bool
	}{{"/queue", 5, true}, {"/queue", maxCounterGap + 1, false}, {"/zookeeper/quota", 5, false}} {
		w.Znodes = map[string]zkclient.Node{c.at: {Creates: c.creates}}
		err := w.putAll(t.Context())
		equal(t, fmt.Sprintf("%+v", c), strings.Contains(fmt.Sprint(err), "raise the sequence counter"), c.raised)
	}
}

func TestCounterIsLeftAloneIfItHasCaughtUpOrIsGone(t *testing.T) {
	w, z := writerFor(t, sourceTree(nil))
	w.Znodes = map[string]zkclient.Node{"/app": {Creates: 1}, "/gone": {Creates: 1}}
	for at := range w.Znodes {
		check(t, w.raiseCounter(t.Context(), at))
	}
	equal(t, "writes", z.Written(), nil)
}

func TestNewZnodeGetsTheACLThatKafkaWouldGiveIt(t *testing.T) {
	secured := []jute.ACL{{Perms: 31, Scheme: "sasl", ID: "kafka"}, {Perms: 1, Scheme: "world", ID: "anyone"}}
	w := &writer{Rollback: &Rollback{}, found: map[string]zkclient.Node{topicsPath: {ACL: secured}}}
	for at, want := range map[string][]jute.ACL{
		topicsPath + "/t": secured, "/config/users/u": secured[:1], "/consumers/g": nil, "/app": nil,
	} {
		equal(t, at, w.kafkaACL(at), want)
	}
}

func TestUnreadableZnodeOfAnExcludedTopicIsKept(t *testing.T) {
	tree := sourceTree(nil)
	tree.Unreadable = []string{eventsPath}
	w, z := writerFor(t, tree, "events")
	check(t, w.deleteObsolete(t.Context()))
	equal(t, "the znode was deleted", z.Written()[eventsPath], false)
}

func TestZnodesOfAClusterAtTheRootAreNeitherDeletedNorWritten(t *testing.T) {
	w, z := writerFor(t, sourceTree(znodes{epochPath: "1", topicsPath: "", rollbackPath: "{}", state.ServersPath: ""}))
	w.Znodes = map[string]zkclient.Node{epochPath: {Data: []byte("2"), Stat: zkclient.Stat{Mzxid: firstZxid}}}
	check(t, errors.Join(w.deleteObsolete(t.Context()), w.putAll(t.Context())))
	for _, at := range []string{epochPath, rollbackPath, state.ServersPath} {
		equal(t, at+" was changed", z.Written()[at], false)
	}
}

func TestRollbackDeletesOnlyWhatBarnabasHasDeleted(t *testing.T) {
	deleted := map[string]bool{
		"/kafka/brokers/topics/gone": true, "/kafka/admin/delete_topics/new": true, "/app/old": true,
		"/kafka/cluster/id": false, "/kafka/config/changes/c1": false, "/kafka/brokers/seqid": false,
		"/kafka" + rollbackPath: false, "/app/new": false, "/admin/delete_topics/outside": false,
	}
	source := znodes{}
	for at := range deleted {
		source[at] = ""
	}
	tree := sourceTree(source)
	for _, at := range []string{"/kafka/brokers/topics/gone", "/app/new", "/kafka/admin/delete_topics/new"} {
		tree.Nodes[at] = zkclient.Node{Mzxid: firstZxid}
	}
	w, z := writerFor(t, tree)
	check(t, w.deleteObsolete(t.Context()))
	for at, want := range deleted {
		equal(t, at+" was deleted", z.Written()[at], want)
	}
}

func TestMissingZnodeIsCreatedUnlessOnlyZooKeeperHasDeletedIt(t *testing.T) {
	tree := sourceTree(nil)
	tree.Nodes["/app/lock"] = zkclient.Node{Ephemeral: true}
	w, z := writerFor(t, tree)
	old := zkclient.Node{Data: []byte("data")}
	w.Znodes = map[string]zkclient.Node{
		"/kafka/consumers/g/ids": old, "/app/removed": old, "/app/lock": old,
		"/app/new": {Stat: zkclient.Stat{Mzxid: firstZxid}},
	}
	w.found["/kafka/consumers"] = old // a parent that is not planned keeps its data
	check(t, w.putAll(t.Context()))
	equal(t, "writes", sortedKeys(z.Written()), []string{"/app/new", "/kafka/consumers/g", "/kafka/consumers/g/ids"})
}

func TestRefusedChangeFailsTheRollback(t *testing.T) {
	w, _ := writerFor(t, sourceTree(nil))
	missing := &jute.PathWatch{Path: "/missing"}
	_, err := w.call(t.Context(), "read", missing.Path, jute.OpGetData, missing, jute.NoNode)
	check(t, err)
	_, err = w.call(t.Context(), "read", missing.Path, jute.OpGetData, missing, jute.NodeExists)
	fails(t, err, "cannot read the znode /missing")
}

func TestChrootThatContainsAnotherClusterDoesNotOwnIt(t *testing.T) {
	c := &Cluster{Chroot: "/a", Others: []string{"/a/b"}}
	equal(t, "nested cluster", c.ofOtherCluster("/a/b/brokers"), true)
	equal(t, "own znode", c.ofOtherCluster("/a/brokers"), false)
}
