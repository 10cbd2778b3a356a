package zkcompat_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// In an aclFixture, g.closed is the address of a server with an authorizer. g.root and g.make write
// without any checks, and g.grant replaces the Kafka ACLs of all users.

// creates, sets, checks and removes build the operations of a multi.
func creates(path, data string, flags int32) jute.Part {
	return jute.Part{Op: jute.OpCreate, Record: createReq(path, []byte(data), flags)}
}

func sets(path, data string) jute.Part {
	return jute.Part{Op: jute.OpSetData, Record: &jute.SetDataRequest{Path: path, Data: []byte(data), Version: -1}}
}

func checks(path string, version int32) jute.Part {
	return jute.Part{Op: jute.OpCheck, Record: &jute.PathVersion{Path: path, Version: version}}
}

func removes(path string) jute.Part {
	return jute.Part{Op: jute.OpDelete, Record: &jute.PathVersion{Path: path, Version: -1}}
}

// multi sends a transaction. It returns nil on success, and otherwise each operation's error code.
func (c *rawClient) multi(parts ...jute.Part) []jute.Code {
	c.t.Helper()
	m, _ := c.call(jute.OpMulti, &jute.Multi{Parts: parts})
	return m.multiErrors()
}

func (m message) multiErrors() (codes []jute.Code) {
	if m.Err != jute.OK {
		return []jute.Code{m.Err}
	}
	d := jute.NewDecoder(m.body)
	for jute.Op(d.Int()) == jute.OpError && !d.Bool() {
		d.Int()
		codes = append(codes, jute.Code(d.Int()))
	}
	return codes
}

func (c *rawClient) wantMulti(want []jute.Code, parts ...jute.Part) {
	c.t.Helper()
	if got := c.multi(parts...); !slices.Equal(got, want) {
		c.t.Errorf("%v, want %v", got, want)
	}
}

func (c *rawClient) exists(path string) bool {
	c.t.Helper()
	m, _ := c.call(jute.OpExists, &jute.PathWatch{Path: path})
	return m.Err == jute.OK
}

// A multi changes topics, configurations and ordinary znodes atomically. Each operation sees the
// effects of the earlier ones.
func TestMultiOnKafkasPaths(t *testing.T) {
	_, addr := serve(t, newFakeLog(t, 2).backend(t), nil)
	c := session(t, addr)
	topic := []jute.Part{
		creates("/config/topics/t", `{"version":1,"config":{"retention.ms":"1000"}}`, 0),
		creates("/brokers/topics/t", `{"version":1,"partitions":{"0":[1,2]}}`, 0),
		checks("/brokers/topics/t", 0),
		sets("/brokers/topics/t", `{"version":1,"partitions":{"0":[1,2],"1":[2,1]}}`),
		sets("/brokers/topics/t", `{"version":1,"partitions":{"0":[1,2],"1":[2,1]}}`), // the same again
		checks("/brokers/topics/t/partitions/1/state", -1),
		creates("/app", "made t", 0),
	}
	failed := make([]jute.Code, len(topic)+1)
	failed[len(topic)] = jute.NoNode
	c.wantMulti(failed, append(slices.Clone(topic), checks("/none", -1))...)
	for _, path := range []string{"/config/topics/t", "/brokers/topics/t", "/app"} {
		if c.exists(path) {
			t.Errorf("%s was created by a failed multi", path)
		}
	}
	c.wantMulti(nil, topic...)
	if !c.exists("/brokers/topics/t/partitions/1/state") || !c.exists("/config/topics/t") || !c.exists("/app") {
		t.Error("a successful multi did not create all its znodes")
	}
	c.wantMulti(nil, creates("/admin/delete_topics/none", "", 0), creates("/admin/delete_topics/t", "", 0), sets("/app", "deleted t"))
	if c.exists("/brokers/topics/t") {
		t.Error("the topic still exists")
	}
	c.wantMulti([]jute.Code{0, jute.NoAuth, jute.RuntimeInconsistency}, sets("/app", "1"), sets("/controller", ""), sets("/app", "2"))
	c.wantMulti([]jute.Code{0, jute.BadArguments}, sets("/app", "1"), creates("/brokers/topics/u", "no document", 0))

	many := make([]jute.Part, 101)
	for i := range many {
		many[i] = creates(fmt.Sprint("/brokers/topics/many", i), `{"version":1,"partitions":{"0":[1,2]}}`, 0)
	}
	refused := make([]jute.Code, len(many))
	refused[100] = jute.BadArguments
	c.wantMulti(refused, many...)
	c.wantMulti(nil, many[:100]...)
}

