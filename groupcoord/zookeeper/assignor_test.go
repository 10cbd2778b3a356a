package zookeeper

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// twoTopics is a subscription for which the assignor matters, if t and u have equal sizes.
var twoTopics = jvmReaderOf(`"t":2,"u":2`)

func TestConsumersFollowTheAssignorOfEarlierKafkaMembers(t *testing.T) {
	nothing := func(*fixture) {}
	for name, tc := range map[string]struct {
		before, after func(*fixture) // the first consumer's join
		follows       bool
	}{
		"a newcomer":           {nothing, nothing, true},
		"after a failover":     {nothing, (*fixture).failover, true},
		"configured before":    {func(f *fixture) { f.configure(state.LegacyAssignor, "range") }, nothing, false},
		"configured afterward": {nothing, func(f *fixture) { f.configure(state.LegacyAssignor, "roundrobin") }, false},
		"other topics":         {func(f *fixture) { f.others.readAllTopics = false }, nothing, false},
		"outnumbered":          {nothing, func(f *fixture) { f.register("b", jvmReader) }, false},
		"they have left":       {nothing, func(f *fixture) { f.putGroup(&pb.PutGroup{Consumer: true}) }, false},
		"they came second": {
			before: func(f *fixture) { f.putGroup(&pb.PutGroup{Consumer: true}) },
			after:  func(f *fixture) { f.kafkaMemberHolds(); f.rebalance() },
		},
		"earlier consumers chose": {
			before: func(f *fixture) { f.publish(&pb.PublishGeneration{Strategy: int32(onlyRange)}) },
			after:  nothing,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newViewFixture(t)
			f.createTopic("t", 4)
			f.kafkaMemberHolds()
			f.others.readAllTopics = true
			tc.before(f)
			f.register("a", jvmReader)
			tc.after(f)
			expect(t, "follows", f.groups.FollowsKafka("g"), tc.follows)
		})
	}
}

func TestConfiguredAssignorIsStoredEvenIfNothingMoves(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 2)
	f.register("a", jvmReader)
	f.configure(state.LegacyAssignor, "range")
	expect(t, "stored assignor", predict.AssignorsOf(f.row()), onlyRange)
	expect(t, "history", f.history().Text, "the members, their assignor or their ACLs changed")
}

// Range takes over once most members show it, and round-robin only once all do.
func TestClaimsInViewsChangeTheAssignorAtTheNextJoin(t *testing.T) {
	const byRange, roundRobin, noClaims = predict.Range, predict.RoundRobin10, predict.Assignor(-1)
	for name, tc := range map[string]struct {
		was     string
		members []predict.Assignor
		want    predict.Assignors
	}{
		"all round-robin":        {"range", []predict.Assignor{roundRobin, roundRobin}, onlyRoundRobin},
		"most round-robin":       {"range", []predict.Assignor{roundRobin, roundRobin, byRange}, onlyRange},
		"round-robin or unknown": {"range", []predict.Assignor{roundRobin, noClaims}, onlyRange},
		"all unknown":            {"range", []predict.Assignor{noClaims, noClaims}, onlyRange},
		"most range":             {"roundrobin", []predict.Assignor{byRange, byRange, roundRobin}, onlyRange},
		"half range":             {"roundrobin", []predict.Assignor{byRange, roundRobin}, onlyRoundRobin},
		"range or unknown":       {"roundrobin", []predict.Assignor{byRange, noClaims}, onlyRoundRobin},
	} {
		t.Run(name, func(t *testing.T) {
			f := newViewFixture(t)
			f.configure(state.LegacyAssignor, tc.was)
			f.createTopic("t", 3*len(tc.members))
			f.createTopic("u", 3*len(tc.members))
			var members []*consumer
			f.together(func() {
				for i := range tc.members {
					members = append(members, f.register(string(rune('a'+i)), twoTopics))
				}
			})
			f.configure(state.LegacyAssignor, "auto")
			for i, assignor := range tc.members {
				if assignor != noClaims {
					members[i].follow(assignor)
				}
			}
			f.pass(time.Second)
			expect(t, "generation before the join", f.row().Number, 1)
			f.register("z", twoTopics)
			expect(t, "assignor", predict.AssignorsOf(f.row()), tc.want)
		})
	}
}

