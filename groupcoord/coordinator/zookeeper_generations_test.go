package coordinator

import (
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/zookeeper"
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
//	read a of=t/0         read the offset znode; "fetch-offset" sends OffsetFetch
//	gates g off=NAME      disable only the named gate

// Changes to unrelated topics do not extend the batching window.
func TestUnrelatedTopicsDoNotExtendTheWindow(t *testing.T) {
	p := newZKGroup(t)
	p.topic("t", 2)
	p.add("a", state.DialectJVM, "t:1").start()
	begun := p.now
	for n := 0; p.generationNumber() == 0; n++ {
		p.topic("other"+string(rune('a'+n)), 1)
		p.pass(50 * time.Millisecond)
	}
	if took := p.now - begun; took > zookeeper.SettleAfter {
		t.Errorf("published after %v", took)
	}
}

// A join extends the batching window that a session expiry opened.
func TestJoinAfterADeathExtendsTheWindow(t *testing.T) {
	p := newZKGroup(t)
	p.coordinator.Config.Silence = func(id.SessionID) time.Duration { return 0 }
	p.topic("t", 4)
	for _, name := range []string{"a", "b"} {
		p.add(name, state.DialectJVM, "t:1").start()
	}
	p.pass(5 * time.Second)
	before := p.generationNumber()
	crash(p, "b")
	p.pass(250 * time.Millisecond)
	joined := p.now
	p.add("c", state.DialectJVM, "t:1").start()
	for p.generationNumber() == before {
		p.pass(10 * time.Millisecond)
	}
	if took := p.now - joined; took < zookeeper.SettleAfter {
		t.Errorf("published %v after the join", took)
	}
}

// A generation omits internal topics, which would never be claimed, and topics that no pattern matches.
func TestGenerationListsOnlyMatchingTopics(t *testing.T) {
	p := newZKGroup(t)
	p.topic("t1", 2)
	p.topic("__consumer_offsets", 2)
	p.topic("u", 1)
	a, b := p.add("a", state.DialectJVM, "~t.*"), p.add("b", state.DialectJVM, "~.*")
	a.start()
	p.pass(time.Second)
	g, _ := p.s.View().ZooKeeperGroup("g")
	if len(g.Topics) != 1 || g.Topics[0].Name != "t1" || !g.Complete {
		t.Fatalf("published topics %v, complete %v", g.Topics, g.Complete)
	}
	p.topic("u", 3)
	p.pass(time.Second)
	if now := p.generationNumber(); now != 1 {
		t.Errorf("generation %d for a topic that nobody reads", now)
	}
	a.quit(false)
	b.start()
	p.pass(2 * time.Second)
	g, _ = p.s.View().ZooKeeperGroup("g")
	if len(g.Topics) != 2 || !g.Complete {
		t.Errorf("published topics %v, complete %v", g.Topics, g.Complete)
	}
}

// If a member expires, leaves or re-registers during a generation, the generation completes one
// second after the last claim.
func TestGenerationEndsASecondAfterADeath(t *testing.T) {
	for _, how := range []string{"expire b", "stop b", `reregister b as={"version":1,"subscription":{"t":2},"pattern":"static","timestamp":"1"}`} {
		p := twoMembers(t)
		p.execAll("claim a of=t/0", "session c", "register c")
		for p.generationNumber() == 1 {
			p.advance(10 * time.Millisecond)
		}
		p.execAll("delete a of=t/0")
		if how == "stop b" {
			p.must(&pb.Command{Body: &pb.Command_CloseSession{CloseSession: &pb.CloseSession{Session: p.raw["b"], AttachEpoch: 1}}})
		} else {
			p.exec(parse(how))
		}
		p.advance(500 * time.Millisecond)
		p.exec(parse("claim a of=t/0"))
		p.advance(time.Second - time.Millisecond)
		if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != 2 || g.Complete {
			t.Errorf("%s: generation %d is complete before a second is over: %v", how, g.Number, g.Complete)
		}
		p.advance(2 * time.Millisecond)
		if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number == 2 && !g.Complete {
			t.Errorf("%s: the generation is still incomplete", how)
		}
	}
}

// No generation is published if the barrier gate is off from the start.
func TestNoGenerationWhenTheGateIsOff(t *testing.T) {
	p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
	p.topic("t", 2)
	p.execAll("gates g off=barrier", "session a")
	p.exec(parse("register a"))
	p.wantResponses("nothing is held", "a: OK")
	p.advance(15 * time.Second)
	if g, ok := p.s.View().ZooKeeperGroup("g"); ok {
		t.Errorf("generation %d", g.Number)
	}
}

// State maps the progress of a generation to the states of DescribeGroups.
func TestZooKeeperGroupState(t *testing.T) {
	p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
	p.topic("t", 1)
	is := func(when, want string) {
		t.Helper()
		if got := p.coordinator.zookeeper.State("g"); got != want {
			t.Errorf("%s: %s, want %s", when, got, want)
		}
	}
	p.execAll("session a", "session b", "register a")
	is("the first registration", "PreparingRebalance")
	p.advance(time.Second)
	is("nothing is claimed", "CompletingRebalance")
	p.execAll("register b")
	is("a second registration is held", "CompletingRebalance")
	p.execAll("claim a of=t/0")
	is("generation 1 is claimed", "PreparingRebalance") // for b's generation
	p.advance(time.Second)
	is("the next generation", "CompletingRebalance")
	p.execAll("delete a of=t/0", "claim b of=t/0")
	is("generation 2 is claimed", "Stable")
	p.execAll("gates g off=barrier")
	is("members see the live tree", "Stable")
	if got := p.coordinator.zookeeper.State("other"); got != "Stable" {
		t.Errorf("unknown group: %s", got)
	}
	p = &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
	p.topic("t", 1)
	p.execAll("gates g off=barrier", "session a", "register a")
	p.advance(time.Second)
	is("there never was a generation", "Stable")
}

// pykafka's expected owners are computed from the generation's partition count, not the current one.
func TestPykafkaGenerationOfATopicThatGrows(t *testing.T) {
	p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
	p.topic("t", 2)
	p.execAll("session a", "session b", "register a as=t", "register b as=t")
	p.advance(time.Second)
	p.execAll("commit k of=t/2 offset=0") // or the new partition would be published immediately
	p.topic("t", 3)
	for name, node := range map[string]string{"a": "1-0", "b": "1-1"} {
		claim := &pb.ClaimOwner{Group: "g", Topic: "t", Name: node, Data: []byte(name), Ephemeral: true}
		p.must(&pb.Command{Origin: p.origin(name), Body: &pb.Command_ClaimOwner{ClaimOwner: claim}})
	}
	if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != 1 || !g.Complete {
		t.Errorf("generation %d, complete %v", g.Number, g.Complete)
	}
}

// ---- joins ----

// joins sends a session's registration.
func (p *zkScript) joins(session, memberID string, repeat bool) {
	p.joinsAs(session, memberID, readsT, repeat)
}

func (p *zkScript) joinsAs(session, memberID, data string, repeat bool) {
	p.ask(session, core.Request{Repeat: repeat, Command: &pb.Command{Origin: p.origin(session), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{
		Path: "/consumers/g/ids/" + memberID, Data: []byte(data), Ephemeral: true}}}})
}

