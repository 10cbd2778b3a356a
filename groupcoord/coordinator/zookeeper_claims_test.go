package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/zookeeper"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Rules of held requests that no other test would miss: each of these was broken on purpose, and everything else was green.

// ---- claims ----

// tellAll has the story go on by some lines and returns what came of them.
func (p *zkScript) tellAll(lines ...string) string {
	p.out.Reset()
	for _, l := range lines {
		p.tell(parse(l))
	}
	return p.said()
}

// answers fails the test unless exactly this was answered since the last look.
func (p *zkScript) answers(when, want string) {
	p.t.Helper()
	var got []string
	for out := range strings.Lines(p.said()) {
		if out = strings.TrimSpace(out); !strings.HasPrefix(out, "> log:") {
			got = append(got, strings.TrimPrefix(out, "> "))
		}
	}
	if have := strings.Join(got, ", "); have != want {
		p.t.Errorf("%s: answered %q, want %q", when, have, want)
	}
}

// ending has time go by up to a moment before the end of something that began at a time, and then to it.
func (p *zkScript) ending(begun, lasts time.Duration, want string) {
	p.t.Helper()
	p.advance(begun + lasts - time.Millisecond - p.now)
	p.answers("before the bound", "")
	p.advance(2 * time.Millisecond)
	p.answers("at the bound", want)
}

// takes has an owner znode made though the coordinator has not been asked.
func (p *zkScript) takes(name, of string) {
	p.t.Helper()
	topic, n := partitionOf(of)
	c := &pb.ClaimOwner{Group: "g", Topic: topic, Name: of[strings.LastIndexByte(of, '/')+1:], Partition: n, Data: []byte(name + "-0"), Ephemeral: true}
	p.must(&pb.Command{Origin: p.origin(name), Body: &pb.Command_ClaimOwner{ClaimOwner: c}})
}

// held says that the last generation's account has a hold.
func (p *zkScript) accounts(want string) {
	p.t.Helper()
	all := p.row().Rebalances
	if holds := all[len(all)-1].Holds; !slices.Contains(holds, want) {
		p.t.Errorf("the last rebalance has holds %v, want %q", holds, want)
	}
}

// A claim that looked free, and that the state refuses since another came first, is held like any other: to its bound, or until the release.
func TestClaimThatCameSecondIsHeld(t *testing.T) {
	for _, released := range []bool{false, true} {
		p := twoMembers(t)
		begun := p.now
		p.hold = true
		p.tell(parse("claim a of=t/0"))
		p.advance(time.Second)
		p.takes("b", "t/0")
		p.release()
		p.answers("the owner is another", "")
		if released {
			p.tellAll("delete b of=t/0")
			if got := p.owners(); got != "t/0=a-0" {
				t.Errorf("after the release: %s", got)
			}
			continue
		}
		p.ending(begun, handover, "a: NODE_EXISTS")
	}
}

// It is not proposed for ever: after five that came too late it is refused.
func TestClaimThatAlwaysComesSecond(t *testing.T) {
	p := twoMembers(t)
	p.hold = true
	p.tell(parse("claim a of=t/0"))
	p.takes("b", "t/0")
	for range 5 {
		p.release()
		p.answers("it was too late", "")
		p.hold = true
		p.tellAll("delete b of=t/0") // and it is proposed again
		p.takes("b", "t/0")
	}
	p.release()
	p.answers("it was too late for the sixth time", "a: NODE_EXISTS")
}

