package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/zookeeper"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Tests of held claims (creations of owner znodes) and offset reads of ZooKeeper-based consumers.

// twoMembers sets up group g with members a and b, and topic t. p.hold queues proposals until
// p.release. Script lines (zookeeper_script_test.go) include:
//
//	session a, expire a   open or expire a ZooKeeper session
//	register a [as=DATA]  create a's registration; as=t is pykafka's format
//	claim a of=t/0        create the owner znode of partition 0 of t; "delete" releases it
//	read a of=t/0         read the offset znode; "fetch-offset" sends OffsetFetch
//	gates g off=NAME      disable only the named gate

// execAll executes script lines and returns their output.
func (p *zkScript) execAll(lines ...string) string {
	p.out.Reset()
	for _, l := range lines {
		p.exec(parse(l))
	}
	return p.takeOutput()
}

// wantResponses checks the responses since the output was last read.
func (p *zkScript) wantResponses(when, want string) {
	p.t.Helper()
	var got []string
	for out := range strings.Lines(p.takeOutput()) {
		out = strings.TrimSpace(out)
		if !strings.HasPrefix(out, "> log:") {
			got = append(got, strings.TrimPrefix(out, "> "))
		}
	}
	if have := strings.Join(got, ", "); have != want {
		p.t.Errorf("%s: responses %q, want %q", when, have, want)
	}
}

// wantResponseAt checks that want arrives at begun+lasts, and nothing earlier.
func (p *zkScript) wantResponseAt(begun, lasts time.Duration, want string) {
	p.t.Helper()
	p.advance(begun + lasts - time.Millisecond - p.now)
	p.wantResponses("before the time limit", "")
	p.advance(2 * time.Millisecond)
	p.wantResponses("at the time limit", want)
}

// forceClaim creates an owner znode, bypassing the coordinator.
func (p *zkScript) forceClaim(name, of string) {
	p.t.Helper()
	topic, n := partitionOf(of)
	c := &pb.ClaimOwner{Group: "g", Topic: topic, Name: of[strings.LastIndexByte(of, '/')+1:], Partition: n, Data: []byte(name + "-0"), Ephemeral: true}
	p.must(&pb.Command{Origin: p.origin(name), Body: &pb.Command_ClaimOwner{ClaimOwner: c}})
}

// wantHold checks that the latest rebalance's history entry lists a hold.
func (p *zkScript) wantHold(want string) {
	p.t.Helper()
	all := p.row().Rebalances
	if holds := all[len(all)-1].Holds; !slices.Contains(holds, want) {
		p.t.Errorf("the last rebalance has holds %v, want %q", holds, want)
	}
}

// A claim that loses a race in Apply is held until the release or its time limit.
func TestClaimThatCameSecondIsHeld(t *testing.T) {
	for _, released := range []bool{false, true} {
		p := twoMembers(t)
		begun := p.now
		p.hold = true
		p.exec(parse("claim a of=t/0"))
		p.advance(time.Second)
		p.forceClaim("b", "t/0")
		p.release()
		p.wantResponses("while b owns the partition", "")
		if released {
			p.execAll("delete b of=t/0")
			if got := p.owners(); got != "t/0=a-0" {
				t.Errorf("after the release: %s", got)
			}
			continue
		}
		p.wantResponseAt(begun, handover, "a: NODE_EXISTS")
	}
}

// A claim that keeps losing races is rejected after five retries.
func TestClaimThatAlwaysComesSecond(t *testing.T) {
	p := twoMembers(t)
	p.hold = true
	p.exec(parse("claim a of=t/0"))
	p.forceClaim("b", "t/0")
	for range 5 {
		p.release()
		p.wantResponses("after a lost race", "")
		p.hold = true
		p.execAll("delete b of=t/0") // a's claim is proposed again
		p.forceClaim("b", "t/0")
	}
	p.release()
	p.wantResponses("after the sixth lost race", "a: NODE_EXISTS")
}