func TestDeletedTopicIsNoEvidenceOfTheAssignor(t *testing.T) {
	f := newViewFixture(t)
	f.configure(state.LegacyAssignor, "range")
	for _, topic := range []string{"t", "u", "v"} {
		f.createTopic(topic, 3)
	}
	threeTopics := jvmReaderOf(`"t":2,"u":2,"v":2`)
	f.register("a", threeTopics).follow(predict.Range)
	f.configure(state.LegacyAssignor, "auto")
	f.together(func() {
		f.deleteTopic("v")
		f.register("b", threeTopics)
	})
	expect(t, "assignor", predict.AssignorsOf(f.row()), onlyRange)
}

func TestAssignorOutlivesItsConsumersOnlyWhileKafkaMembersStay(t *testing.T) {
	for name, tc := range map[string]struct {
		kafkaMember, kafkaMemberLeaves, unrelated bool
		want                                      predict.Assignors
	}{
		"no member":              {want: predict.AnyAssignor},
		"one stays":              {kafkaMember: true, want: onlyRange},
		"an unrelated one stays": {kafkaMember: true, unrelated: true, want: predict.AnyAssignor},
		"the last one too":       {kafkaMember: true, kafkaMemberLeaves: true, want: predict.AnyAssignor},
	} {
		t.Run(name, func(t *testing.T) {
			f := newViewFixture(t)
			f.createTopic("t", 1)
			f.configure(state.LegacyAssignor, "range")
			a := f.register("a", jvmReader)
			f.configure(state.LegacyAssignor, "auto")
			f.others.readAllTopics = !tc.unrelated
			if tc.kafkaMember {
				f.kafkaMemberHolds()
			}
			a.leave()
			f.pass(time.Minute)
			if tc.kafkaMemberLeaves {
				f.putGroup(&pb.PutGroup{Consumer: true})
			}
			expect(t, "stored assignor", predict.AssignorsOf(f.row()), tc.want)
		})
	}
}

func TestOpenChoiceIsSettledByClaimsInViews(t *testing.T) {
	for assignor, want := range map[predict.Assignor]predict.Assignors{
		predict.Range:        onlyRange,
		predict.RoundRobin10: onlyRoundRobin,
	} {
		f := newViewFixture(t)
		f.createTopic("t", 6)
		f.createTopic("u", 5)
		a, _ := f.startPair(twoTopics)
		a.follow(assignor)
		f.addPartition("u") // the choice begins to matter
		expect(t, assignor.String(), predict.AssignorsOf(f.row()), want)
		expect(t, "has views", f.row().HasMemberViews(), true)
	}
}

func TestGroupReturnsToTheSharedViewOnlyIfRangeIsUneven(t *testing.T) {
	for partitions, keepsViews := range map[int]bool{2: true, 3: false} {
		f := newViewFixture(t)
		f.createTopic("t", partitions)
		f.createTopic("u", partitions-1)
		f.startPair(twoTopics)
		f.addPartition("u")
		expect(t, "has views", f.row().HasMemberViews(), keepsViews)
	}
}

func TestMajorityOfConsumersTakesOverOnlyWithAChange(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 4)
	f.others.readAllTopics = true
	member := &pb.ConsumerMember{Epoch: 1, Topics: []string{"t"}}
	both := []*pb.GroupMember{{Id: "K", Consumer: member}, {Id: "L", Consumer: member}}
	f.putGroup(&pb.PutGroup{Consumer: true, Members: both})
	f.startPair(jvmReader)
	f.kafkaMemberHolds()
	f.failover()
	expect(t, "follows after a failover", f.groups.FollowsKafka("g"), true)
	f.register("c", jvmReader)
	expect(t, "follows after a join", f.groups.FollowsKafka("g"), false)
}

// newUndecidedGroup returns a group that shares a view until the claims of a show its assignor.
func newUndecidedGroup(t *testing.T) (f *fixture, a *consumer) {
	f = newViewFixture(t)
	f.others.assignors = predict.AnyAssignor
	f.createTopic("t", 2)
	f.createTopic("u", 2)
	a, _ = f.startPair(twoTopics)
	return f, a
}

