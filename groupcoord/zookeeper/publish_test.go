package zookeeper

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestJoinIsNotBatchedIfThatWouldSkipRecords(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare   func(*fixture)
		published bool
	}{
		"no offset":             {func(*fixture) {}, true},
		"offset -1":             {func(f *fixture) { f.commit("", "t", 0, -1) }, true},
		"offset 0":              {func(f *fixture) { f.commit("", "t", 0, 0) }, false},
		"a consumer owns it":    {func(f *fixture) { f.connect("b").own("t", 0) }, false},
		"a Kafka member has it": {func(f *fixture) { f.kafkaMemberHolds(0) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createTopic("t", 1)
			tc.prepare(f)
			f.register("a", jvmReader)
			expect(t, "published at once", f.row() != nil, tc.published)
		})
	}
}

// A member that returns after an expiry fetches its former partitions until it gets a generation.
func TestReturningMemberInterruptsOnlyACompleteGeneration(t *testing.T) {
	for name, complete := range map[string]bool{"complete": true, "being claimed": false} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createReadTopic("t", 1)
			a, b := f.startPair(jvmReader)
			b.expire()
			f.pass(maxDelay)
			if complete {
				a.own("t", 0)
			}
			f.register("b", jvmReader)
			expect(t, "published at once", f.row().Shows("g_b") != nil, complete)
		})
	}
}

func TestMemberThatReturnsBeforeTheFirstGenerationIsBatched(t *testing.T) {
	f := newFixture(t)
	f.createReadTopic("t", 1)
	f.register("a", jvmReader)
	f.register("b", jvmReader).expire()
	f.register("b", jvmReader)
	expect(t, "generation", f.row().Generation(), 0)
	f.pass(maxDelay)
	expect(t, "members", len(f.row().Members), 2)
}

func TestUrgentChangeStaysUrgentWhenAMemberReturns(t *testing.T) {
	f := newFixture(t)
	f.createReadTopic("t", 1)
	f.startPair(jvmReader)
	f.others.busy = true
	f.addPartition("t")
	f.commit("", "t", 1, 0)
	f.register("c", jvmReader).expire()
	f.others.busy = false
	f.register("c", jvmReader)
	expect(t, "generation", f.row().Number, 2)
}

// Without generations no publication would ever clear the list.
func TestReconnectsAreNotTrackedWithoutGenerations(t *testing.T) {
	f := newFixture(t)
	f.disable(state.GateBarrier)
	a, _ := f.startPair(kafkaNodeReader)
	f.deleteZnode(a.path())
	expect(t, "remembered sessions", len(f.group().batch.reconnecting), 0)
}

func TestHistoryNamesAMembersHostIfItIsKnown(t *testing.T) {
	f := newViewFixture(t)
	f.register("a", jvmReader)
	expect(t, "with a host", f.history().Text, "g_a (jvm at 10.0.0.1) joined")
	b := f.connect("b")
	attach := &pb.AttachSession{Session: int64(b.session), Password: make([]byte, 16)}
	f.must(&pb.Command{Body: &pb.Command_AttachSession{AttachSession: attach}})
	b.registerIn("g", jvmReader)
	expect(t, "without one", f.history().Text, "g_b (jvm) joined")
}

func TestGenerationIsNotCountedWithTheCauseOfAKafkaRebalance(t *testing.T) {
	f := newFixture(t)
	a := f.register("a", jvmReader)
	f.together(func() {
		f.publish(&pb.PublishGeneration{
			Members: []string{a.id}, Topics: []string{"t"}, Rebalance: &pb.Rebalance{Cause: "join"}})
		f.putGroup(&pb.PutGroup{Rebalance: &pb.Rebalance{Generation: 1, Cause: "leave"}})
	})
	expect(t, "causes", strings.Join(f.causes, " "), "join")
}

