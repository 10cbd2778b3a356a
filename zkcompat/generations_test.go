package zkcompat_test

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func jvmRegistration(topic string) []byte {
	return []byte(`{"version":1,"subscription":{"` + topic + `":1},"pattern":"static","timestamp":"1"}`)
}

// group creates topic t with two partitions, and the directories of group g.
func (f *fakeLog) group(t *testing.T, a *rawClient) {
	t.Helper()
	a.create("/brokers/topics/t", `{"version":1,"partitions":{"0":[1],"1":[1]}}`, 0)
	for _, p := range []string{"/consumers/g", "/consumers/g/ids", "/consumers/g/owners", "/consumers/g/owners/t", "/consumers/g/offsets", "/consumers/g/offsets/t"} {
		a.create(p, "", 0)
	}
}

// The node retries a held registration or claim after a coordinator failover. Meanwhile members see
// only the published generation, tools see the live tree, and pings are answered.
func TestHoldsOutliveTheCoordinator(t *testing.T) {
	f := newFakeLog(t, 1)
	c := f.pausedCoordinator(t)
	n := f.coordinated(t, c, 0)
	_, addr := serve(t, n.b, nil)
	tool, a, b := session(t, addr), session(t, addr), session(t, addr)
	f.group(t, tool)
	a.must(jute.OpCreate, createReq("/consumers/g/ids/a", jvmRegistration("t"), jute.FlagEphemeral))
	a.must(jute.OpGetChildren, &jute.PathWatch{Path: "/consumers/g/ids", Watch: true})
	a.must(jute.OpCreate, createReq("/consumers/g/owners/t/0", []byte("a-0"), jute.FlagEphemeral))

	// Generation 1 is incomplete, so b's registration is held and visible only to tools.
	join := b.send(jute.OpCreate, createReq("/consumers/g/ids/b", jvmRegistration("t"), jute.FlagEphemeral))
	for {
		if m, _ := tool.call(jute.OpExists, &jute.PathWatch{Path: "/consumers/g/ids/b"}); m.Err == jute.OK {
			break
		}
	}
	if m, ev := a.call(jute.OpGetData, &jute.PathWatch{Path: "/consumers/g/ids/b"}); m.Err != jute.NoNode || len(ev) > 0 {
		t.Fatal("a member saw an unpublished registration:", m, ev)
	}
	c.failover()
	b.sendXid(jute.XidPing, jute.OpPing, nil)
	if m := b.next(); m.Xid != jute.XidPing {
		t.Fatal(m)
	}
	a.must(jute.OpCreate, createReq("/consumers/g/owners/t/1", []byte("a-0"), jute.FlagEphemeral)) // completes the generation
	c.advanceToGeneration(t, 2)
	if m := b.next(); m.Xid != join || m.Err != jute.OK {
		t.Fatal(m)
	}
	if e, ok := a.next().event(); !ok || e.Type != jute.NodeChildrenChanged || e.Path != "/consumers/g/ids" {
		t.Fatal(e)
	}
	if m, _ := a.call(jute.OpGetData, &jute.PathWatch{Path: "/consumers/g/ids/b"}); m.Err != jute.OK {
		t.Fatal(m)
	}

	// b's claim waits for a's release, across a failover.
	claim := b.send(jute.OpCreate, createReq("/consumers/g/owners/t/1", []byte("b-0"), jute.FlagEphemeral))
	c.awaitHold(t)
	b.sendXid(jute.XidPing, jute.OpPing, nil)
	if m := b.next(); m.Xid != jute.XidPing {
		t.Fatal(m)
	}
	c.failover()
	c.awaitHold(t)
	// A member that deletes another's owner znode gets NONODE.
	d := session(t, addr)
	held := d.send(jute.OpCreate, createReq("/consumers/g/ids/d", jvmRegistration("t"), jute.FlagEphemeral))
	a.must(jute.OpDelete, &jute.PathVersion{Path: "/consumers/g/owners/t/1", Version: -1})
	if m := b.next(); m.Xid != claim || m.Err != jute.OK {
		t.Fatal(m)
	}
	if m, _ := a.call(jute.OpDelete, &jute.PathVersion{Path: "/consumers/g/owners/t/1", Version: -1}); m.Err != jute.NoNode {
		t.Fatal("a member deleted another member's owner znode:", m)
	}
	if counts := n.b.GateCounts(); counts[state.GateDelete] != 1 {
		t.Error(counts)
	}
	tool.must(jute.OpExists, &jute.PathWatch{Path: "/consumers/g/owners/t/1"})
	a.must(jute.OpDelete, &jute.PathVersion{Path: "/consumers/g/owners/t/0", Version: -1})
	a.must(jute.OpCreate, createReq("/consumers/g/owners/t/0", []byte("a-0"), jute.FlagEphemeral))
	c.advanceToGeneration(t, 3)
	if m := d.next(); m.Xid != held || m.Err != jute.OK {
		t.Fatal(m)
	}
}

