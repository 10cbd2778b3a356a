package zookeeper

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// newHandover returns a group in which a owns t/0 from before the current generation.
func newHandover(f *fixture, registration string) (a, b *consumer) {
	f.createReadTopic("t", 2)
	a = f.register("a", registration)
	a.own("t", 0)
	b = f.register("b", registration)
	f.pass(SettleAfter)
	return a, b
}

func TestClaimOfAnOwnedPartitionIsHeldForKnownLibraries(t *testing.T) {
	for registration, want := range map[string]string{
		jvmReader:        "held",
		kafkaNodeReader:  "held",
		wvanbergenReader: "NODE_EXISTS",
		unparsable:       "NODE_EXISTS",
	} {
		_, b := newHandover(newFixture(t), registration)
		expect(t, registration, b.claim("t", 0).outcome(), want)
	}
}

func TestOwnerZnodeThatNamesNoPartitionIsNotHeld(t *testing.T) {
	f := newFixture(t)
	a, b := newHandover(f, jvmReader)
	lock := func(c *consumer) string {
		command := c.claimCommand("t", -1)
		command.GetClaimOwner().Name = "lock"
		return f.request(core.Request{Command: command}).outcome()
	}
	expect(t, "first", lock(a), "OK")
	expect(t, "second", lock(b), "NODE_EXISTS")
}

// A node repeats a request if its outcome is unknown. Success for another's znode would give two readers.
func TestRepeatedClaimSucceedsOnlyForItsOwnZnode(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare func(f *fixture, r *core.Request)
		want    string
	}{
		"applied earlier": {func(f *fixture, r *core.Request) { f.must(r.Command) }, "OK"},
		"no repetition": {func(f *fixture, r *core.Request) {
			f.must(r.Command)
			r.Repeat = false
		}, "NODE_EXISTS"},
		"another stream": {func(f *fixture, r *core.Request) {
			f.must(r.Command)
			r.Command.GetClaimOwner().Data = []byte("g_a-1")
		}, "NODE_EXISTS"},
		"another session": {func(f *fixture, _ *core.Request) { f.connect("a").own("t", 0) }, "NODE_EXISTS"},
		"no session": {func(f *fixture, r *core.Request) {
			r.Command.Origin = nil
			r.Command.GetClaimOwner().Ephemeral = false
			f.must(r.Command)
		}, "NODE_EXISTS"},
		"a Kafka member": {func(f *fixture, _ *core.Request) { f.kafkaMemberHolds(0) }, "NODE_EXISTS"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.disable(state.GateClaim)
			f.createTopic("t", 1)
			r := core.Request{Command: f.register("a", jvmReader).claimCommand("t", 0), Repeat: true}
			tc.prepare(f, &r)
			expect(t, "claim", f.request(r).outcome(), tc.want)
		})
	}
}

func TestClaimWaitsInAGroupThatWasDeletedAndRecreated(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	old := f.register("old", jvmReader)
	old.own("t", 0)
	f.holdPuts = true
	var b *consumer
	f.together(func() {
		old.leave()
		f.must(&pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "g"}}})
		f.register("a", jvmReader).own("t", 0)
		b = f.register("b", jvmReader)
	})
	expect(t, "claim", b.claim("t", 0).outcome(), "held")
}

// A transaction's producer has lost its partition only if nobody holds that.
func TestTimedOutClaimAbortsOnlyAFormerHoldersTransaction(t *testing.T) {
	for name, tc := range map[string]struct {
		level  uint32
		holder func(f *fixture, a *consumer)
		aborts int
	}{
		"nobody":         {state.MinServedLevel, func(*fixture, *consumer) {}, 1},
		"a consumer":     {state.MinServedLevel, func(_ *fixture, a *consumer) { a.own("t", 0) }, 0},
		"a Kafka member": {state.MinServedLevel, func(f *fixture, _ *consumer) { f.kafkaMemberHolds(0) }, 0},
		"a reservation": {state.Release02Level, func(_ *fixture, a *consumer) {
			a.own("t", 0)
			a.expire()
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixtureAt(t, tc.level)
			f.createReadTopic("t", 2)
			a, b := f.startPair(jvmReader)
			f.stageOffsets(0)
			f.holdPuts = true // so the abort does not free the partition
			tc.holder(f, a)
			claim := b.claim("t", 0)
			f.pass(holdLimit + abortBound)
			expect(t, "claim", claim.outcome(), "NODE_EXISTS")
			expect(t, "aborts", countProposals[*pb.Command_EndTransaction](f), tc.aborts)
		})
	}
}

func TestTimedOutReadAbortsEachTransactionOnce(t *testing.T) {
	f := newFixture(t)
	f.createReadTopic("t", 2)
	a, _ := f.startPair(jvmReader)
	f.stageOffsets(0, 1)
	read := a.readOffsets(0, 1)
	f.pass(holdLimit)
	expect(t, "read", read.outcome(), "OK")
	expect(t, "aborts", countProposals[*pb.Command_EndTransaction](f), 1)
}