// Kafka-protocol members change without an event for the group, so publication reads the group again.
func TestPublicationUsesTheLatestKafkaMembers(t *testing.T) {
	t.Run("their placeholders are gone", func(t *testing.T) {
		f := newFixture(t)
		f.createReadTopic("t", 1)
		f.startPair(jvmReader)
		f.others.placeholders = placeholders(1)
		f.rebalance()
		f.others.placeholders = nil
		f.pass(3 * time.Second)
		expect(t, "generation", f.row().Number, 1)
	})
	t.Run("their assignor now applies", func(t *testing.T) {
		f := newViewFixture(t)
		f.createReadTopic("t", 2)
		f.createReadTopic("u", 2)
		f.kafkaMemberHolds()
		f.register("a", twoTopics)
		f.others.readAllTopics = true
		f.pass(SettleAfter)
		expect(t, "has views", f.row().HasMemberViews(), true)
		expect(t, "shared generations", countProposals[*pb.Command_PublishGeneration](f), 0)
	})
}

// The generation was decided on the partitions that the Kafka-protocol members had revoked.
func TestGenerationIsRejectedIfKafkaMembersChangeMeanwhile(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	f.kafkaMemberHolds()
	f.holdPuts = true
	f.register("a", jvmReader)
	f.kafkaMemberHolds(0)
	f.others.busy = true
	f.settleHeld()
	expect(t, "generation", f.row().Generation(), 0)
}

func TestTopicListAloneNotifiesFiltersDespiteAnInvalidRegistration(t *testing.T) {
	f := newFixture(t)
	f.register("junk", unparsable)
	f.startPair(jvmFilter(".*"))
	memberList := f.row().IDs.Pzxid
	f.createTopic("t", 1)
	expect(t, "generation", f.row().Number, 2)
	expect(t, "version of the member list", f.row().IDs.Pzxid, memberList)
}

func TestPartitionsThatAreBeingClaimedDoNotHurryAJoin(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare   func(f *fixture, a *consumer)
		published bool
	}{
		"being claimed":         {func(*fixture, *consumer) {}, false},
		"never claimed":         {func(f *fixture, _ *consumer) { f.pass(CompleteWithin) }, true},
		"their member has left": {func(_ *fixture, a *consumer) { a.leave() }, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createTopic("t", 2)
			a, _ := f.startPair(jvmReader)
			tc.prepare(f, a)
			f.register("c", jvmReader)
			expect(t, "published at once", f.row().Number > 1, tc.published)
		})
	}
}

// nextGenerationAfter returns how long after a change the next generation is published.
func (f *fixture) nextGenerationAfter(change func()) time.Duration {
	f.t.Helper()
	number := f.row().Generation()
	start := f.now
	change()
	for f.row().Generation() == number {
		if f.now-start > JoinBound {
			f.t.Fatal("no generation is published")
		}
		f.pass(SilenceBeat)
	}
	return f.now - start
}

// A departed member's partitions are unread meanwhile, so the wait needs a reason.
func TestDepartureIsPublishedLateOnlyIfAnotherChangeMayFollow(t *testing.T) {
	silentFor := func(d time.Duration) func(id.SessionID) time.Duration {
		return func(id.SessionID) time.Duration { return d }
	}
	unregister := func(c *consumer) { c.f.deleteZnode(c.path()) }
	gateOff := func(c *consumer) {
		c.leave()
		c.f.disable(state.GateBarrier)
	}
	for name, tc := range map[string]struct {
		departure func(*consumer)
		silence   func(id.SessionID) time.Duration
		want      time.Duration
	}{
		"leave":                     {(*consumer).leave, nil, SettleAfter},
		"leave, another is silent":  {(*consumer).leave, silentFor(time.Minute), SettleAfter},
		"expiry, silence unknown":   {(*consumer).expire, nil, settleInBurst},
		"expiry, the others ping":   {(*consumer).expire, silentFor(0), SettleAfter},
		"expiry, another is silent": {(*consumer).expire, silentFor(time.Minute), maxDelay},
		"it may be reconnecting":    {unregister, nil, maxDelay},
		"generations are disabled":  {gateOff, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.cfg.Silence = tc.silence
			f.createReadTopic("t", 1)
			a, b := f.startPair(kafkaNodeReader)
			a.own("t", 0)
			f.pass(time.Minute)
			expect(t, "delay", f.nextGenerationAfter(func() { tc.departure(b) }), tc.want)
		})
	}
}

