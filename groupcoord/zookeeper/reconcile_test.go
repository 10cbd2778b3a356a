package zookeeper

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// target makes the assignor give these partitions of topic t to the members, in the order of their IDs.
func (f *fixture) target(byMember ...[]int32) {
	f.others.targets = nil
	for _, numbers := range byMember {
		f.others.targets = append(f.others.targets, f.partitions(numbers...))
	}
}

// askedToRebalance lists the members that step asks to rebalance.
func (f *fixture) askedToRebalance(step func()) string {
	before := f.view().ZXID()
	step()
	var asked []string
	for _, m := range f.row().Members {
		if m.MemberView.Changed > before {
			asked = append(asked, m.ID)
		}
	}
	return strings.Join(asked, " ")
}

// newSteadyPair returns a group with views in which a owns t/0 and t/1, and b owns t/2.
func newSteadyPair(t *testing.T) (f *fixture, a, b *consumer) {
	f = newViewFixture(t)
	f.createTopic("t", 3)
	f.target([]int32{0, 1}, []int32{2})
	a, b = f.startPair(jvmReader)
	a.follow(predict.Range)
	b.follow(predict.Range)
	return f, a, b
}

func TestPartitionMovesOnlyAfterItsRelease(t *testing.T) {
	f, a, b := newSteadyPair(t)
	f.target([]int32{0}, []int32{2}, []int32{1})
	var c *consumer
	expect(t, "events of the join", f.askedToRebalance(func() { c = f.register("c", jvmReader) }), "g_a g_c")
	f.pass(time.Minute)
	expect(t, "holder", a.assigned(), "t/0")
	expect(t, "revoking", f.format(a.memberView().Revoking), "t/1")
	expect(t, "bystander", b.assigned(), "t/2")
	expect(t, "receiver before the release", c.assigned(), "")
	expect(t, "events of the release", f.askedToRebalance(func() { a.release("t", 1) }), "g_c")
	expect(t, "receiver after the release", c.assigned(), "t/1")
	expect(t, "generation", f.row().Number, 2)
}

// Both listeners must run at the same time, as on Kafka.
func TestRunningReceiverGetsItsEventWithTheHolder(t *testing.T) {
	f, _, _ := newSteadyPair(t)
	f.target([]int32{0}, []int32{1, 2})
	expect(t, "events", f.askedToRebalance(func() { f.kafkaMemberHolds() }), "g_a g_b")
	expect(t, "new targets start a generation", f.row().Number, 2)
	expect(t, "history", f.history().Text, "the group's Kafka-protocol members changed")
	expect(t, "moves", strings.Join(f.history().Moved(), "; "), "t-1 from g_a to g_b")
	expect(t, "events of another run of the assignor", f.askedToRebalance(func() { f.kafkaMemberHolds() }), "")
}

// A member may be about to claim what it has read, so such a partition cannot move at once.
func TestUnclaimedPartitionLeavesAViewAfterItsGrace(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare func(f *fixture, a *consumer)
		grace   time.Duration
	}{
		"about to claim": {func(*fixture, *consumer) {}, claimGrace},
		"stalled":        {func(f *fixture, _ *consumer) { f.pass(stalledAfter) }, shortClaimGrace},
		"has yet to release a revoked one": {func(f *fixture, a *consumer) {
			a.own("t", 1)
			f.target([]int32{0, 2})
			f.kafkaMemberHolds()
		}, shortClaimGrace},
		"has a claim from before its event": {func(f *fixture, a *consumer) {
			a.own("t", 0)
			f.others.targets = nil
			f.addPartition("t")
		}, shortClaimGrace},
	} {
		t.Run(name, func(t *testing.T) {
			f := newViewFixture(t)
			f.createTopic("t", 3)
			a := f.register("a", jvmReader)
			tc.prepare(f, a)
			f.target([]int32{0}, []int32{2})
			b := f.register("b", jvmReader)
			f.pass(tc.grace - time.Millisecond)
			expect(t, "receiver during the grace", b.assigned(), "")
			expect(t, "holder during the grace", strings.Contains(a.assigned(), "t/2"), true)
			f.pass(time.Millisecond)
			expect(t, "receiver afterward", b.assigned(), "t/2")
			expect(t, "holder afterward", a.assigned(), "t/0")
		})
	}
}