func TestRefusalIsExplainedIfAFilterMatchesAnUnsharedTopic(t *testing.T) {
	byKafka := func(f *fixture) { f.kafkaMemberHolds(0) }
	for name, tc := range map[string]struct {
		registration        string
		holder              func(*fixture)
		shared, unregisters bool
		explained           bool
	}{
		"filter":            {registration: jvmFilter("t.*"), holder: byKafka, explained: true},
		"named topic":       {registration: jvmReader, holder: byKafka},
		"shared topic":      {registration: jvmFilter("t.*"), holder: byKafka, shared: true},
		"no longer member":  {registration: jvmFilter("t.*"), holder: byKafka, unregisters: true},
		"a consumer has it": {registration: jvmFilter("t.*"), holder: func(f *fixture) { f.connect("x").own("t", 0) }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createReadTopic("t", 1)
			f.others.share = tc.shared
			tc.holder(f)
			a, _ := f.startPair(tc.registration)
			claim := a.claim("t", 0)
			if tc.unregisters {
				f.deleteZnode(a.path())
			}
			f.pass(holdLimit)
			expect(t, "claim", claim.outcome(), "NODE_EXISTS")
			explained := slices.ContainsFunc(f.notes, func(note string) bool { return strings.Contains(note, "RE2") })
			expect(t, "explained", explained, tc.explained)
		})
	}
}

func TestHandoverWindowReopensOnlyWithoutGenerations(t *testing.T) {
	for gatesOff, later := range map[state.Gate]string{state.GateBarrier: "held", state.GateGhost: "NODE_EXISTS"} {
		f := newFixture(t)
		f.disable(gatesOff)
		_, b := newHandover(f, jvmReader)
		first := b.claim("t", 0)
		expect(t, "first claim", first.outcome(), "held")
		f.pass(maxDelay)
		expect(t, "first claim after the window", first.outcome(), "NODE_EXISTS")
		f.pass(CompleteWithin)
		expect(t, "second claim", b.claim("t", 0).outcome(), "NODE_EXISTS")
		f.pass(time.Millisecond)
		expect(t, "later claim", b.claim("t", 0).outcome(), later)
	}
}

func TestReleaseWakesOnlyTheRequestsForItsPartition(t *testing.T) {
	f := newFixture(t)
	f.createReadTopic("u", 1)
	a, b := newHandover(f, jvmReaderOf(`"t":1,"u":1`))
	a.own("u", 0)
	a.own("t", 1)
	claim := b.claim("t", 0)
	read := b.readOffsets(0)
	looked := f.groups.Cost.Looked
	a.release("u", 0)
	a.release("t", 1)
	expect(t, "requests checked", f.groups.Cost.Looked, looked)
	f.together(func() { // later changes must not hide the release
		a.release("t", 0)
		a.own("u", 0)
		f.register("c", jvmReader)
	})
	expect(t, "claim", claim.outcome(), "OK")
	expect(t, "read", read.outcome(), "OK")
}

func TestCancelledClaimLetsTheNextOneProceed(t *testing.T) {
	f := newFixture(t)
	a, b := newHandover(f, jvmReader)
	f.holdRequests = true
	first := a.claim("t", 1)
	second := b.claim("t", 1)
	expect(t, "second is proposed beside the first", second.proposed, false)
	f.run(func() { f.groups.Cancel(first.id) })
	expect(t, "second is proposed afterward", second.proposed, true)
}

// Waiting is pointless only if both members have certainly read the same generation.
func TestRivalClaimIsRefusedAtOnceOnlyWithinOneRebalance(t *testing.T) {
	for name, tc := range map[string]struct {
		previousComplete, complete bool
		want                       string
	}{
		"same generation":         {previousComplete: true, want: "NODE_EXISTS"},
		"interrupted a rebalance": {want: "held"},
		"the rebalance has ended": {previousComplete: true, complete: true, want: "held"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createTopic("t", 2)
			a, b := f.startPair(jvmReader)
			if tc.previousComplete {
				f.pass(CompleteWithin)
			}
			f.addPartition("t")
			a.own("t", 0)
			if tc.complete {
				a.own("t", 1, 2)
			}
			expect(t, "claim", b.claim("t", 0).outcome(), tc.want)
		})
	}
}

func TestClaimOutsideAViewIsRefusedAtOnce(t *testing.T) {
	_, _, b := newSteadyPair(t)
	expect(t, "claim", b.claim("t", 0).outcome(), "NODE_EXISTS")
}

func TestClaimThatLosesARaceWaitsForTheRelease(t *testing.T) {
	f := newFixture(t)
	a, b := newHandover(f, jvmReader)
	f.holdRequests = true
	claim := b.claim("t", 1)
	a.own("t", 1)
	f.settleHeld()
	expect(t, "after the refusal", claim.outcome(), "held")
	a.release("t", 1)
	expect(t, "after the release", claim.outcome(), "OK")
}