// A multiRead response is bounded, however often the request names a large znode.
func TestMultiReadResponseIsBounded(t *testing.T) {
	_, addr := serve(t, newBackend(t), nil)
	c := session(t, addr)
	c.create("/large", strings.Repeat("x", 1_000_000), 0)
	parts := make([]jute.Part, 1000)
	for i := range parts {
		parts[i] = jute.Part{Op: jute.OpGetData, Record: &jute.PathWatch{Path: "/large"}}
	}
	m := c.must(jute.OpMultiRead, &jute.Multi{Parts: parts})
	if len(m.body) > 20<<20 {
		t.Errorf("response of %d bytes", len(m.body))
	}
	if !c.exists("/large") {
		t.Error("the client is not served any more")
	}
}

// A multi that registers a consumer returns once a generation includes it.
func TestMultiRegistersAConsumer(t *testing.T) {
	f := newFakeLog(t, 1)
	n := f.coordinated(t, f.coordinate(t), 0)
	_, addr := serve(t, n.b, nil)
	c := session(t, addr)
	f.group(t, c)
	register := creates("/consumers/g/ids/m", string(jvmRegistration("t")), jute.FlagEphemeral)
	c.wantMulti([]jute.Code{0, jute.NoNode}, register, checks("/none", -1))
	c.wantMulti([]jute.Code{jute.BadArguments, jute.RuntimeInconsistency}, register, creates("/a", strings.Repeat("x", 64<<10), 0))
	c.wantMulti(nil, register, creates("/a", "", 0))
	if row, ok := f.view().ZooKeeperGroup("g"); !ok || len(row.Members) != 1 {
		t.Errorf("the multi returned before its generation was published: %+v", row)
	}
}

// Client libraries with incompatible assignors cannot enter one group through a single multi.
func TestMultiRegistersOneLibrary(t *testing.T) {
	f := newFakeLog(t, 1)
	_, addr := serve(t, f.coordinated(t, f.coordinate(t), 0).b, nil)
	c := session(t, addr)
	f.group(t, c)
	c.create("/consumers/h", "", 0)
	c.create("/consumers/h/ids", "", 0)
	const second, pykafka = "/consumers/g/ids/n", "t"
	jvm := func(path string) jute.Part { return creates(path, string(jvmRegistration("t")), jute.FlagEphemeral) }
	first := jvm("/consumers/g/ids/m")
	c.wantMulti([]jute.Code{0, jute.NodeExists}, first, creates(second, pykafka, jute.FlagEphemeral))
	c.wantMulti([]jute.Code{0, 0, jute.NodeExists}, first, jvm(second),
		jute.Part{Op: jute.OpSetData, Record: &jute.SetDataRequest{Path: second, Data: []byte(pykafka), Version: -1}})
	c.wantMulti(nil, first, jvm(second), creates("/consumers/h/ids/n", pykafka, jute.FlagEphemeral))
}

// A member's multi that claims a partition waits for the previous owner's release, even across a
// coordinator failover, and is then applied exactly once. A non-member is rejected immediately, as
// by ZooKeeper.
func TestMultiWaitsForAClaim(t *testing.T) {
	f := newFakeLog(t, 1)
	coordinator := f.pausedCoordinator(t)
	_, addr := serve(t, f.coordinated(t, coordinator, 0).b, nil)
	tool, a, b := session(t, addr), session(t, addr), session(t, addr)
	f.group(t, tool)
	tool.create("/done", "", 0)
	owner := func(partition int) string { return fmt.Sprint("/consumers/g/owners/t/", partition) }
	claim := func(partition int) jute.Part { return creates(owner(partition), "m-0", jute.FlagEphemeral) }
	a.create("/consumers/g/ids/a", string(jvmRegistration("t")), jute.FlagEphemeral)
	a.wantMulti(nil, claim(0), claim(1))
	b.send(jute.OpCreate, createReq("/consumers/g/ids/b", jvmRegistration("t"), jute.FlagEphemeral))
	coordinator.advanceToGeneration(t, 2)
	if m := b.next(); m.Err != jute.OK {
		t.Fatal("registration:", m)
	}

	takeOver := []jute.Part{creates("/done/", "", jute.FlagSequential), claim(1)}
	tool.wantMulti([]jute.Code{0, jute.NodeExists}, takeOver...)
	b.send(jute.OpMulti, &jute.Multi{Parts: takeOver})
	coordinator.awaitHold(t)
	coordinator.failover()
	coordinator.awaitHold(t)
	if tool.exists("/done/0000000000") {
		t.Error("an operation was applied while the claim was held")
	}
	a.wantMulti(nil, removes(owner(1)))
	if codes := b.next().multiErrors(); codes != nil {
		t.Fatal("after the release:", codes)
	}
	if !tool.exists("/done/0000000000") || tool.exists("/done/0000000001") || !tool.exists(owner(1)) {
		t.Error("the multi was not applied exactly once")
	}
	tool.wantMulti(nil, removes(owner(0)), claim(0))
}