// With its gates off, a group gets plain ZooKeeper behavior.
func TestGatesOff(t *testing.T) {
	f := newFakeLog(t, 1)
	c := f.pausedCoordinator(t) // a held request would never return
	n := f.coordinated(t, c, 0)
	_, addr := serve(t, n.b, nil)
	tool, a, b := session(t, addr), session(t, addr), session(t, addr)
	f.group(t, tool)
	a.must(jute.OpCreate, createReq("/consumers/g/ids/a", jvmRegistration("t"), jute.FlagEphemeral))
	a.must(jute.OpGetChildren, &jute.PathWatch{Path: "/consumers/g/ids", Watch: true})
	if r := f.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "groups", Name: "g", ZnodeVersion: -1,
		Entries: []*statepb.ConfigEntry{{Name: "legacy.gates.off", Value: "all"}}}}}); r.Code != statepb.Code_OK {
		t.Fatal(r)
	}
	b.must(jute.OpCreate, createReq("/consumers/g/ids/b", jvmRegistration("t"), jute.FlagEphemeral))
	a.must(jute.OpCreate, createReq("/consumers/g/owners/t/0", []byte("a-0"), jute.FlagEphemeral))
	if m, _ := b.call(jute.OpCreate, createReq("/consumers/g/owners/t/0", []byte("b-0"), jute.FlagEphemeral)); m.Err != jute.NodeExists {
		t.Fatal(m)
	}
	b.must(jute.OpDelete, &jute.PathVersion{Path: "/consumers/g/owners/t/0", Version: -1})
	for {
		m, ev := a.call(jute.OpGetData, &jute.PathWatch{Path: "/consumers/g/ids/b"})
		if len(ev) == 1 && ev[0].Type != jute.NodeChildrenChanged {
			t.Fatal(ev)
		}
		if m.Err == jute.OK {
			break
		}
	}
}

// A consumer can be registered before a generation of its mixed group includes it. If it went on to compute an
// assignment, it would claim what a Kafka-protocol member holds, and use up its attempts.
func TestConsumerReadsNoTopicBeforeItsGeneration(t *testing.T) {
	const kafkaNode = `{"version":1,"subscription":{"t": 1},"pattern":"white_list"}`
	for name, tc := range map[string]struct {
		registration, path string
		mixed, held        bool
	}{
		"kafka-node":      {kafkaNode, "/brokers/topics/t", true, true},
		"another znode":   {kafkaNode, "/consumers/g", true, false},
		"no Kafka member": {kafkaNode, "/brokers/topics/t", false, false},
		"no data yet":     {"", "/brokers/topics/t", true, false},
		"JVM consumer":    {string(jvmRegistration("t")), "/brokers/topics/t", true, true},
		"pykafka":         {"t", "/brokers/topics/t", true, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFakeLog(t, 1)
			_, addr := serve(t, f.node(t, 0).b, nil) // without a coordinator, no registration is held
			apply := func(cmd *statepb.Command) {
				t.Helper()
				r := f.apply(cmd)
				if r.Code != statepb.Code_OK {
					t.Fatal(r)
				}
			}
			publish := func(generation int32, members ...string) {
				t.Helper()
				apply(&statepb.Command{Body: &statepb.Command_PublishGeneration{PublishGeneration: &statepb.PublishGeneration{
					Group: "g", Generation: generation, Members: members, Topics: []string{"t"}}}})
			}
			a, b := session(t, addr), session(t, addr)
			if tc.mixed {
				member := &statepb.GroupMember{Id: "K", Consumer: &statepb.ConsumerMember{Epoch: 1, Topics: []string{"t"}}}
				apply(&statepb.Command{Body: &statepb.Command_PutGroup{PutGroup: &statepb.PutGroup{Group: "g", Consumer: true,
					ProtocolType: "consumer", Generation: 1, State: statepb.GroupState_GROUP_STABLE,
					Members: []*statepb.GroupMember{member}}}})
			}
			a.create("/brokers/topics/t", `{"version":1,"partitions":{"0":[1]}}`, 0)
			a.call(jute.OpCreate, createReq("/consumers/g", nil, 0)) // a mixed group has it already
			a.create("/consumers/g/ids", "", 0)
			a.create("/consumers/g/ids/a", kafkaNode, jute.FlagEphemeral)
			publish(1, "a")
			b.create("/consumers/g/ids/b", tc.registration, jute.FlagEphemeral)

			a.must(jute.OpGetData, &jute.PathWatch{Path: tc.path}) // a published member never waits
			read := b.send(jute.OpGetData, &jute.PathWatch{Path: tc.path})
			if tc.held {
				m, err := b.tryNext(100 * time.Millisecond)
				if err == nil {
					t.Fatal("the read was answered before the generation:", m)
				}
				publish(2, "a", "b")
			}
			if m := b.next(); m.Xid != read || m.Err != jute.OK {
				t.Fatal(m)
			}
		})
	}
}