func TestClaimRestartsTheGrace(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 3)
	a := f.register("a", jvmReader)
	f.target([]int32{0, 1}, []int32{2})
	b := f.register("b", jvmReader)
	f.pass(time.Second)
	a.own("t", 0)
	f.pass(claimGrace - time.Millisecond)
	expect(t, "during the grace", b.assigned(), "")
	f.pass(time.Millisecond)
	expect(t, "afterward", b.assigned(), "t/2")
}

func TestMemberWithANewSubscriptionGetsNoGrace(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 1)
	f.createTopic("u", 2)
	a := f.register("a", jvmReader)
	f.together(func() {
		a.leave()
		a = f.register("a", jvmReaderOf(`"u":1`))
	})
	expect(t, "assigned", a.assigned(), "u/0 u/1")
}

func TestMemberThatMayHaveGivenUpGetsTheEventsThatKafkaWouldSend(t *testing.T) {
	unfinished := func(f *fixture, b *consumer) {
		report := &pb.ReportRebalance{Group: "g", Member: b.id, Progress: uint32(state.RebalanceUnfinished)}
		f.must(&pb.Command{Body: &pb.Command_ReportRebalance{ReportRebalance: report}})
	}
	stalled := func(f *fixture, b *consumer) {
		b.release("t", 2)
		f.rebalance()
		f.pass(stalledAfter)
	}
	join := func(f *fixture) {
		f.target([]int32{0, 1}, []int32{2}, nil)
		f.register("c", jvmReader)
	}
	growth := func(f *fixture) {
		f.target([]int32{0, 1, 3}, []int32{2})
		f.addPartition("t")
	}
	leave := func(f *fixture) {
		f.target([]int32{2})
		f.deleteZnode("/consumers/g/ids/g_a")
	}
	replacement := func(f *fixture) {
		f.target([]int32{2}, nil)
		f.together(func() {
			f.deleteZnode("/consumers/g/ids/g_a")
			f.register("c", jvmReader)
		})
	}
	newAssignor := func(f *fixture) { f.configure(state.LegacyAssignor, "range") }
	for name, tc := range map[string]struct {
		condition func(f *fixture, b *consumer)
		change    func(*fixture)
		want      string
	}{
		"healthy, join":            {func(*fixture, *consumer) {}, join, "g_c"},
		"unfinished, join":         {unfinished, join, "g_b g_c"},
		"stalled, join":            {stalled, join, "g_b g_c"},
		"unfinished, growth":       {unfinished, growth, "g_a g_b"},
		"unfinished, leave":        {unfinished, leave, "g_b"},
		"unfinished, replacement":  {unfinished, replacement, "g_b g_c"},
		"unfinished, other change": {unfinished, newAssignor, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f, _, b := newSteadyPair(t)
			tc.condition(f, b)
			expect(t, "events", f.askedToRebalance(func() { tc.change(f) }), tc.want)
		})
	}
}

func TestStallIsStoredAndEndsWithTheClaims(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 1)
	a := f.register("a", jvmReader)
	f.pass(CompleteWithin - time.Millisecond)
	expect(t, "complete before the limit", f.row().Complete, false)
	f.pass(time.Millisecond)
	expect(t, "history", f.history().WaitedFor, "g_a, which has not reached its assignment")
	f.pass(stalledAfter - CompleteWithin - time.Millisecond)
	expect(t, "stalled before the limit", a.memberView().Stalled, false)
	f.pass(time.Millisecond)
	expect(t, "stalled", a.memberView().Stalled, true)
	a.follow(predict.Range)
	expect(t, "stalled after its claims", a.memberView().Stalled, false)
}

func TestGenerationWithViewsCompletesWhenEveryTargetIsClaimed(t *testing.T) {
	f, a, b := newSteadyPair(t)
	expect(t, "history", f.history().WaitedFor, "g_b")
	f.target([]int32{0, 1}, []int32{2, 3})
	f.together(func() {
		f.addPartition("t")
		f.kafkaMemberHolds(3)
	})
	f.pass(time.Second)
	expect(t, "complete while a target is held", f.row().Complete, false)
	f.kafkaMemberHolds()
	b.own("t", 3)
	expect(t, "complete with a claim from before the event", f.row().Complete, false)
	b.follow(predict.Range)
	expect(t, "complete", f.row().Complete, true)
	expect(t, "bystander", a.assigned(), "t/0 t/1")
}