func TestSharedViewShowsTheAssignorOnlyByFinalClaims(t *testing.T) {
	f, a := newUndecidedGroup(t)
	f.others.assignors = onlyRange
	a.own("t", 0, 1)
	f.rebalance()
	f.others.assignors = onlyRoundRobin
	a.own("u", 0, 1)
	expect(t, "has views", f.row().HasMemberViews(), true)
	expect(t, "assignor", predict.AssignorsOf(f.row()), onlyRoundRobin)
}

func TestLateClaimsShowTheAssignorOnceTheyAreCompleteAndHavePaused(t *testing.T) {
	f, a := newUndecidedGroup(t)
	f.pass(CompleteWithin)
	f.others.assignors = onlyRoundRobin
	a.own("t", 0, 1)
	f.pass(2 * claimsQuiet)
	expect(t, "has views with unclaimed partitions", f.row().HasMemberViews(), false)
	a.own("u", 0, 1)
	f.pass(claimsQuiet - time.Millisecond)
	expect(t, "has views before the pause", f.row().HasMemberViews(), false)
	f.pass(time.Millisecond)
	expect(t, "has views after it", f.row().HasMemberViews(), true)
}

func TestClaimsFromBeforeAViewAreNoEvidenceOfTheAssignor(t *testing.T) {
	f := newViewFixture(t)
	f.configure(state.LegacyAssignor, "range")
	f.createTopic("t", 3)
	f.createTopic("u", 3)
	a := f.register("a", twoTopics)
	a.follow(predict.Range)
	view := *a.memberView()
	fitting := func() predict.Assignors { return f.group().mode.assignorsThatFit(a.id, &view) }
	expect(t, "claims after its event", fitting(), onlyRange)
	view.Changed = f.view().ZXID()
	expect(t, "claims before its event", fitting(), predict.AnyAssignor)
	view.Changed = 0
	expect(t, "claims from the shared view", fitting(), predict.AnyAssignor)
}

func TestSuccessorsOfAllMembersInheritNoAssignor(t *testing.T) {
	t.Run("from their views", func(t *testing.T) {
		f := newViewFixture(t)
		f.createTopic("t", 1)
		f.configure(state.LegacyAssignor, "range")
		a := f.register("a", jvmReader)
		f.configure(state.LegacyAssignor, "auto")
		f.together(func() {
			a.leave()
			f.register("b", jvmReader)
		})
		expect(t, "assignor", predict.AssignorsOf(f.row()), predict.AnyAssignor)
	})
	t.Run("from their claims", func(t *testing.T) {
		f, a := newUndecidedGroup(t)
		f.pass(CompleteWithin)
		f.others.assignors = onlyRoundRobin
		f.together(func() {
			a.leave()
			f.deleteZnode("/consumers/g/ids/g_b")
			f.register("c", twoTopics)
		})
		expect(t, "has views", f.row().HasMemberViews(), false)
	})
}

func TestBorrowedAssignorIsNotKeptForTheNextConsumers(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 1)
	f.kafkaMemberHolds()
	f.others.readAllTopics = true
	f.groups = nil
	a := f.register("a", jvmReader)
	stored := &pb.PublishViews{
		KafkaSide: []byte("digest follows=true"), Next: &pb.PublishGeneration{Strategy: int32(onlyRange)}}
	f.publishMemberViews(stored, &pb.MemberView{Id: a.id})
	f.failover()
	a.leave()
	f.pass(time.Minute)
	expect(t, "stored assignor", predict.AssignorsOf(f.row()), predict.AnyAssignor)
}

func TestRangeIsNotOverturnedWithoutAVote(t *testing.T) {
	f := newViewFixture(t)
	f.configure(state.LegacyAssignor, "range")
	f.register("a", twoTopics)
	f.configure(state.LegacyAssignor, "auto")
	f.together(func() {
		f.createTopic("t", 2)
		f.createTopic("u", 2)
		f.register("b", twoTopics)
	})
	expect(t, "assignor", predict.AssignorsOf(f.row()), onlyRange)
}