// A claim that the state has carried out, and whose answer was lost, stands when it is repeated; what others, or the session itself, have
// made of the node is not taken for it, whether the claim would be held or not.
func TestRepeatedClaim(t *testing.T) {
	for _, c := range []struct {
		name, owner, node, data string
		first                   bool // it is no repeat
		off, on                 string
	}{
		{"its own", "a", "0", "a-0", false, "a: OK", "a: OK"},
		{"its own, not repeated", "a", "0", "a-0", true, "a: NODE_EXISTS", "a: NODE_EXISTS"},
		{"of another thread", "a", "0", "a-1", false, "a: NODE_EXISTS", "a: NODE_EXISTS"},
		{"of another session", "b", "0", "a-0", false, "a: NODE_EXISTS", ""}, // it is held
		{"of another session, by another name", "b", "1-0", "a-0", false, "a: OK", "a: OK"},
		{"of no session", "", "0", "a-0", false, "a: NODE_EXISTS", "a: NODE_EXISTS"},
	} {
		for _, off := range []bool{true, false} {
			p := twoMembers(t)
			want := c.on
			if off {
				want = c.off
				p.tellAll("gates g off=claim")
			}
			claim := &pb.ClaimOwner{Group: "g", Topic: "t", Name: c.node, Data: []byte(c.data), Ephemeral: c.owner != ""}
			origin := p.origin(c.owner)
			if c.owner == "" {
				origin = nil
			}
			p.must(&pb.Command{Origin: origin, Body: &pb.Command_ClaimOwner{ClaimOwner: claim}})
			mine := &pb.ClaimOwner{Group: "g", Topic: "t", Name: "0", Data: []byte("a-0"), Ephemeral: true}
			var answer *pb.Result
			reply := p.onReply
			p.onReply = func(name string, r core.Request, resp kmsg.Response, res *pb.Result) {
				answer = res
				reply(name, r, resp, res)
			}
			p.ask("a", core.Request{Repeat: !c.first, Command: &pb.Command{Origin: p.origin("a"), Body: &pb.Command_ClaimOwner{ClaimOwner: mine}}})
			p.answers(c.name, want)
			if want == "a: OK" && (answer.Path != "/consumers/g/owners/t/0" || answer.Zxid == 0) {
				t.Errorf("%s: %v", c.name, answer)
			}
		}
	}
}

// A claim that waits behind another one of the partition goes on when that one comes to nothing, though nothing has changed.
func TestClaimBehindOneThatIsLost(t *testing.T) {
	p := twoMembers(t)
	p.hold = true
	p.tell(parse("claim a of=t/0"))
	p.tell(parse("claim b of=t/0"))
	p.lose = "dropped"
	p.release()
	p.answers("the first is lost", "a: STALE_TERM, b: OK")
}

// What cannot be released by the end of a session is not waited for, nor does a session wait for itself.
func TestClaimOfWhatNobodyWillRelease(t *testing.T) {
	p := twoMembers(t)
	p.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/owners/t/0", Data: []byte("tool")}}})
	p.tellAll("claim a of=t/1")
	p.tell(parse("claim b of=t/0"))
	p.answers("a node of no session", "b: NODE_EXISTS")
	p.tell(parse("claim a of=t/1"))
	p.answers("its own node", "a: NODE_EXISTS")
}

// A claim is refused when its bound is over, and the account tells how long it was held.
func TestClaimIsRefusedAtItsBound(t *testing.T) {
	p := twoMembers(t)
	p.tellAll("claim a of=t/0", "claim a of=t/1", "session c", "register c")
	p.advance(time.Second)
	if p.number() != 2 {
		t.Fatalf("generation %d", p.number())
	}
	p.said()
	begun := p.now
	p.tell(parse("claim b of=t/0"))
	var seen uint64
	reply := p.onReply
	p.onReply = func(name string, r core.Request, resp kmsg.Response, res *pb.Result) {
		seen = res.Index
		reply(name, r, resp, res)
	}
	p.ending(begun, handover, "b: NODE_EXISTS")
	if seen != uint64(p.index) {
		t.Errorf("the refusal is answered from index %d, the state is at %d", seen, p.index)
	}
	p.tellAll("delete a of=t/0", "delete a of=t/1", "claim b of=t/0", "claim c of=t/1")
	p.accounts("claim 1x, 1500 ms")
}

// With the gate of claims off, a claim is refused at once, and who gives up then is made to join anew as after a hold.
func TestExpiredAfterARefusalAtOnce(t *testing.T) {
	p := twoMembers(t)
	p.tellAll("gates g off=claim", "claim a of=t/0", "session c", "register c")
	p.advance(time.Second)
	p.said()
	p.tell(parse("claim b of=t/0"))
	p.answers("a's partition", "b: NODE_EXISTS")
	begun := p.now
	p.advance(16 * time.Second)
	if _, alive := p.s.View().Session(id.SessionID(p.raw["b"])); alive {
		t.Errorf("an idle member's session is alive %v after its rejection: %s", p.now-begun, p.said())
	}
}