func TestFailedClaimIsNotParkedAgainForOtherErrors(t *testing.T) {
	f := newFixture(t)
	a, b := newHandover(f, jvmReader)
	f.holdRequests = true
	claim := b.claim("t", 1)
	a.own("t", 1)
	f.settle(claim.id, &pb.Result{Code: pb.Code_STALE_TERM})
	expect(t, "claim", claim.outcome(), "STALE_TERM")
}

// The handover window bounds only the wait for a consumer.
func TestTransactionHasTheWholeDeadlineOfARequest(t *testing.T) {
	for name, send := range map[string]func(*consumer) *call{
		"claim": func(c *consumer) *call { return c.claim("t", 1) },
		"read":  func(c *consumer) *call { return c.readOffsets(1) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			_, b := newHandover(f, jvmReader)
			b.claim("t", 0)
			f.pass(maxDelay)
			f.stageOffsets(1)
			request := send(b)
			f.pass(holdLimit - time.Millisecond)
			expect(t, "before the deadline", request.outcome(), "held")
			expect(t, "early aborts", countProposals[*pb.Command_EndTransaction](f), 0)
			f.pass(time.Millisecond)
			expect(t, "at the deadline", request.outcome(), "OK")
			expect(t, "aborts", countProposals[*pb.Command_EndTransaction](f), 1)
		})
	}
}

func TestReadWaitsForAnAbortBeyondTheHandoverWindow(t *testing.T) {
	f := newFixture(t)
	_, b := newHandover(f, jvmReader)
	f.stageOffsets(1)
	f.holdPuts = true
	read := b.readOffsets(0, 1)
	f.pass(holdLimit)
	f.run(func() { f.groups.RecheckRequests("g") })
	f.rebalance()
	f.pass(abortBound - time.Millisecond)
	expect(t, "during the abort", read.outcome(), "held")
	f.pass(time.Millisecond)
	expect(t, "afterward", read.outcome(), "OK")
}

func TestReadsShareTheHandoverWindow(t *testing.T) {
	f := newFixture(t)
	_, b := newHandover(f, jvmReader)
	first := b.readOffsets(0)
	f.pass(time.Second)
	second := b.readOffsets(0)
	expect(t, "second read", second.outcome(), "held")
	f.pass(maxDelay - time.Second)
	expect(t, "both reads", first.outcome()+" "+second.outcome(), "OK OK")
}

func TestClaimIsRefusedAtOnceIfNoOtherSessionWillRelease(t *testing.T) {
	f := newFixture(t)
	a, b := newHandover(f, jvmReader)
	expect(t, "its own znode", a.claim("t", 0).outcome(), "NODE_EXISTS")
	persistent := a.claimCommand("t", 1)
	persistent.GetClaimOwner().Ephemeral = false
	f.must(persistent)
	expect(t, "a persistent znode", b.claim("t", 1).outcome(), "NODE_EXISTS")
}

func TestClaimWaitsForTheEndOfAReservation(t *testing.T) {
	f := newFixtureAt(t, state.Release02Level)
	a, b := newHandover(f, jvmReader)
	f.holdPuts = true
	a.expire()
	claim := b.claim("t", 0)
	expect(t, "while it is reserved", claim.outcome(), "held")
	f.settleHeld()
	expect(t, "afterward", claim.outcome(), "OK")
}

func TestClaimThatKeepsLosingRacesIsRefused(t *testing.T) {
	f := newFixture(t)
	a, b := newHandover(f, jvmReader)
	f.holdRequests = true
	claim := b.claim("t", 1)
	for range claimTries {
		a.own("t", 1)
		f.settleHeld()
		expect(t, "after a lost race", claim.outcome(), "held")
		f.holdRequests = true
		a.release("t", 1)
	}
	a.own("t", 1)
	f.settleHeld()
	expect(t, "after the last one", claim.outcome(), "NODE_EXISTS")
}

// A JVM consumer whose OffsetFetch times out retries forever.
func TestOffsetFetchWaitsForATransactionOnlyUntilItsOwnBound(t *testing.T) {
	f := newFixture(t)
	newHandover(f, jvmReader)
	f.stageOffsets(1)
	await := &pb.AwaitOffsets{Group: "g", Partitions: []*pb.OwnedPartition{{Topic: "t", Partition: 1}}}
	read := f.request(core.Request{Command: &pb.Command{Body: &pb.Command_AwaitOffsets{AwaitOffsets: await}}})
	f.pass(FetchBound - time.Millisecond)
	expect(t, "before the bound", read.outcome(), "held")
	f.pass(time.Millisecond)
	expect(t, "at the bound", read.outcome(), "OK")
}

// A node serves the read from its own metadata, which must include the previous owner's commit.
func TestReadWithoutBlockersNamesTheCurrentIndex(t *testing.T) {
	f := newFixture(t)
	_, b := newHandover(f, jvmReader)
	read := b.readOffsets(1)
	expect(t, "read", read.outcome(), "OK")
	expect(t, "index", read.reply.GetIndex(), uint64(f.index))
}
