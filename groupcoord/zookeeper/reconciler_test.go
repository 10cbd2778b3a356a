package zookeeper

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestViewsEndForAMemberThatDoesNotClaimLikeTheJVMConsumer(t *testing.T) {
	// The member's view has t/0, which it has yet to claim, and lacks t/1. Each letter is one step.
	for name, tc := range map[string]struct {
		steps  string
		blamed bool
	}{
		"plain claim":                   {"c", false},
		"refused within its view":       {"ccc", false},
		"name with a leader":            {"n", true},
		"persistent znode":              {"p", true},
		"another member's data":         {"d", true},
		"stray with other data":         {"D", true},
		"one stray claim":               {"s", false},
		"the same stray claim twice":    {"ss", true},
		"repeated by its node":          {"sr", false},
		"repeated after a reconnect":    {"sCs", false},
		"twice on the new connection":   {"sCss", true},
		"once in each of two sessions":  {"sSs", false},
		"twice in the second session":   {"sSss", true},
		"twice, with another's between": {"sts", true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newViewFixture(t)
			f.createTopic("t", 1)
			a := f.register("a", jvmReader)
			for _, step := range tc.steps {
				r := core.Request{Command: a.claimCommand("t", 0), Repeat: step == 'r'}
				if partition, stray := map[rune]int32{'s': 1, 'r': 1, 'D': 1, 't': 2}[step]; stray {
					r.Command = a.claimCommand("t", partition)
				}
				switch claim := r.Command.GetClaimOwner(); step {
				case 'C':
					a.reconnect()
					continue
				case 'S':
					f.together(func() {
						a.expire()
						a = f.register("a", jvmReader)
					})
					continue
				case 'n':
					claim.Name = "1-0"
				case 'p':
					claim.Ephemeral = false
				case 'd', 'D':
					claim.Data = []byte("g_b-0")
				}
				f.request(r)
			}
			expect(t, "blamed", f.row().Nonconforming == a.id, tc.blamed)
		})
	}
}

// The owner znode of a deleted topic gives its member no right to a partition that somebody else holds.
func TestRecreatedPartitionReturnsToItsOwnerOnlyIfItIsFree(t *testing.T) {
	for name, tc := range map[string]struct {
		classic bool
		want    string
	}{
		"free":                         {false, "t/0"},
		"a classic member may hold it": {true, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.configure(state.LegacyAssignment, state.AssignByCoordinator)
			f.createTopic("t", 1)
			a := f.register("a", jvmReader)
			a.follow(predict.Range)
			f.deleteTopic("t")
			if tc.classic {
				f.classicMemberJoins()
			}
			f.createTopic("t", 1)
			expect(t, "target", f.format(a.memberView().Target), "t/0")
			expect(t, "assigned", a.assigned(), tc.want)
		})
	}
}

func TestRecreatedPartitionWaitsForAnotherMembersOwnerZnode(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 1)
	a, b := f.startPair(jvmReader)
	a.follow(predict.Range)
	f.deleteTopic("t")
	f.together(func() {
		f.createTopic("t", 1)
		f.others.targets = []state.PartitionSet{nil, f.partitions(0)}
	})
	expect(t, "target", f.format(b.memberView().Target), "t/0")
	expect(t, "before the release", b.assigned(), "")
	a.release("t", 0)
	expect(t, "after the release", b.assigned(), "t/0")
}

func TestPartitionEntersAViewOnlyIfNobodyHoldsIt(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 3)
	f.kafkaMemberHolds(0)
	f.connect("former").own("t", 1)
	f.groups = nil
	a := f.register("a", jvmReader)
	f.publishMemberViews(&pb.PublishViews{}, &pb.MemberView{Id: a.id})
	f.failover()
	expect(t, "target", f.format(a.memberView().Target), "t/0 t/1 t/2")
	expect(t, "assigned", a.assigned(), "t/2")

	free := state.TopicIDPartition{Topic: f.topic("t").ID, Partition: 2}
	f.deleteTopic("t")
	expect(t, "a deleted partition is available", f.group().reconciler.unowned(free), false)
}

// publishMemberViews applies a first generation with views as if an earlier coordinator had proposed it.
func (f *fixture) publishMemberViews(c *pb.PublishViews, views ...*pb.MemberView) {
	c.Group = "g"
	c.Views = views
	c.Next = &pb.PublishGeneration{Topics: []string{"t"}, Strategy: c.Next.GetStrategy()}
	for _, view := range views {
		c.Next.Members = append(c.Next.Members, view.Id)
	}
	f.must(&pb.Command{Body: &pb.Command_PublishViews{PublishViews: c}})
}