// A read that has nothing to wait for is answered at once; one that is held is, at the latest, when its bound is over.
func TestReadIsAnswered(t *testing.T) {
	p := twoMembers(t)
	p.said()
	p.tell(parse("fetch-offset x of=t/0"))
	p.answers("nobody owns it", "x: OK")
	for _, c := range []struct {
		verb, name string
		bound      time.Duration
	}{{"read", "b", handover}, {"fetch-offset", "x", handover}} {
		p := twoMembers(t)
		p.tellAll("claim a of=t/0", "session c", "register c")
		p.advance(time.Second)
		p.said()
		begun := p.now
		p.tell(parse(c.verb + " " + c.name + " of=t/0"))
		p.ending(begun, c.bound, c.name+": OK")
	}
}

// One that was refused a claim and then granted one has not given up, whatever it owns later.
func TestNobodyIsExpiredAfterAGrant(t *testing.T) {
	p := twoMembers(t)
	p.tellAll("claim a of=t/0", "session c", "register c")
	p.advance(time.Second)
	p.said()
	p.tell(parse("claim b of=t/0"))
	p.advance(8 * time.Second)
	p.answers("a keeps it", "b: NODE_EXISTS")
	p.tellAll("claim b of=t/1", "delete b of=t/1")
	p.advance(20 * time.Second)
	if _, alive := p.s.View().Session(id.SessionID(p.raw["b"])); !alive {
		t.Errorf("its session was ended: %s", p.said())
	}
}

// What waits for a member by Kafka's protocol is no reservation.
func TestClaimOfWhatAKafkaMemberKeepsIsNoReservation(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 4)
	a := w.add("g_a", state.DialectJVM, "t:1")
	a.start()
	w.consumer("M1", "t").start()
	w.pass(10 * time.Second)
	w.want(t, "shared", "M1 t[2 3]; g_a t[0 1]")
	w.ask("stray", core.Request{Command: &pb.Command{Origin: a.origin(), Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: "g", Topic: "t", Name: "2",
		Partition: 2, Data: []byte("g_a-0"), Ephemeral: true}}}})
	w.pass(10 * time.Second)
	if c, r := w.gates[state.GateClaim], w.gates[state.GateReservation]; c.n == 0 || r.n != 0 {
		t.Errorf("claims held: %v, for reservations: %v", c, r)
	}
}

// ---- bounds ----

// handover is how long the requests of a generation wait for previous owners.
const handover = 1500 * time.Millisecond

// Holds do not add up over partitions, members, kinds of request or attempts.
func TestHoldsOfAGenerationShareOneLimit(t *testing.T) {
	p := twoMembers(t)
	p.tellAll("claim a of=t/0", "claim a of=t/1", "session c", "register c")
	p.advance(time.Second)
	p.said()
	begun := p.now
	p.tell(parse("read b of=t/0"))
	p.advance(time.Second)
	p.tellAll("delete a of=t/0")
	p.tell(parse("claim b of=t/1"))
	p.ending(begun, handover, "b: NODE_EXISTS")
	for range 3 {
		p.advance(2 * time.Second)
		for _, request := range []string{"fetch-offset x", "read b", "claim b", "claim c"} {
			p.tell(parse(request + " of=t/1"))
		}
		p.answers("a later attempt", "x: OK, b: OK, b: NODE_EXISTS, c: NODE_EXISTS")
	}
}