func TestFirstViewsKeepTheOwnersAndInterruptNobody(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 3)
	a, b := f.startPair(jvmReader)
	a.own("t", 2)
	b.own("t", 0, 1)
	switchOver := func() { f.configure(state.LegacyAssignment, state.AssignByCoordinator) }
	expect(t, "events", f.askedToRebalance(switchOver), "")
	expect(t, "a", a.assigned(), "t/2")
	expect(t, "b", b.assigned(), "t/0 t/1")
}

func TestTopicChangesCauseOnlyTheEventsOfKafka(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 1)
	a := f.register("a", jvmReaderOf(`"t":1,"u":1`))
	a.follow(predict.Range)
	memberListEvent := func() id.ZXID { return a.memberView().Notified }

	before := memberListEvent()
	expect(t, "creation", f.askedToRebalance(func() { f.createTopic("u", 2) }), "g_a")
	expect(t, "the topic's watch is the only event", memberListEvent(), before)
	a.follow(predict.Range)

	f.addPartition("u")
	expect(t, "growth fires the watch on the member list", memberListEvent() > before, true)
	a.follow(predict.Range)

	expect(t, "deletion", f.askedToRebalance(func() { f.deleteTopic("u") }), "")
	expect(t, "assigned", a.assigned(), "t/0")
	expect(t, "complete", f.row().Complete, true)
}

func TestOnlyAReceiverThatCannotStartLeavesItsShareWithTheHolder(t *testing.T) {
	t.Run("it owns a partition", func(t *testing.T) {
		f, a, _ := newSteadyPair(t)
		f.target([]int32{0}, []int32{1, 2, 3})
		f.together(func() {
			f.addPartition("t")
			f.kafkaMemberHolds(3)
		})
		expect(t, "holder", a.assigned(), "t/0")
	})
	t.Run("it awaits no Kafka member", func(t *testing.T) {
		f, a, _ := newSteadyPair(t)
		f.kafkaMemberHolds()
		f.target([]int32{0}, []int32{2}, []int32{1})
		f.register("c", jvmReader)
		expect(t, "holder", a.assigned(), "t/0")
	})
}

func TestFirstViewWaitsOnlyForAClassicGroupsTakeover(t *testing.T) {
	for name, classic := range map[string]bool{"classic": true, "KIP-848": false} {
		f := newViewFixture(t)
		f.createTopic("t", 1)
		f.kafkaMemberHolds()
		if classic {
			f.classicMemberJoins()
		}
		f.others.busy = true
		f.register("a", jvmReader)
		expect(t, name, f.row().HasMemberViews(), !classic)
		f.others.busy = false
		f.pass(maxDelay)
		expect(t, name+" afterward", f.row().HasMemberViews(), true)
	}
}

// Each put is decided on the outcome of the previous one.
func TestGroupHasOnePutInFlight(t *testing.T) {
	for _, assignment := range []string{state.AssignByClient, state.AssignByCoordinator} {
		f := newFixture(t)
		f.configure(state.LegacyAssignment, assignment)
		f.createTopic("t", 1)
		a := f.register("a", jvmReader)
		f.commit(committer, "t", 0, 5)
		f.holdPuts = true
		a.own("t", 0)
		f.addPartition("t")
		f.register("b", kafkaNodeReader).leave()
		f.register("c", jvmReader)
		f.pass(time.Minute)
		expect(t, assignment, len(f.held), 1)
		f.settleHeld()
		f.pass(time.Second)
		expect(t, "start offset", f.offset("t", 1), "0")
		expect(t, "members", len(f.row().Members), 2)
	}
}