// A session's second create of its registration waits with the pending one. Once published, only a
// retry with the same data succeeds. Other sessions are always rejected.
func TestRepeatedJoin(t *testing.T) {
	p := twoMembers(t)
	p.takeOutput()
	p.joins("a", "a", false)
	p.wantResponses("published registration, new request", "a: NODE_EXISTS")
	p.joins("a", "a", true)
	p.wantResponses("published registration, retry", "a: OK")
	p.joins("b", "a", true)
	p.wantResponses("retry from another session", "b: NODE_EXISTS")
	p.joinsAs("a", "a", `{"version":1,"subscription":{"t":2},"pattern":"static","timestamp":"1"}`, true)
	p.wantResponses("retry with different data", "a: NODE_EXISTS")
	p.execAll("session c", "register c")
	p.joins("c", "c", false)
	p.joins("a", "c", false)
	p.wantResponses("while c's registration is pending", "a: NODE_EXISTS")
	p.advance(time.Second)
	p.wantResponses("after the publication", "c: OK, c: OK")
}

// A held registration returns once its znode is deleted or replaced.
func TestJoinWhoseNodeIsGone(t *testing.T) {
	for _, again := range []bool{false, true} {
		p := twoMembers(t)
		p.execAll("session c", "register c", "session d")
		remove := &pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/consumers/g/ids/c", Version: -1}}}
		if again { // replaced before the coordinator sees the deletion
			coordinator := p.coordinator
			p.coordinator = nil
			p.must(remove)
			p.must(&pb.Command{Origin: p.origin("d"), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/ids/c", Ephemeral: true,
				Data: []byte(`{"version":1,"subscription":{"t":2},"pattern":"static","timestamp":"1"}`)}}})
			p.coordinator = coordinator
			p.act(p.coordinator.Changed(p.s.View(), []state.Change{{Kind: state.ZnodeCreated, Path: "/consumers/g/ids/c", Session: id.SessionID(p.raw["d"])}}, p.now))
		} else {
			p.must(remove)
		}
		p.wantResponses("after the registration was deleted", "c: OK")
	}
}