func TestUnclaimedPartitionLeavesTheViewWhenAClassicMemberMayHoldIt(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 2)
	a := f.register("a", jvmReader)
	a.own("t", 0)
	f.classicMemberJoins()
	expect(t, "assigned", a.assigned(), "t/0")
	expect(t, "stored Kafka side", f.row().KafkaSide(), state.KafkaSide{Digest: "classic generation 1"})
}

// The receiver b has no partition and waits for a Kafka-protocol member, so a reads t/1 meanwhile.
func TestHolderKeepsReadingForAWaitingReceiverUnlessAlreadyRevoked(t *testing.T) {
	for name, revokedFirst := range map[string]bool{"still assigned": false, "already revoked": true} {
		t.Run(name, func(t *testing.T) {
			f := newViewFixture(t)
			f.createTopic("t", 3)
			f.kafkaMemberHolds(2)
			f.others.targets = []state.PartitionSet{f.partitions(0, 1)}
			a := f.register("a", jvmReader)
			a.follow(predict.Range)
			waiting := []state.PartitionSet{f.partitions(0), f.partitions(1, 2)}
			f.others.targets = waiting
			want := "t/0 t/1"
			if revokedFirst {
				f.others.targets = []state.PartitionSet{f.partitions(0), f.partitions(1)}
				want = "t/0"
			}
			b := f.register("b", jvmReader)
			f.others.targets = waiting
			f.rebalance()
			expect(t, "receiver's target", f.format(b.memberView().Target), "t/1 t/2")
			expect(t, "holder's view", a.assigned(), want)
		})
	}
}

func TestReleaseByAFormerMemberIsNoticedWhileAViewChangeIsInFlight(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 1)
	a, b := f.startPair(jvmReader)
	a.follow(predict.Range)
	f.holdPuts = true
	f.deleteZnode(a.path())
	a.release("t", 0)
	f.settleHeld()
	expect(t, "assigned", b.assigned(), "t/0")
}

func TestUnevenTargetsStayUnlessTheGroupRegainsItsOwnAssignor(t *testing.T) {
	for name, tc := range map[string]struct {
		kafkaSide string
		stored    predict.Assignors
		evened    bool
	}{
		"own assignor throughout":     {"digest follows=false", onlyRange, false},
		"the Kafka members had it":    {"digest follows=true", onlyRange, true},
		"its own assignor is unknown": {"digest follows=true", predict.AnyAssignor, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newViewFixture(t)
			f.createTopic("t", 2)
			f.groups = nil
			a := f.register("a", jvmReader)
			b := f.register("b", jvmReader)
			all := f.partitionsMessage(0, 1)
			stored := &pb.PublishViews{
				KafkaSide: []byte(tc.kafkaSide), Next: &pb.PublishGeneration{Strategy: int32(tc.stored)}}
			f.publishMemberViews(stored, &pb.MemberView{Id: a.id, Assigned: all, Target: all}, &pb.MemberView{Id: b.id})
			f.failover()
			expect(t, "evened out", len(b.memberView().Target) > 0, tc.evened)
		})
	}
}

func TestHistoryNamesMovedPartitionsUnlessACLsMayHideThem(t *testing.T) {
	for _, tc := range []struct {
		sees         core.Sight
		registration string
		want         string
	}{
		{nil, jvmFilter("t.*"), "t-0 to g_a"},
		{allExcept(), jvmReader, "t-0 to g_a"},
		{allExcept(), jvmFilter("t.*"), "1 of the partitions to g_a"},
	} {
		f := newViewFixture(t)
		f.cfg.Sees = tc.sees
		f.createTopic("t", 1)
		f.register("a", tc.registration)
		expect(t, tc.registration, strings.Join(f.history().Moved(), "; "), tc.want)
	}
}

func TestOldOwnerZnodeCountsOnlyInTheGenerationThatRevealsTheTopic(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 1)
	a, _ := f.startPair(jvmReader)
	a.follow(predict.Range)
	f.deleteTopic("t")
	f.together(func() {
		f.createTopic("t", 1)
		f.target(nil, []int32{0})
	})
	f.target([]int32{0}, nil)
	f.kafkaMemberHolds()
	expect(t, "target", f.format(a.memberView().Target), "t/0")
	expect(t, "assigned", a.assigned(), "")
}

func TestStrayClaimsAreCountedForEachView(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 1)
	a := f.register("a", jvmReader)
	a.claim("t", 5)
	f.addPartition("t")
	a.claim("t", 5)
	expect(t, "blamed for one in each view", f.row().Nonconforming, "")
	a.claim("t", 5)
	expect(t, "blamed for two in the second", f.row().Nonconforming, a.id)
}