// A retried claim succeeds if its first attempt created the znode. A znode of another session or
// thread is not mistaken for that, whether the gate is on or off.
func TestRepeatedClaim(t *testing.T) {
	for _, c := range []struct {
		name, owner, node, data string // the existing znode's session, name and data
		first                   bool   // not a retry
		off, on                 string // expected response with the claim gate off and on
	}{
		{"own znode", "a", "0", "a-0", false, "a: OK", "a: OK"},
		{"own znode, first attempt", "a", "0", "a-0", true, "a: NODE_EXISTS", "a: NODE_EXISTS"},
		{"another thread's znode", "a", "0", "a-1", false, "a: NODE_EXISTS", "a: NODE_EXISTS"},
		{"another session's znode", "b", "0", "a-0", false, "a: NODE_EXISTS", ""}, // it is held
		{"another session, different znode name", "b", "1-0", "a-0", false, "a: OK", "a: OK"},
		{"persistent znode", "", "0", "a-0", false, "a: NODE_EXISTS", "a: NODE_EXISTS"},
	} {
		for _, off := range []bool{true, false} {
			p := twoMembers(t)
			want := c.on
			if off {
				want = c.off
				p.execAll("gates g off=claim")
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
			p.wantResponses(c.name, want)
			if want == "a: OK" && (answer.Path != "/consumers/g/owners/t/0" || answer.Zxid == 0) {
				t.Errorf("%s: %v", c.name, answer)
			}
		}
	}
}

// A claim queued behind another one proceeds when that one's proposal is lost.
func TestClaimBehindOneThatIsLost(t *testing.T) {
	p := twoMembers(t)
	p.hold = true
	p.exec(parse("claim a of=t/0"))
	p.exec(parse("claim b of=t/0"))
	p.lose = "dropped"
	p.release()
	p.wantResponses("after a's proposal was lost", "a: STALE_TERM, b: OK")
}

// A claim does not wait for a persistent owner znode, or for its own session.
func TestClaimIsNotHeldWithoutExpectedRelease(t *testing.T) {
	p := twoMembers(t)
	p.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/owners/t/0", Data: []byte("tool")}}})
	p.execAll("claim a of=t/1")
	p.exec(parse("claim b of=t/0"))
	p.wantResponses("persistent znode", "b: NODE_EXISTS")
	p.exec(parse("claim a of=t/1"))
	p.wantResponses("the session's own znode", "a: NODE_EXISTS")
}

// A claim is rejected at its time limit, and the history records the hold.
func TestClaimIsRefusedAtItsBound(t *testing.T) {
	p := twoMembers(t)
	p.execAll("claim a of=t/0", "claim a of=t/1", "session c", "register c")
	p.advance(time.Second)
	if p.generationNumber() != 2 {
		t.Fatalf("generation %d", p.generationNumber())
	}
	p.takeOutput()
	begun := p.now
	p.exec(parse("claim b of=t/0"))
	var seen uint64
	reply := p.onReply
	p.onReply = func(name string, r core.Request, resp kmsg.Response, res *pb.Result) {
		seen = res.Index
		reply(name, r, resp, res)
	}
	p.wantResponseAt(begun, handover, "b: NODE_EXISTS")
	if seen != uint64(p.index) {
		t.Errorf("the rejection has index %d, want %d", seen, p.index)
	}
	p.execAll("delete a of=t/0", "delete a of=t/1", "claim b of=t/0", "claim c of=t/1")
	p.wantHold("claim 1x, 1500 ms")
}

// With the claim gate off, conflicts are rejected immediately. A member that then gives up is still
// expired so that it rejoins.
func TestExpiredAfterARefusalAtOnce(t *testing.T) {
	p := twoJVMConsumers(t)
	p.execAll("gates g off=claim", "claim g_a of=t/0", "session c", "register c")
	p.advance(time.Second)
	p.takeOutput()
	p.exec(parse("claim g_b of=t/0"))
	p.wantResponses("a's partition", "g_b: NODE_EXISTS")
	p.execAll("pass 2s", "claim g_b of=t/0")
	begun := p.now
	p.advance(16 * time.Second)
	if _, alive := p.s.View().Session(id.SessionID(p.raw["g_b"])); alive {
		t.Errorf("an idle member's session is alive %v after its rejection: %s", p.now-begun, p.takeOutput())
	}
}

// An offset read returns immediately if the partition has no owner, and otherwise by its time limit.
func TestReadIsAnswered(t *testing.T) {
	p := twoMembers(t)
	p.takeOutput()
	p.exec(parse("fetch-offset x of=t/0"))
	p.wantResponses("unowned partition", "x: OK")
	for _, c := range []struct {
		command, name string
		bound         time.Duration
	}{{"read", "b", handover}, {"fetch-offset", "x", handover}} {
		p := twoMembers(t)
		p.execAll("claim a of=t/0", "session c", "register c")
		p.advance(time.Second)
		p.takeOutput()
		begun := p.now
		p.exec(parse(c.command + " " + c.name + " of=t/0"))
		p.wantResponseAt(begun, c.bound, c.name+": OK")
	}
}

// A successful claim after a rejected one shows that the member has not given up.
func TestNobodyIsExpiredAfterAGrant(t *testing.T) {
	p := twoMembers(t)
	p.execAll("claim a of=t/0", "session c", "register c")
	p.advance(time.Second)
	p.takeOutput()
	p.exec(parse("claim b of=t/0"))
	p.advance(8 * time.Second)
	p.wantResponses("a never releases t/0", "b: NODE_EXISTS")
	p.execAll("claim b of=t/1", "delete b of=t/1")
	p.advance(20 * time.Second)
	if _, alive := p.s.View().Session(id.SessionID(p.raw["b"])); !alive {
		t.Errorf("b's session was expired: %s", p.takeOutput())
	}
}

// Waiting for a Kafka-protocol member counts towards the claim gate, not the reservation gate.
func TestWaitForKafkaMemberCountsAsClaimHold(t *testing.T) {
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
	p.execAll("claim a of=t/0", "claim a of=t/1", "session c", "register c")
	p.advance(time.Second)
	p.takeOutput()
	begun := p.now
	p.exec(parse("read b of=t/0"))
	p.advance(time.Second)
	p.execAll("delete a of=t/0")
	p.exec(parse("claim b of=t/1"))
	p.wantResponseAt(begun, handover, "b: NODE_EXISTS")
	for range 3 {
		p.advance(2 * time.Second)
		for _, request := range []string{"fetch-offset x", "read b", "claim b", "claim c"} {
			p.exec(parse(request + " of=t/1"))
		}
		p.wantResponses("a later attempt", "x: OK, b: OK, b: NODE_EXISTS, c: NODE_EXISTS")
	}
}

// Pins the limits that docs/dev/design/zookeeper-groups.md documents.
func TestBounds(t *testing.T) {
	got := []time.Duration{zookeeper.SettleAfter, zookeeper.SettleAtMost, zookeeper.CompleteWithin, zookeeper.JoinBound, zookeeper.ClaimBound, zookeeper.FetchBound, zookeeper.GaveUpAfter}
	want := []time.Duration{300 * time.Millisecond, 3 * time.Second, 10 * time.Second, 13 * time.Second, 8 * time.Second, 2 * time.Second, 4 * time.Second}
	if !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// A new coordinator publishes registered members even if their requests are not retried.
func TestFailoverFindsMembers(t *testing.T) {
	p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
	p.topic("t", 2)
	p.execAll("session a", "register a")
	clear(p.open) // the request is not retried
	p.failover()
	p.advance(time.Second)
	if p.generationNumber() != 1 {
		t.Errorf("generation %d a second after the fail-over", p.generationNumber())
	}
}

// A create that is not a registration is rejected.
func TestNonRegistrationIsRejected(t *testing.T) {
	p := twoMembers(t)
	p.takeOutput()
	p.ask("a", core.Request{Command: &pb.Command{Origin: p.origin("a"), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/offsets/t"}}}})
	p.wantResponses("create outside the ids directory", "a: INVALID")
}

// kafka-node creates an empty registration and then sets its data, so setData is checked for
// compatibility too.
func TestDialectOfARegistrationBySetData(t *testing.T) {
	p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
	p.topic("t", 2)
	p.execAll("session a", "register a as=t", "session b")
	p.advance(15 * time.Second)
	p.must(&pb.Command{Origin: p.origin("b"), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/ids/b", Ephemeral: true, Null: true}}})
	p.takeOutput()
	begun := p.now
	p.exec(parse("reregister b as=" + readsT))
	p.wantResponseAt(begun, 10*time.Second, "b: NODE_EXISTS")
}

// openTransaction stages a transactional offset for t/0, and returns the command that commits it.
func (p *zkScript) openTransaction() (commit *pb.Command) {
	p.t.Helper()
	transactional := func(c *pb.Command) *pb.Command {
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

// wantAborted checks whether that transaction was aborted and its producer fenced.
func (p *zkScript) wantAborted(want bool) {
	p.t.Helper()
	x, _ := p.s.View().Transaction("copier")
	if got := x.Phase == state.Aborted && x.Producer.Epoch == 1; got != want {
		p.t.Errorf("aborted: %v, want %v: %+v", got, want, x)
	}
}

// A claim waits for a transaction with a pending offset for the partition, and aborts it at the
// time limit.
func TestClaimWaitsForTransaction(t *testing.T) {
	for _, ends := range []string{"committed", "never"} {
		p := twoMembers(t)
		commit := p.openTransaction()
		begun := p.now
		p.exec(parse("claim a of=t/0"))
		p.exec(parse("claim b of=t/1"))
		p.wantResponses("the other partition is free", "b: OK")
		p.advance(time.Second)
		p.wantResponses("the transaction is open", "")
		if ends == "committed" {
			p.must(commit)
			p.wantResponses("the transaction has committed", "a: OK")
			continue
		}
		p.wantResponseAt(begun, handover, "a: OK")
		p.wantAborted(true)
	}
}

// JVM consumers read the offset before they claim, so znode reads and OffsetFetch wait too.
func TestReadWaitsForTransaction(t *testing.T) {
	for command, bound := range map[string]time.Duration{"read": handover, "fetch-offset": 2 * time.Second} {
		for _, ends := range []string{"committed", "never"} {
			p := newUnclaimedGeneration(t, readsT)
			commit := p.openTransaction()
			begun := p.now
			p.exec(parse(command + " a of=t/0"))
			p.advance(bound - time.Second)
			p.wantResponses("the transaction is open", "")
			if ends == "committed" {
				p.must(commit)
				p.wantResponses("the transaction has committed", "a: OK")
				continue
			}
			p.wantResponseAt(begun, bound, "a: OK")
			p.wantAborted(true)
		}
	}
}

// A claim of an owned partition is rejected without aborting the owner's transaction.
func TestClaimAbortsNoOwnersTransaction(t *testing.T) {
	p := twoMembers(t)
	p.forceClaim("b", "t/0")
	p.openTransaction()
	begun := p.now
	p.exec(parse("claim a of=t/0"))
	p.wantResponseAt(begun, handover, "a: NODE_EXISTS")
	p.wantAborted(false)
}