func TestJoinsAreBatchedUntilThatProvesUseless(t *testing.T) {
	// The steps are a join (j), two joins (J), a leave (l), both (b), and a short or long pause (p, P).
	for _, tc := range []struct {
		steps     string
		unclaimed bool // the generations stay incomplete
		want      string
	}{
		{"jjjj", false, "[300ms 800ms 0s 0s]"},
		{"jjj", true, "[300ms 1.5s 300ms]"},
		{"jpj", false, "[300ms 300ms]"},
		{"jpJ", false, "[300ms 300ms]"},
		{"jjpj", false, "[300ms 800ms 0s]"},
		{"jjPjj", false, "[300ms 800ms 300ms 800ms]"},
		{"jJjjj", false, "[300ms 1.5s 800ms 800ms 0s]"},
		{"jjljjj", false, "[300ms 800ms 300ms 800ms 800ms 0s]"},
		{"jjbj", false, "[300ms 800ms 800ms 800ms]"},
	} {
		f := newFixture(t)
		if tc.unclaimed {
			f.createReadTopic("t", 1)
		}
		var members []*consumer
		join := func() {
			c := f.connect(fmt.Sprint(len(members)))
			members = append(members, c)
			c.join(jvmReader)
		}
		leave := func() { members[0].leave() }
		changes := map[rune]func(){
			'j': join,
			'J': func() { join(); join() },
			'l': leave,
			'b': func() { leave(); join() },
		}
		var delays []time.Duration
		for _, step := range tc.steps {
			switch step {
			case 'p':
				f.pass(SettleAtMost)
			case 'P':
				f.pass(CompleteWithin)
			default:
				delays = append(delays, f.nextGenerationAfter(changes[step]))
			}
		}
		expect(t, tc.steps, fmt.Sprint(delays), tc.want)
	}
}

func TestNewCoordinatorPublishesTheChangesThatItHasMissed(t *testing.T) {
	for cause, change := range map[string]func(*consumer){
		"failover": (*consumer).leave,
		"topics":   func(c *consumer) { c.f.addPartition("t") },
	} {
		f := newFixture(t)
		f.createReadTopic("t", 1)
		a, b := f.startPair(jvmReader)
		a.own("t", 0)
		f.groups = nil
		change(b)
		f.nextGenerationAfter(f.failover)
		expect(t, "cause", f.history().Cause, cause)
	}
}

func TestNewCoordinatorFindsGroupsByTheirMembersOrTheirGeneration(t *testing.T) {
	f := newFixture(t)
	f.groups = nil
	a := f.register("a", jvmReader)
	f.nextGenerationAfter(f.failover)
	expect(t, "members of the first generation", len(f.row().Members), 1)
	f.groups = nil
	a.leave()
	f.nextGenerationAfter(f.failover)
	expect(t, "members of the second", len(f.row().Members), 0)
}

func TestPutWithAnUnknownOutcomeIsDecidedAgainAfterAPause(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	f.holdPuts = true
	f.register("a", jvmReader)
	f.holdPuts = false
	f.settle(f.held[0].Request, &pb.Result{Code: pb.Code_STALE_TERM})
	f.pass(core.RetryAfter - time.Millisecond)
	expect(t, "generation during the pause", f.row().Generation(), 0)
	f.pass(time.Millisecond)
	expect(t, "generation afterward", f.row().Generation(), 1)
}

func TestNewPartitionWithoutAnOffsetIsNotBatched(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*fixture)
		want   time.Duration
	}{
		"recreated topic": {func(f *fixture) {
			f.together(func() {
				f.deleteTopic("t")
				f.createTopic("t", 1)
			})
		}, 0},
		"join beside a hidden topic": {func(f *fixture) {
			f.createTopic("hidden", 1)
			f.register("c", jvmFilter(".*"))
		}, maxDelay},
	} {
		f := newFixture(t)
		f.cfg.Sees = allExcept("hidden")
		f.createReadTopic("t", 1)
		f.startPair(jvmReader)
		expect(t, name, f.nextGenerationAfter(func() { tc.change(f) }), tc.want)
	}
}

func TestOnlyKafkaNodeIsExpectedToRegisterAgain(t *testing.T) {
	f := newFixture(t)
	f.createReadTopic("t", 1)
	a, b := f.startPair(jvmReader)
	a.own("t", 0)
	expect(t, "delay", f.nextGenerationAfter(func() { f.deleteZnode(b.path()) }), SettleAfter)
}