// Creating a quota blocks every node while it scans the subtree, so such a multi must be small.
func TestMultiLimitsQuotaCreation(t *testing.T) {
	_, addr := serve(t, newFakeLog(t, 1).raise(t, state.MaxLevel).backend(t), nil)
	c := session(t, addr)
	const at = "/zookeeper/quota/a"
	c.wantMulti(nil, creates("/a", "", 0), creates(at, "", 0), creates(at+"/zookeeper_limits", "count=1,bytes=1", 0), creates(at+"/zookeeper_stats", "", 0))
	parts, want := []jute.Part{removes(at + "/zookeeper_stats")}, []jute.Code{jute.BadArguments}
	for range 10 {
		parts = append(parts, creates(at+"/zookeeper_stats", "", 0), removes(at+"/zookeeper_stats"))
		want = append(want, jute.RuntimeInconsistency, jute.RuntimeInconsistency)
	}
	c.wantMulti(want, parts...)
}

// Each operation is authorized against the ACLs that the earlier ones leave.
func TestMultiAuthorization(t *testing.T) {
	b := newBackend(t)
	g := newACLFixture(t, b, b, nil)
	g.make("/brokers/topics/t", `{"version":1,"partitions":{"0":[1]}}`)
	g.make("/free", "")
	g.make("/shut", "")
	closed := []jute.ACL{{Perms: jute.PermAll, Scheme: "digest", ID: "owner:x"}}
	g.root.must(jute.OpSetACL, &jute.SetACLRequest{Path: "/shut", ACL: closed, Version: -1})
	c := session(t, g.closed)
	config := sets("/config/topics/t", `{"version":1,"config":{}}`)
	c.wantMulti([]jute.Code{0, jute.NoAuth}, creates("/free/a", "", 0), config)
	c.wantMulti([]jute.Code{0, jute.NoAuth}, creates("/free/a", "", 0), checks("/shut", -1))
	c.wantMulti([]jute.Code{0, jute.NoAuth}, creates("/free/a", "", 0), creates("/shut/a", "", 0))
	own := jute.Part{Op: jute.OpCreate, Record: &jute.CreateRequest{Path: "/free/own", ACL: closed}}
	c.wantMulti([]jute.Code{0, jute.NoAuth}, own, creates("/free/own/a", "", 0)) // denied by the ACL just created
	c.wantMulti(nil, creates("/free/b", "", 0), creates("/free/b/c", "", 0), removes("/free/b/c"), own)
	g.grant(topic(acl.AlterConfigs))
	c.must(jute.OpSync, &jute.Path{Path: "/"})
	c.wantMulti(nil, creates("/free/a", "", 0), config)

	m := c.must(jute.OpMultiRead, &jute.Multi{Parts: []jute.Part{{Op: jute.OpGetData, Record: &jute.PathWatch{Path: "/shut"}}, {Op: jute.OpGetChildren, Record: &jute.PathWatch{Path: "/free"}}}})
	d := jute.NewDecoder(m.body)
	if op, _, code := jute.Op(d.Int()), d.Bool(), jute.Code(d.Int()); op != jute.OpError || code != jute.NoAuth || jute.Code(d.Int()) != jute.NoAuth {
		t.Errorf("unauthorized operation: %v, %v", op, code)
	}
	if op, _, names := jute.Op(d.Int()), d.Bool(), d.Int(); op != jute.OpGetChildren || names != 0 {
		t.Errorf("following operation: %v", op)
	}
}