// A lost publication or completion is retried after a back-off, without further events.
func TestLostPublishIsRepeated(t *testing.T) {
	p := twoMembers(t)
	p.execAll("session c", "register c")
	for _, what := range []string{"publish", "complete"} {
		p.hold = true
		for len(p.held) == 0 {
			p.advance(100 * time.Millisecond)
		}
		if cmd := p.held[0].Propose; (cmd.GetPublishGeneration() != nil) != (what == "publish") || (cmd.GetCompleteGeneration() != nil) != (what == "complete") {
			t.Fatalf("%s: proposed %v", what, cmd)
		}
		p.lose = "dropped"
		p.release()
		if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number == 2 && (g.Complete || what == "publish") {
			t.Errorf("%s was lost, and retried without back-off", what)
		}
		p.advance(core.RetryAfter + time.Millisecond)
		if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != 2 || g.Complete != (what == "complete") {
			t.Errorf("%s was lost, and %v later it is generation %d, complete %v", what, core.RetryAfter, g.Number, g.Complete)
		}
	}
}

// Enabling the barrier gate again publishes a generation, even if the withdrawn one was incomplete.
func TestGenerationsOffAndOnAgain(t *testing.T) {
	p := twoMembers(t)
	p.execAll("session c", "register c")
	p.advance(time.Second)
	p.execAll("gates g off=barrier")
	p.advance(time.Second)
	if g, _ := p.s.View().ZooKeeperGroup("g"); !g.Withdrawn {
		t.Fatalf("generation %d is not withdrawn", g.Number)
	}
	p.execAll("gates g off=")
	p.advance(time.Second)
	if g, _ := p.s.View().ZooKeeperGroup("g"); g.Withdrawn || len(g.Members) != 3 {
		t.Errorf("generation %d with %d members, withdrawn %v", g.Number, len(g.Members), g.Withdrawn)
	}
}

// A persistent registration has no session, so it does not count as a silent member after a crash.
func TestPersistentRegistration(t *testing.T) {
	p := newZKGroup(t)
	p.coordinator.Config.Silence = func(id.SessionID) time.Duration { return 0 }
	p.topic("t", 4)
	a, b := p.add("a", state.DialectJVM, "t:1"), p.add("b", state.DialectJVM, "t:1")
	a.start()
	b.start()
	p.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/ids/x", Data: []byte(a.registration())}}})
	p.pass(15 * time.Second)
	before := p.generationNumber()
	crash(p, "b")
	p.pass(zookeeper.SettleAfter + 50*time.Millisecond)
	if now := p.generationNumber(); now != before+1 {
		t.Errorf("generation %d after %d", now, before)
	}
}

