package coordinator

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// twoMembers sets up group g with members a and b, and topic t. p.hold queues proposals until
// p.release. Script lines (zookeeper_script_test.go) include:
//
//	session a, expire a   open or expire a ZooKeeper session
//	register a [as=DATA]  create a's registration; as=t is pykafka's format
//	claim a of=t/0        create the owner znode of partition 0 of t; "delete" releases it
//	commit k by=ID@HOST   send OffsetCommit without a member ID
//	gates g off=NAME      disable only the named gate

// lives reports whether a session still exists.
func (p *zkScript) lives(name string) bool {
	_, alive := p.s.View().Session(id.SessionID(p.raw[name]))
	return alive
}

// An owner whose registration was deleted is expired after 4 s, unless it registers again or
// releases its partitions.
func TestUnregisteredOwnersAreExpired(t *testing.T) {
	for _, c := range []struct {
		steps string
		lives bool
	}{
		{"", false}, {"register g_a", true}, {"delete g_a of=t/0", true}, {"gates g off=ghost", true},
	} {
		p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
		p.topic("t", 1)
		p.execAll("session g_a", "register g_a")
		p.advance(time.Second)
		p.execAll("claim g_a of=t/0", "unregister g_a")
		begun := p.now
		p.advance(time.Second)
		if c.steps != "" {
			p.exec(parse(c.steps))
		}
		for p.lives("g_a") && p.now-begun < 30*time.Second {
			p.advance(10 * time.Millisecond)
		}
		took := p.now - begun
		if p.lives("g_a") != c.lives || !c.lives && (took < 4*time.Second || took > 4100*time.Millisecond) {
			t.Errorf("%q: after %v a's session is alive: %v", c.steps, took, p.lives("g_a"))
		}
		if n := p.gates[state.GateGhost].n; n != 1 && !c.lives {
			t.Errorf("%d expiries were counted, want 1", n)
		}
	}
}

// A member without partitions is expired 4 s after its last rejected claim, unless all partitions
// have been claimed.
func TestGracePeriodAfterRejectedClaim(t *testing.T) {
	for _, c := range []struct {
		steps []string
		ends  time.Duration // from b's first claim to its expiry, which awaits completion; 0: never
	}{
		{nil, 10 * time.Second}, {[]string{"claim g_b of=t/1"}, 13 * time.Second},
		{[]string{"delete g_a of=t/0", "delete g_a of=t/1", "claim g_a of=t/0", "claim g_a of=t/1"}, 0}, {[]string{"gates g off=ghost"}, 0},
	} {
		p := twoJVMConsumers(t)
		p.execAll("claim g_a of=t/0", "claim g_a of=t/1", "session c", "register c")
		for p.generationNumber() == 1 {
			p.advance(10 * time.Millisecond)
		}
		begun := p.now
		p.exec(parse("claim g_b of=t/0"))
		p.execAll("pass 3500ms", "claim g_b of=t/0", "pass 5500ms") // a hold of 1.5 s, then a back-off of 2 s
		for _, step := range c.steps {
			p.exec(parse(step))
		}
		for p.lives("g_b") && p.now-begun < 60*time.Second {
			p.advance(10 * time.Millisecond)
		}
		if took := p.now - begun; p.lives("g_b") != (c.ends == 0) || c.ends > 0 && (took < c.ends || took > c.ends+100*time.Millisecond) {
			t.Errorf("%v: after %v b's session is alive: %v, want expiry at %v", c.steps, took, p.lives("g_b"), c.ends)
		}
	}
}

// ---- incompatible client libraries ----

// A registration in flight blocks one from another library, if it is valid and in the same group.
func TestRegistrationsOfTwoLibrariesAtOnce(t *testing.T) {
	for _, c := range []struct {
		group, as string
		waits     int
	}{{"g", readsT, 1}, {"other", readsT, 0}, {"g", "t", 0}, {"g", "{", 0}} {
		p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
		p.topic("t", 2)
		p.execAll("session a", "session x")
		for _, dir := range []string{"/consumers/g", "/consumers/g/ids", "/consumers/other", "/consumers/other/ids"} {
			p.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: dir, Null: true}}})
		}
		p.hold = true
		p.ask("a", core.Request{Command: &pb.Command{Origin: p.origin("a"), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{
			Path: "/consumers/" + c.group + "/ids/a", Data: []byte(c.as), Ephemeral: true}}}})
		p.joinsAs("x", "x", "t", false)
		if len(p.held) != 2-c.waits {
			t.Errorf("%s %s: %d registrations are in flight, want %d", c.group, c.as, len(p.held), 2-c.waits)
		}
	}
}

// The client's node proposes a multi after the coordinator has admitted its registration. Another
// library waits until that admission times out.
func TestRegistrationOfATransactionKeepsOtherLibrariesOut(t *testing.T) {
	p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
	p.topic("t", 2)
	p.execAll("session a", "session x")
	part := &pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/ids/a", Data: []byte(readsT), Ephemeral: true}}}
	p.ask("a", core.Request{Command: &pb.Command{Origin: p.origin("a"), Body: &pb.Command_Multi{Multi: &pb.Multi{Parts: []*pb.Command{part}}}}})
	p.execAll("register x as=t")
	for _, want := range []bool{false, true} {
		p.advance(5 * time.Second)
		if _, in := p.s.View().Znode("/consumers/g/ids/x"); in != want {
			t.Errorf("at %v x is registered: %v", p.now, in)
		}
	}
}

// A group's only member may change its library.
func TestMemberChangesItsLibrary(t *testing.T) {
	p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
	p.topic("t", 2)
	p.execAll("session a", "register a")
	p.advance(15 * time.Second)
	p.takeOutput()
	p.exec(parse("reregister a as=t"))
	p.advance(time.Second)
	p.wantResponses("sole member", "a: OK")
}

// Dropped stale commits and rejected registrations appear in the gate metrics.
func TestOtherGatesAreCounted(t *testing.T) {
	p := twoMembersOnTwoHosts(t)
	p.execAll("claim b of=t/0", "commit k of=t/0 offset=6 by=c@10.0.0.1")
	if n := p.gates[state.GateCommit].n; n != 0 {
		t.Errorf("%d commits were not applied", n)
	}
	p.execAll("commit k of=t/0 offset=1 by=c@10.0.0.2") // from another host, after the owner has committed
	if n := p.gates[state.GateCommit].n; n != 1 {
		t.Errorf("%d commits were not applied, want 1", n)
	}
	p.execAll("session x", "register x as=t")
	p.advance(11 * time.Second)
	if n := p.gates[state.GateDialect]; n.n != 1 || n.total != 10*time.Second {
		t.Errorf("registrations of another library: %v", n)
	}
}