// A multi planned on stale metadata succeeds or fails according to the state in which it is applied.
func TestMultiPlannedOnStaleMetadata(t *testing.T) {
	f := newFakeLog(t, 1)
	lagging := f.laggingNode(t)
	g := newACLFixture(t, f.backend(t), lagging.b, func(c *zkcompat.Config) {
		c.Authorizer = authorizer.New(acl.Policy{Open: true}, slog.New(slog.DiscardHandler))
	})
	c := session(t, g.closed)
	g.make("/m", "")
	closed := []jute.ACL{{Perms: jute.PermAll, Scheme: "digest", ID: "owner:x"}}
	restrict := func(path string) {
		g.root.must(jute.OpSetACL, &jute.SetACLRequest{Path: path, ACL: closed, Version: -1})
	}
	for i, test := range []struct {
		before    string // a child that exists beforehand
		meanwhile func(path string)
		parts     func(path string) []jute.Part
		want      []jute.Code
	}{
		{"", func(p string) { g.make(p+"/a", "") }, func(p string) []jute.Part { return []jute.Part{sets(p, "1"), creates(p+"/a", "", 0)} }, []jute.Code{0, jute.NodeExists}},
		{"/a", func(p string) { g.root.must(jute.OpDelete, &jute.PathVersion{Path: p + "/a", Version: -1}) },
			func(p string) []jute.Part { return []jute.Part{creates(p+"/a", "", 0), creates(p+"/a/b", "", 0)} }, nil},
		{"/a", func(p string) { restrict(p + "/a") }, func(p string) []jute.Part { return []jute.Part{sets(p, "1"), creates(p+"/a/b", "", 0)} }, []jute.Code{0, jute.NoAuth}},
		{"/a", func(p string) { restrict(p) }, func(p string) []jute.Part { return []jute.Part{removes(p + "/a"), creates("/m/x", "", 0)} }, []jute.Code{jute.NoAuth, jute.RuntimeInconsistency}},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			path := fmt.Sprintf("/m/%d", i)
			g.make(path+test.before, "")
			c.must(jute.OpSync, &jute.Path{Path: "/"})
			lagging.hold()
			test.meanwhile(path)
			c.wantMulti(test.want, test.parts(path)...)
			if len(lagging.next) == 0 {
				t.Fatal("the multi was not planned on stale metadata")
			}
		})
	}
}

// No-op operations are dropped from a multi. A lagging node must not decide that on stale metadata.
func TestStaleNodeSkipsNoMultiOperation(t *testing.T) {
	f := newFakeLog(t, 2).raise(t, state.MaxLevel)
	lagging := f.laggingNode(t)
	_, here := serve(t, f.backend(t), nil)
	_, there := serve(t, lagging.b, nil)
	first, second := session(t, here), session(t, there)
	for topic, c := range map[string]struct {
		part jute.Part
		done func() bool
	}{
		"deleted": {creates("/admin/delete_topics/deleted", "", 0), func() bool { return !second.exists("/brokers/topics/deleted") }},
		"moved": {creates(state.ReassignedPath, `{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[2]}]}`, 0),
			func() bool { return second.exists(state.ReassignedPath) }},
	} {
		second.must(jute.OpSync, &jute.Path{Path: "/"})
		lagging.hold()
		first.create("/brokers/topics/"+topic, `{"version":1,"partitions":{"0":[1]}}`, 0)
		second.wantMulti(nil, c.part, creates("/"+topic, "", 0))
		if !c.done() {
			t.Errorf("the multi succeeded, but the topic was not %s", topic)
		}
	}
}

// The second failure is known without the metadata log, but ZooKeeper reports the first.
func TestMultiReportsItsFirstFailure(t *testing.T) {
	_, addr := serve(t, newFakeLog(t, 1).raise(t, state.MaxLevel).backend(t), nil)
	c := session(t, addr)
	c.create("/a", "", 0)
	withoutACL := jute.Part{Op: jute.OpCreate, Record: &jute.CreateRequest{Path: "/b"}}
	c.wantMulti([]jute.Code{jute.OK, jute.InvalidACL}, sets("/a", ""), withoutACL)
	c.wantMulti([]jute.Code{jute.NodeExists, jute.RuntimeInconsistency}, creates("/a", "", 0), withoutACL)
}