func TestTargetsAreRecomputedWhenDemandChanges(t *testing.T) {
	for name, tc := range map[string]struct {
		change     func(f *fixture)
		recomputed bool
	}{
		"nothing":        {(*fixture).rebalance, false},
		"failover":       {(*fixture).failover, false},
		"other assignor": {func(f *fixture) { f.configure(state.LegacyAssignor, "range") }, true},
		"Kafka member":   {func(f *fixture) { f.kafkaMemberHolds() }, true},
		"b may now read": {func(f *fixture) {
			f.cfg.Reads = nil
			f.run(f.groups.Reconsider)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newViewFixture(t)
			f.createTopic("t", 2)
			f.cfg.Reads = allExcept("t")
			a := f.connect("a")
			a.principal = "" // no ACLs apply
			a.registerIn("g", jvmReader)
			b := f.register("b", jvmReader)
			f.target([]int32{0}, []int32{1})
			tc.change(f)
			expect(t, "recomputed", len(b.memberView().Target) > 0, tc.recomputed)
		})
	}
}

func TestGraceCoversOnlyUnclaimedPartitions(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 3)
	a := f.register("a", jvmReader)
	a.own("t", 1)
	f.target([]int32{0}, []int32{1, 2})
	f.register("b", jvmReader)
	expect(t, "assigned", a.assigned(), "t/0 t/2")
	expect(t, "revoking", f.format(a.memberView().Revoking), "t/1")
}

func TestGraceStartsWhenAPartitionLeavesTheTarget(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 2)
	f.register("a", jvmReader)
	f.pass(time.Second)
	f.target([]int32{0}, []int32{1})
	b := f.register("b", jvmReader)
	f.pass(claimGrace - time.Millisecond)
	expect(t, "during the grace", b.assigned(), "")
	f.pass(time.Millisecond)
	expect(t, "afterward", b.assigned(), "t/1")
}

func TestNewTargetCausesAnEventOnlyIfAnotherConsumerHoldsIt(t *testing.T) {
	t.Run("a Kafka member holds it", func(t *testing.T) {
		f, _, _ := newSteadyPair(t)
		f.target([]int32{0, 1}, []int32{2, 3})
		asked := f.askedToRebalance(func() {
			f.together(func() {
				f.addPartition("t")
				f.kafkaMemberHolds(3)
			})
		})
		expect(t, "events", asked, "")
	})
	t.Run("it is still in the view", func(t *testing.T) {
		f := newViewFixture(t)
		f.createTopic("t", 2)
		f.register("a", jvmReader)
		f.target([]int32{0}, []int32{1})
		f.register("b", jvmReader)
		f.target([]int32{0, 1}, nil)
		expect(t, "events", f.askedToRebalance(func() { f.kafkaMemberHolds() }), "")
	})
}

func TestBusyClassicMemberDelaysNoRevisionOfTheViews(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 2)
	a := f.register("a", jvmReader)
	a.own("t", 0)
	f.others.busy = true
	f.classicMemberJoins()
	expect(t, "assigned", a.assigned(), "t/0")
}

// The next coordinator decides by the stored digest whether it must recompute the targets.
func TestChangeOfKafkaMembersIsStoredEvenIfNothingMoves(t *testing.T) {
	f, _, _ := newSteadyPair(t)
	before := f.row().KafkaSide()
	f.kafkaMemberHolds()
	expect(t, "generation", f.row().Number, 1)
	expect(t, "digest has changed", f.row().KafkaSide() != before, true)
}

func TestTargetsAreRecomputedWhenKafkaMembersChangeTheirTopics(t *testing.T) {
	f, _, b := newSteadyPair(t)
	f.kafkaMemberHolds()
	f.target([]int32{0}, []int32{1, 2})
	f.groups.ReadersDigest = func(string) string { return "other topics" }
	f.run(func() { f.groups.Recount("g") }) // gives the group an evaluation
	expect(t, "target", f.format(b.memberView().Target), "t/1 t/2")
}

func TestMemberIsStalledOnlyWhileItOwesAClaimOrARelease(t *testing.T) {
	f, a, b := newSteadyPair(t)
	f.target([]int32{0, 1}, nil, []int32{2})
	f.register("c", jvmReader)
	f.pass(stalledAfter)
	expect(t, "a member that keeps a revoked partition", b.memberView().Stalled, true)
	expect(t, "a member that has followed its view", a.memberView().Stalled, false)
}