// What binds clients is in docs/design/zookeeper-groups.md, in seconds.
func TestBounds(t *testing.T) {
	got := []time.Duration{zookeeper.SettleAfter, zookeeper.SettleAtMost, zookeeper.CompleteWithin, zookeeper.JoinBound, zookeeper.ClaimBound, zookeeper.FetchBound, zookeeper.GaveUpAfter}
	want := []time.Duration{300 * time.Millisecond, 3 * time.Second, 10 * time.Second, 13 * time.Second, 8 * time.Second, 2 * time.Second, 4 * time.Second}
	if !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// A new coordinator shows members to each other whose clients nobody asks for any more.
func TestFailoverFindsMembers(t *testing.T) {
	p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
	p.topic("t", 2)
	p.tellAll("session a", "register a")
	clear(p.open) // its client is with another node, and has not asked again
	p.failover()
	p.advance(time.Second)
	if p.number() != 1 {
		t.Errorf("generation %d a second after the fail-over", p.number())
	}
}

// A request of no member is answered.
func TestRequestOfNoMember(t *testing.T) {
	p := twoMembers(t)
	p.said()
	p.ask("a", core.Request{Command: &pb.Command{Origin: p.origin("a"), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/offsets/t"}}}})
	p.answers("no member", "a: INVALID")
}

// kafka-node's registration is judged by what it sets, not by the node without data that it made first.
func TestDialectOfARegistrationBySetData(t *testing.T) {
	p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
	p.topic("t", 2)
	p.tellAll("session a", "register a as=t", "session b")
	p.advance(15 * time.Second)
	p.must(&pb.Command{Origin: p.origin("b"), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/ids/b", Ephemeral: true, Null: true}}})
	p.said()
	begun := p.now
	p.tell(parse("reregister b as=" + readsT))
	p.ending(begun, 10*time.Second, "b: NODE_EXISTS")
}

// copier opens a transaction that decides about the offset of t/0, and returns what ends it.
func (p *zkScript) copier() (commit *pb.Command) {
	p.t.Helper()
	transactional := func(c *pb.Command) *pb.Command {
		c.Level = state.TransactionsLevel
		return c
	}
	r := p.must(transactional(&pb.Command{Body: &pb.Command_InitTransactionalId{InitTransactionalId: &pb.InitTransactionalId{
		Id: "copier", Producer: -1, Epoch: -1, TimeoutMs: 60_000}}}))
	p.must(transactional(&pb.Command{Body: &pb.Command_StageOffsets{StageOffsets: &pb.StageOffsets{
		Id: "copier", Producer: r.Value, Epoch: int32(r.Epoch), Offsets: &pb.CommitOffsets{Group: "g", Generation: -1, From: pb.OffsetOrigin_ORIGIN_KAFKA,
			Items: []*pb.OffsetItem{{Topic: "t", Partition: 0, Offset: 7, LeaderEpoch: -1, RetentionMs: -1}}}}}}))
	p.out.Reset()
	return transactional(&pb.Command{Body: &pb.Command_EndTransaction{EndTransaction: &pb.EndTransaction{
		Id: "copier", Producer: r.Value, Epoch: int32(r.Epoch), Commit: true}}})
}

// aborted fails the test unless the copier's transaction was aborted and its producer fenced, or is as it was.
func (p *zkScript) aborted(want bool) {
	p.t.Helper()
	x, _ := p.s.View().Transaction("copier")
	if got := x.Phase == state.Aborted && x.Producer.Epoch == 1; got != want {
		p.t.Errorf("aborted: %v, want %v: %+v", got, want, x)
	}
}

// A partition whose offset a transaction decides about goes to a consumer by ZooKeeper when that has ended. A transaction that lasts longer than a claim
// can wait is aborted.
func TestClaimWaitsForTransaction(t *testing.T) {
	for _, ends := range []string{"committed", "never"} {
		p := twoMembers(t)
		commit := p.copier()
		begun := p.now
		p.tell(parse("claim a of=t/0"))
		p.tell(parse("claim b of=t/1"))
		p.answers("the other partition is free", "b: OK")
		p.advance(time.Second)
		p.answers("the transaction is open", "")
		if ends == "committed" {
			p.must(commit)
			p.answers("it has ended", "a: OK")
			continue
		}
		p.ending(begun, handover, "a: OK")
		p.aborted(true)
	}
}

// JVM consumers read an offset before they claim: that waits as well, whether they read the znode or ask the coordinator.
func TestReadWaitsForTransaction(t *testing.T) {
	for verb, bound := range map[string]time.Duration{"read": handover, "fetch-offset": 2 * time.Second} {
		for _, ends := range []string{"committed", "never"} {
			p := claiming(t, readsT)
			commit := p.copier()
			begun := p.now
			p.tell(parse(verb + " a of=t/0"))
			p.advance(bound - time.Second)
			p.answers("the transaction is open", "")
			if ends == "committed" {
				p.must(commit)
				p.answers("it has ended", "a: OK")
				continue
			}
			p.ending(begun, bound, "a: OK")
			p.aborted(true)
		}
	}
}

// A claim of what somebody still has is refused in the end, and the owner's transaction goes on.
func TestClaimAbortsNoOwnersTransaction(t *testing.T) {
	p := twoMembers(t)
	p.takes("b", "t/0")
	p.copier()
	begun := p.now
	p.tell(parse("claim a of=t/0"))
	p.ending(begun, handover, "a: NODE_EXISTS")
	p.aborted(false)
}