// In a mixed group, a publication is conditional on the group version that it was planned for.
func TestPublishNamesTheGroupsVersion(t *testing.T) {
	proposed := func(w *mixedGroup) *pb.PublishGeneration {
		t.Helper()
		for end := w.now + 20*time.Second; w.now < end; w.pass(10 * time.Millisecond) {
			for _, a := range w.held {
				if p := a.Propose.GetPublishGeneration(); p != nil {
					return p
				}
			}
			w.hold = true
			if len(w.held) > 0 { // other proposals
				w.release()
			}
		}
		t.Fatal("no generation is proposed")
		return nil
	}
	alone, mixed := newMixedGroup(t), newStalledKafkaMember(t)
	alone.topic("t", 4)
	mixed.kafkaMember("M1").paused = false
	for _, w := range []*mixedGroup{alone, mixed} {
		w.add("g_a", state.DialectJVM, "t:1").start()
		if got, want := proposed(w).GroupVersion, map[bool]uint64{false: 0, true: w.row().Version}[w == mixed]; got != want || w == mixed && got == 0 {
			t.Errorf("GroupVersion = %d, want %d", got, want)
		}
	}
}

// A rejected claim does not count against its member in the next generation.
func TestNobodyIsExpiredForTheGenerationBefore(t *testing.T) {
	p := twoMembers(t)
	p.execAll("claim a of=t/0", "claim a of=t/1", "session c", "register c")
	p.advance(time.Second)
	p.exec(parse("claim b of=t/0"))
	p.advance(2 * time.Second)
	p.execAll("session d", "register d")
	p.advance(4 * time.Second)
	if p.generationNumber() != 3 {
		t.Fatalf("generation %d", p.generationNumber())
	}
	p.advance(30 * time.Second) // the generation times out unclaimed
	if _, alive := p.s.View().Session(id.SessionID(p.raw["b"])); !alive {
		t.Errorf("the session was expired for an earlier generation: %s", p.takeOutput())
	}
}

// Each generation has its own handover window.
func TestHandoverWindowIsPerGeneration(t *testing.T) {
	p := twoMembers(t)
	p.execAll("claim a of=t/0", "session c", "register c")
	p.advance(time.Second)
	p.exec(parse("claim b of=t/0"))
	p.advance(time.Second)
	p.execAll("delete a of=t/0", "delete b of=t/0", "claim a of=t/0", "claim a of=t/1", "session d", "register d")
	for p.generationNumber() == 2 {
		p.advance(10 * time.Millisecond)
	}
	p.takeOutput()
	begun := p.now
	p.exec(parse("claim b of=t/0"))
	p.wantResponseAt(begun, handover, "b: NODE_EXISTS")
}

// newUnclaimedGeneration returns a group that has just published generation 2.
func newUnclaimedGeneration(t *testing.T, as string) *zkScript {
	t.Helper()
	p := twoMembers(t)
	p.topic("u", 1)
	p.execAll("session c", "register c as="+as)
	for p.generationNumber() == 1 {
		p.advance(10 * time.Millisecond)
	}
	return p
}

func (p *zkScript) wantComplete(when string, want bool) {
	p.t.Helper()
	if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != 2 || g.Complete != want {
		p.t.Errorf("%s: generation %d, complete %v", when, g.Number, g.Complete)
	}
}

const readsT = `{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":"1"}`

