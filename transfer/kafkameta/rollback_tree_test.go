package kafkameta

import (
	"bytes"
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The sessions that barnabas creates first, and one that it has adopted.
const firstSession, secondSession, adoptedSession = 1<<56 + 1, 1<<56 + 2, 2<<56 | 0x1234<<16

// returning is a cluster whose managed rollback is being planned.
type returning struct {
	running
	adopted *zkclient.Tree
	in      RollbackInput
}

func newReturning(t *testing.T, adopted *zkclient.Tree, excluded ...string) *returning {
	in := sourceInput(t, adopted)
	var err error
	in.Cluster, err = Parse(adopted, "/kafka", excluded...)
	check(t, err)
	return &returning{adopt(t, in), adopted, RollbackInput{Source: in.Cluster, Release: "1.1.1", Now: time.Now(), Present: []id.BrokerID{0, 1, 2}, ReplacesFiles: true}}
}

// tree plans from a snapshot, as the coordinator does.
func (r *returning) tree() (*Rollback, *zkclient.Tree) {
	r.t.Helper()
	var snapshot bytes.Buffer
	_, err := r.Snapshot().WriteTo(&snapshot)
	check(r.t, err)
	s, err := state.Restore(&snapshot, false)
	check(r.t, err)
	plan, err := PlanRollback(s.View(), r.in)
	check(r.t, err)
	tree, err := plan.Tree(s.View(), r.in, r.adopted)
	check(r.t, err)
	for at, n := range tree.Nodes {
		_, hasParent := tree.Nodes[path.Dir(at)]
		if !hasParent || n.Ephemeral != (tree.Sessions[n.Session] > 0) || max(n.Czxid, n.Mzxid, n.Pzxid) > tree.Zxid {
			r.t.Fatalf("%s is %+v, and has a parent: %v", at, n, hasParent)
		}
	}
	return plan, tree
}

func (r *returning) openSession(password string) {
	r.apply(fmt.Sprintf(`create_session {timeout_ms: 6000 password: %q host: "192.0.2.7"}`, password))
}

func (r *returning) createEphemeral(session int64, at, root string) {
	r.apply(fmt.Sprintf(`origin {session: %d attach_epoch: 1} create_znode {path: %q ephemeral: true root: %q}`, session, at, root))
}

func has(tree *zkclient.Tree, at string) bool {
	_, exists := tree.Nodes[at]
	return exists
}

func TestTreeKeepsTheSessionsWhosePasswordsZooKeeperAccepts(t *testing.T) {
	adopted := sourceTree(znodes{"/app/old-lock": "", "/kafka/manager/ended": "", "/kafka/controller": "{}"})
	adopted.Sessions = map[int64]int32{adoptedSession: 40000}
	for _, at := range []string{"/app/old-lock", "/kafka/manager/ended", "/kafka/controller"} {
		changeZnode(adopted, at, func(n *zkclient.Node) { n.Ephemeral, n.Session = true, adoptedSession })
	}
	r := newReturning(t, adopted)
	r.apply(`delete_znode {path: "/manager/ended" version: -1}`)
	r.openSession(jute.DerivedPasswordMarker)
	r.openSession("\x00sha-of-a-random")
	r.createEphemeral(firstSession, "/manager/leader", "")
	r.createEphemeral(firstSession, "/top", "/kafka")
	r.createEphemeral(secondSession, "/app/expiring", "")
	plan, tree := r.tree()

	equal(t, "sessions", tree.Sessions, map[int64]int32{adoptedSession: 40000, firstSession: 6000})
	for at, owner := range map[string]int64{"/app/old-lock": adoptedSession, "/kafka/manager/leader": firstSession, "/kafka/top": firstSession} {
		equal(t, "owner of "+at, tree.Nodes[at].Session, owner)
	}
	equal(t, "Kafka must wait for its controller", has(tree, "/kafka/controller"), false)
	equal(t, "an ended znode is back", has(tree, "/app/expiring") || has(tree, "/kafka/manager/ended"), false)
	equal(t, "the lock's waiters get an event", tree.Nodes["/app"].Pzxid, tree.Zxid)
	equal(t, "expiring", plan.Expiring, []string{"0x100000000000002 at 192.0.2.7 (with /app/expiring)"})
	equal(t, "ZooKeeper clients must restart", strings.Contains(fmt.Sprint(plan.Restart), "ZooKeeper"), false)
}

func TestTreeFiresOnlyTheWatchesOfChangedZnodes(t *testing.T) {
	r := newReturning(t, sourceTree(znodes{"/app/deleted": "", "/kafka/brokers/ids": ""}))
	r.apply(`set_znode {path: "/app/settings" data: "new" version: 3}`, `delete_znode {path: "/app/deleted" version: -1}`,
		`set_znode {path: "/consumers/old/offsets/events/0" data: "29" version: -1}`, `raise_counter {path: "/app" creates: 5000000}`)
	plan, tree := r.tree()
	seen := int64(r.View().ZXID())
	for at, fires := range map[string]bool{
		"/app": false, "/app/settings": false, "/kafka/manager/settings": false, "/kafka/consumers/old/offsets/events/0": false, eventsPath: false,
		eventsPath + "/partitions/0/state": true, "/kafka/brokers/ids": true, "/kafka/brokers/topics": true, "/kafka/controller_epoch": true,
	} {
		n, exists := tree.Nodes[at]
		equal(t, at+" exists", exists, true)
		equal(t, at+" fires", max(n.Mzxid, n.Pzxid) > seen, fires)
	}
	equal(t, "ZooKeeper admits clients", tree.Zxid>>32 > seen>>32, true)
	equal(t, "version", tree.Nodes["/app/settings"].Version, 4)
	equal(t, "offset", string(tree.Nodes["/kafka/consumers/old/offsets/events/0"].Data), "29")
	equal(t, "counter", tree.Nodes["/app"].Creates, 5000000)
	equal(t, "a warning about the counter", mentions(plan.Findings, "counters"), false)
	equal(t, "deleted", has(tree, "/app/deleted"), false)

	again, err := Parse(tree, "/kafka")
	check(t, err)
	events, _ := again.Topic("events")
	equal(t, "the preferred replica leads", events.Partitions[0].Leader, 0)
	equal(t, "topic ID at the next adoption", again.TopicIDs(), r.in.Source.TopicIDs())
	equal(t, "cluster ID at the next adoption", again.ID(), r.in.Source.ID())
}

func TestTreeKeepsACLs(t *testing.T) {
	secured := []jute.ACL{{Perms: 31, Scheme: "sasl", ID: "kafka"}, {Perms: 1, Scheme: "world", ID: "anyone"}}
	adopted := sourceTree(znodes{"/kafka/manager/opened": ""})
	for _, at := range []string{"/kafka" + topicsPath, eventsPath, "/kafka/manager/opened"} {
		changeZnode(adopted, at, func(n *zkclient.Node) { n.ACL = secured })
	}
	r := newReturning(t, adopted)
	r.apply(`create_topic {name: "new" topic_id: "0123456789abcdef" assignments {replicas: [2]}}`,
		`set_acl {path: "/manager/opened" version: -1 acl {perms: 31 scheme: "world" id: "anyone"}}`,
		`create_znode {path: "/app/private" acl {perms: 1 scheme: "ip" id: "192.0.2.1"}}`, `create_znode {path: "/app/private/child"}`)
	_, tree := r.tree()
	for at, want := range map[string][]jute.ACL{
		eventsPath: secured, "/kafka/brokers/topics/new": secured, "/kafka/manager/opened": jute.OpenACL,
		"/app/private": {{Perms: 1, Scheme: "ip", ID: "192.0.2.1"}}, "/app/private/child": jute.OpenACL,
	} {
		equal(t, at, orOpen(tree.Nodes[at].ACL), want)
	}
}

func TestTreeHasOnlyTheTypesThatTheEnsembleSupports(t *testing.T) {
	for _, supported := range []bool{false, true} {
		adopted := sourceTree(nil)
		if supported {
			adopted = sourceTree(znodes{state.ServersPath: "", "/app/earlier": ""})
			changeZnode(adopted, "/app/earlier", func(n *zkclient.Node) { n.TTL = 1 << 39 })
		}
		r := newReturning(t, adopted)
		r.apply(`create_znode {path: "/app/container" container: true}`, `create_znode {path: "/app/timed" ttl_ms: 999999}`)
		plan, tree := r.tree()
		equal(t, "container", tree.Nodes["/app/container"].Container, supported)
		equal(t, "TTL", tree.Nodes["/app/timed"].TTL > 0, supported)
		equal(t, "warning", mentions(plan.Findings, "become persistent"), !supported)
	}
}

func TestNewTopLevelZnodesReturnToTheirSide(t *testing.T) {
	r := newReturning(t, sourceTree(nil))
	for name, root := range map[string]string{"inside": "/kafka", "outside": "/", "unclear": "", "alias": "/other", "named-in": "/", "named-out": "/kafka"} {
		r.apply(fmt.Sprintf(`create_znode {path: "/%s" root: %q}`, name, root))
	}
	r.in.InChroot = map[string]bool{"named-in": true, "named-out": false, "app": true, "missing": true}
	plan, tree := r.tree()
	for name, inside := range map[string]bool{"inside": true, "outside": false, "unclear": false, "alias": false, "named-in": true, "named-out": false, "app": false, "manager": true} {
		equal(t, name, []bool{has(tree, "/kafka/"+name), has(tree, "/"+name)}, []bool{inside, !inside})
	}
	equal(t, "unclear znodes are listed", mentions(plan.Findings, "outside the chroot /kafka: /alias, /unclear"), true)
	equal(t, "useless names are listed", mentions(plan.Findings, "and not to: /app, /missing"), true)
}

func TestTreeProtectsExcludedTopicsFromAnAbsentBroker(t *testing.T) {
	const junk = "/kafka/brokers/topics/junk"
	r := newReturning(t, sourceTree(znodes{junk: `{"version":1,"partitions":{"0":[2,1]}}`, junk + "/partitions/0/state": leaderState(2, 3, "2,1")}), "junk")
	r.in.Present = []id.BrokerID{0, 1}
	_, tree := r.tree()
	equal(t, "assignment", tree.Nodes[junk].Data, r.adopted.Nodes[junk].Data)
	equal(t, "state", string(tree.Nodes[junk+"/partitions/0/state"].Data), leaderState(1, 4, "1"))
	equal(t, "unclean elections are off", bytes.Contains(tree.Nodes["/kafka/config/topics/junk"].Data, []byte(`"false"`)), true)
}

func TestZnodeThatZooKeeperCouldNotLoadIsABlocker(t *testing.T) {
	large := strings.Repeat("x", maxSnapshotZnodeBytes+1)
	for _, c := range []struct {
		size, adopted int
		blocked       bool
	}{{len(large), 0, true}, {len(large) - 1, 0, false}, {len(large), len(large), false}} {
		p := &planner{Rollback: &Rollback{Znodes: map[string]zkclient.Node{}}, findings: findings{},
			ReplacesFiles: true, Source: &Cluster{Znodes: map[string]zkclient.Node{"/old": {Data: []byte(large[:c.adopted])}}}}
		p.put("/new", zkclient.Node{Data: []byte(large[:c.size])})
		equal(t, fmt.Sprint(c), blockers(p.list()) != nil, c.blocked)
	}
}

func TestManualRollbackNamesTheChangedZnodesThatNeedCredentials(t *testing.T) {
	adopted := sourceTree(znodes{"/app/unchanged": "", "/app/open": "", "/app/parent": ""})
	for _, at := range []string{"/app/settings", "/app/unchanged", "/app/parent", "/kafka/manager/settings"} {
		changeZnode(adopted, at, func(n *zkclient.Node) { n.ACL = []jute.ACL{{Perms: 31, Scheme: "digest", ID: "a:b"}} })
	}
	r := newReturning(t, adopted)
	for _, at := range []string{"/app/settings", "/app/open", "/manager/settings"} {
		r.apply(fmt.Sprintf(`set_znode {path: %q version: -1}`, at))
	}
	r.apply(`create_znode {path: "/app/parent/child"}`)
	equal(t, "znodes", r.plan(r.in.Source, "1.1.1").NeedsCredentials(r.in.Source), []string{"/app/parent", "/app/settings", "/kafka/manager/settings"})
}

func TestStepsBesideAStartingKafkaUseItsChroot(t *testing.T) {
	_, z := writerFor(t, sourceTree(znodes{"/kafka/controller": `{"brokerid":1}`, "/kafka/brokers/ids": "", "/kafka/consumers/live/ids/m": "", "/kafka/consumers/idle/ids": ""}))
	servers := z.Servers()
	servers.Chroot = "/kafka"
	check(t, AwaitController(t.Context(), servers))
	equal(t, "writes", z.Written(), nil)
	check(t, PromptRebalances(t.Context(), servers))
	equal(t, "transactions", len(z.Written()), 1)
}

func TestRestrictedACLOfAZnodeThatKafkaNeedsIsReported(t *testing.T) {
	const readOnly, open = `acl {perms: 1 scheme: "world" id: "anyone"}`, `acl {perms: 31 scheme: "world" id: "anyone"}`
	for _, c := range []struct {
		path, acl        string
		manual, reported bool
	}{
		{path: "/", acl: readOnly, reported: true},
		{path: "/", acl: readOnly, manual: true},
		{path: "/", acl: open},
		{path: "/", acl: open + ` acl {perms: 1 scheme: "digest" id: "a:b"}`},
		{path: "/admin", acl: readOnly, reported: true},
		{path: "/app", acl: readOnly},
		{path: "/consumers", acl: readOnly},
	} {
		adopted := sourceTree(znodes{"/kafka/admin": "", "/kafka/config/changes": ""})
		changeZnode(adopted, "/kafka/config", func(n *zkclient.Node) { n.ACL = []jute.ACL{{Perms: 31, Scheme: "sasl", ID: "kafka"}} })
		r := newReturning(t, adopted)
		r.apply(fmt.Sprintf(`set_acl {path: %q version: -1 %s}`, c.path, c.acl))
		r.in.ReplacesFiles = !c.manual
		plan, _ := r.tree()
		equal(t, fmt.Sprint(c), mentions(plan.Findings, "restricted since the switch"), c.reported)
	}
}