// A generation is complete exactly when each subscribed partition has been claimed in it.
func TestWhatCompletesAGeneration(t *testing.T) {
	p := newUnclaimedGeneration(t, `{"version":1,"subscription":{"t":1,"u":0},"pattern":"static","timestamp":"1"}`)
	p.execAll("claim a of=t/0")
	p.wantComplete("a partition has no owner", false)
	p.execAll("claim b of=t/1")
	p.wantComplete("only a topic with zero threads is unclaimed", true)

	p = newUnclaimedGeneration(t, readsT)
	p.execAll("claim a of=t/0", "delete a of=t/0", "claim b of=t/1")
	p.wantComplete("t/0 was released", false)
	p.execAll("claim c of=t/0")
	p.wantComplete("t/0 was claimed again", true)

	p = newUnclaimedGeneration(t, readsT)
	stray := "/consumers/g/owners/t/2"
	p.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: stray, Data: []byte("tool")}}})
	p.must(&pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: stray, Version: -1}}})
	p.execAll("claim a of=t/0", "claim b of=t/1")
	p.wantComplete("a nonexistent partition lost its owner", true)
}

// ---- lost proposals, disconnects and disabled gates ----

// cancel cancels a client's pending requests.
func (p *zkScript) cancel(name string) {
	for _, r := range sortedRequests(p.open) {
		if p.names[r] == name {
			delete(p.open, r)
			p.act(p.coordinator.Cancel(p.s.View(), r, p.now-p.start))
		}
	}
}

// Below feature level 7, an expired member's partitions stay reserved until ReleaseOwners, so a
// lost one must be retried.
func TestLostReleaseIsRepeated(t *testing.T) {
	p := twoMembersAt(t, state.Release02Level)
	p.execAll("claim a of=t/0")
	p.hold = true
	p.execAll("expire a")
	if len(p.held) != 1 || p.held[0].Propose.GetReleaseOwners() == nil {
		t.Fatalf("proposed: %v", p.held)
	}
	p.lose = "dropped"
	p.release()
	p.exec(parse("claim b of=t/0"))
	if g, _ := p.s.View().ZooKeeperGroup("g"); len(g.Reserved) != 1 {
		t.Error("ReleaseOwners was retried without back-off")
	}
	p.advance(core.RetryAfter + time.Millisecond)
	if got := p.owners(); got != "t/0=b-0" {
		t.Errorf("owners %q", got)
	}
}

// Canceling a claim in flight unblocks those behind it. A canceled held claim is never granted.
func TestClaimOfAClientThatGoesAway(t *testing.T) {
	p := twoMembers(t)
	p.hold = true
	p.exec(parse("claim a of=t/0"))
	p.exec(parse("claim b of=t/0"))
	p.cancel("a")
	if len(p.held) != 2 {
		t.Errorf("%d claims are in flight after the first was canceled, want 2", len(p.held))
	}
	p.release() // the first is granted nevertheless, and the second held
	if got := p.owners(); got != "t/0=a-0" || len(p.open) != 1 {
		t.Fatalf("owners %q, %d requests are open", got, len(p.open))
	}
	p.advance(time.Second)
	p.cancel("b")
	if n := p.gates[state.GateClaim]; n.n != 1 || n.total != time.Second {
		t.Errorf("holds: %v", n)
	}
	p.execAll("delete a of=t/0")
	p.advance(10 * time.Second)
	if got := p.owners(); got != "" {
		t.Errorf("%s was granted after cancellation", got)
	}
}

// A member that gave up is expired even if it disconnected during its last claim.
func TestMemberIsExpiredAfterCanceledClaim(t *testing.T) {
	p := twoJVMConsumers(t)
	p.execAll("claim g_a of=t/0", "claim g_a of=t/1", "session c", "register c")
	p.advance(time.Second)
	p.exec(parse("claim g_b of=t/0"))
	p.execAll("pass 3500ms", "claim g_b of=t/0", "pass 6s")
	p.exec(parse("claim g_b of=t/0"))
	p.advance(100 * time.Millisecond)
	p.cancel("g_b")
	p.advance(10 * time.Second)
	if _, alive := p.s.View().Session(id.SessionID(p.raw["g_b"])); alive {
		t.Error("the idle member's session is still alive")
	}
}

// Disabling a gate releases its held requests immediately.
func TestGateOffEndsItsWaits(t *testing.T) {
	for gate, c := range map[string]struct{ ask, want string }{
		"claim":   {"claim b of=t/0", "b: NODE_EXISTS"},
		"offset":  {"read b of=t/0", "b: OK"},
		"barrier": {"register d", "d: OK"},
		"dialect": {"register d as=t", ""}, // held for the generation now
	} {
		p := twoMembers(t)
		p.execAll("session c", "register c", "session d", "session e", "register e") // e's registration is the change
		p.execAll("claim a of=t/0", "session f", "register f", "claim f of=t/1")
		p.advance(time.Second)
		p.takeOutput()
		p.exec(parse(c.ask))
		p.wantResponses(gate+" is on", "")
		_, before := p.s.View().Znode("/consumers/g/ids/d")
		p.exec(parse("gates g off=" + gate))
		p.advance(time.Millisecond)
		p.wantResponses(gate+" is off", c.want)
		if _, after := p.s.View().Znode("/consumers/g/ids/d"); gate == "dialect" && (before || !after) {
			t.Errorf("another library's consumer is registered: %v, and %v after the gate is off", before, after)
		}
	}
}

// A deadline that passes while a proposal is in flight does not make the coordinator spin.
func TestOverdueWhileACommandIsUnderWay(t *testing.T) {
	p := twoMembers(t)
	p.execAll("session c", "register c")
	p.hold = true
	p.advance(20 * time.Second) // panics if a deadline is never cleared
	if len(p.held) != 1 || p.held[0].Propose.GetPublishGeneration() == nil {
		t.Fatalf("proposals in flight: %v", p.held)
	}
	p.takeOutput()
	p.release()
	p.wantResponses("after the publication", "c: OK")
}

// The coordinator's own proposals need distinct request IDs, or their results would be confused.
func TestProposalIDsAreUnique(t *testing.T) {
	p := twoMembers(t)
	p.execAll("session e", "register e")
	p.advance(time.Second)
	p.execAll("claim a of=t/0", "claim b of=t/1", "session x", "register x as=t", "session c")
	p.advance(9 * time.Second)
	p.hold = true
	p.execAll("expire a", "expire b", "register c")
	p.advance(7 * time.Second)
	kinds, numbers := map[string]int{}, map[core.RequestID]bool{}
	for _, a := range p.held {
		if numbers[a.Request] {
			t.Errorf("two proposals have ID %d", a.Request)
		}
		numbers[a.Request] = true
		kinds[fmt.Sprintf("%T", a.Propose.Body)]++
	}
	for kind, n := range map[string]int{"*statepb.Command_PublishGeneration": 1, "*statepb.Command_ExplainRefusal": 1} {
		if kinds[kind] != n {
			t.Errorf("proposals in flight: %v, want %d of %s", kinds, n, kind)
		}
	}
}

// The join with the earliest deadline triggers the publication, regardless of arrival order.
func TestOldestJoinSetsTheDeadline(t *testing.T) {
	p := twoMembers(t)
	p.execAll("session c", "register c")
	p.pass(time.Second) // a generation that nobody claims
	for name, waited := range map[string]time.Duration{"d": time.Second, "e": 12500 * time.Millisecond} {
		p.execAll("session " + name)
		p.ask(name, core.Request{Waited: waited, Repeat: true, Command: &pb.Command{Origin: p.origin(name), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{
			Path: "/consumers/g/ids/" + name, Data: []byte(`{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":"1"}`), Ephemeral: true}}}})
	}
	begun := p.now
	for p.waits("d") || p.waits("e") {
		if p.pass(100 * time.Millisecond); p.now-begun > time.Second {
			t.Fatalf("a join that had waited for 12.5 s waits for %v more", p.now-begun)
		}
	}
}
