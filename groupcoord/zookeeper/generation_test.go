package zookeeper

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestGenerationCompletesEarlyOnlyIfClaimsMayNeverCome(t *testing.T) {
	for name, tc := range map[string]struct {
		event    func(f *fixture, published *consumer)
		complete bool
	}{
		"nothing happens":           {func(*fixture, *consumer) {}, false},
		"a published member leaves": {func(_ *fixture, published *consumer) { published.leave() }, true},
		"a newcomer leaves":         {func(f *fixture, _ *consumer) { f.register("c", jvmReader).leave() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createReadTopic("t", 2)
			a, _ := f.startPair(jvmReader)
			tc.event(f, a)
			f.pass(claimsQuiet)
			expect(t, "completed", countProposals[*pb.Command_CompleteGeneration](f) > 0, tc.complete)
		})
	}
}

// Apply copies the registrations that it finds, and one may have been overwritten since the proposal.
func TestInvalidPublishedRegistrationIsNoUnsupportedFilter(t *testing.T) {
	f := newFixture(t)
	f.cfg.Sees = allExcept()
	f.createReadTopic("t", 1)
	a := f.register("a", jvmReader)
	junk := f.register("junk", unparsable)
	f.publish(&pb.PublishGeneration{Members: []string{a.id, junk.id}, Topics: []string{"t"}})
	f.pass(2 * claimsQuiet)
	expect(t, "generation", f.row().Number, 1)
	expect(t, "complete", f.row().Complete, false)
}

func TestClaimsMayBeOutdatedWhileAMemberIsStillRebalancing(t *testing.T) {
	unclaimed := predict.Set{}
	unclaimed.Add("t", 0)
	complete := &state.ZooKeeperGroup{Number: 1, Complete: true}
	for name, tc := range map[string]struct {
		previous   generation
		claimsWait bool
		outdated   bool
	}{
		"previous one interrupted": {generation{row: &state.ZooKeeperGroup{Number: 1}}, false, true},
		"previous one unknown":     {generation{}, false, true},
		"previous one complete":    {generation{row: complete, missing: unclaimed}, true, false},
		"doubtful, but at rest":    {generation{row: complete, mayBeOutdated: true}, false, false},
		"doubtful, with a claim":   {generation{row: complete, mayBeOutdated: true}, true, true},
		"doubtful, with a release": {generation{row: complete, mayBeOutdated: true, missing: unclaimed}, false, true},
	} {
		g := newGroup(newFixture(t).groups.term, "g")
		gn := tc.previous
		gn.scope = g.scope
		gn.live = g.live
		gn.begin(&state.ZooKeeperGroup{Number: 2}, tc.claimsWait)
		expect(t, name, gn.mayBeOutdated, tc.outdated)
	}
}

// After a complete generation, two claims of the next one conflict only if the assignors disagree.
func TestClaimInThePublishingEntryCountsForTheNewGeneration(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	a := f.register("a", jvmReader)
	a.own("t", 0)
	var b *consumer
	f.together(func() {
		b = f.register("b", jvmReader)
		f.createTopic("u", 1)
		c := f.register("c", jvmReaderOf(`"u":1`))
		f.publish(&pb.PublishGeneration{Members: []string{a.id, b.id, c.id}, Topics: []string{"t", "u"}})
		a.release("t", 0)
		a.own("t", 0)
	})
	expect(t, "rival claim", b.claim("t", 0).outcome(), "NODE_EXISTS")
}

func TestCompletionAwaitsOnlyPartitionsThatMembersRead(t *testing.T) {
	f := newFixture(t)
	f.createReadTopic("t", 1)
	f.createReadTopic("u", 1)
	former := f.connect("former")
	former.own("u", 0)
	former.own("t", 7)
	a, _ := f.startPair(jvmReaderOf(`"t":1,"u":0`))
	former.leave()
	a.own("t", 0)
	expect(t, "complete", f.row().Complete, true)
}

func TestWriteToAnOwnerZnodeIsNoClaim(t *testing.T) {
	f := newFixture(t)
	f.createReadTopic("t", 1)
	a, _ := f.startPair(jvmReader)
	a.own("t", 0)
	set := &pb.SetZnode{Path: ownerPath("t", 0), Data: []byte("g_a-1"), Version: -1}
	f.must(&pb.Command{Origin: a.origin(), Body: &pb.Command_SetZnode{SetZnode: set}})
	granted, _ := f.groups.CountClaims("g")
	expect(t, "granted claims", granted, 1)
}

func TestHistoryNamesUnclaimedPartitionsUnlessACLsMayHideThem(t *testing.T) {
	const named = "t-0 and 1 more partitions were not claimed"
	const vague = "some partitions were not claimed; members may not be authorized for their topics"
	for _, tc := range []struct {
		sees         core.Sight
		registration string
		want         string
	}{
		{nil, jvmFilter("t.*"), named},
		{allExcept(), jvmReader, named},
		{allExcept(), jvmFilter("t.*"), vague},
	} {
		f := newFixture(t)
		f.cfg.Sees = tc.sees
		f.createReadTopic("t", 2)
		f.startPair(tc.registration)
		expect(t, tc.registration, f.group().gen.firstMissing(), tc.want)
	}
}

// A dispute makes the coordinator assign the group by range, so nothing else may count as one.
func TestOnlyRivalClaimsOfOneGenerationAreADispute(t *testing.T) {
	nothing := func(*fixture, *consumer) {}
	owns := func(_ *fixture, a *consumer) { a.own("t", 0) }
	for name, tc := range map[string]struct {
		before, after func(f *fixture, a *consumer) // publication
		claimsOwn     bool
		disputed      bool
	}{
		"rival":              {before: nothing, after: owns, disputed: true},
		"own znode":          {before: nothing, after: owns, claimsOwn: true},
		"earlier generation": {before: owns, after: nothing},
		"Kafka member":       {before: nothing, after: func(f *fixture, _ *consumer) { f.kafkaMemberHolds(0) }},
		"no generation":      {before: func(f *fixture, _ *consumer) { f.others.busy = true }, after: owns},
	} {
		t.Run(name, func(t *testing.T) {
			f := newViewFixture(t)
			f.disable(state.GateClaim)
			f.createReadTopic("t", 2)
			f.createReadTopic("u", 2)
			a := f.register("a", twoTopics)
			claimant := f.register("b", twoTopics)
			if tc.claimsOwn {
				claimant = a
			}
			tc.before(f, a)
			f.pass(SettleAfter)
			tc.after(f, a)
			expect(t, "claim", claimant.claim("t", 0).outcome(), "NODE_EXISTS")
			f.pass(time.Second)
			expect(t, "has views", f.row().HasMemberViews(), tc.disputed)
		})
	}
}

func TestEvidenceOfTheAssignorIsPlainClaimsOfASettledGeneration(t *testing.T) {
	f := newFixture(t)
	f.createReadTopic("t", 3)
	a, b := f.startPair(jvmReader)
	evidence := func() string {
		f.groups.Begin(f.view(), f.now)
		granted, _ := f.groups.Claims("g", f.row())
		return fmt.Sprint(granted)
	}
	a.own("t", 0)
	withLeader := a.claimCommand("t", 1)
	withLeader.GetClaimOwner().Name = "1-1"
	f.must(withLeader)
	expect(t, "while claims arrive", evidence(), "[]")
	f.pass(claimsQuiet)
	expect(t, "once they have stalled", evidence(), fmt.Sprint([]predict.Claim{{Topic: "t", Thread: "g_a-0"}}))
	f.together(func() {
		f.publish(&pb.PublishGeneration{Members: []string{a.id, b.id}, Topics: []string{"t"}})
		b.own("t", 2)
		expect(t, "in a generation that the group has yet to see", evidence(), "[]")
	})
}

// JVM consumers do not rebalance when a topic is deleted.
func TestGenerationThatOnlyAnnouncesADeletionCompletesWithoutClaims(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	f.createTopic("u", 1)
	a := f.register("a", twoTopics)
	a.own("t", 0)
	a.own("u", 0)
	f.deleteTopic("u")
	f.pass(SettleAfter + claimsQuiet)
	expect(t, "generation", f.row().Number, 2)
	expect(t, "complete", f.row().Complete, true)
}

func TestPauseCompletesAGenerationOnlyIfAFilterMayMatchLess(t *testing.T) {
	for name, tc := range map[string]struct {
		registration string
		sees         core.Sight
		complete     bool
	}{
		"filter":             {jvmFilter("t.*"), nil, false},
		"filter with ACLs":   {jvmFilter("t.*"), allExcept(), true},
		"unsupported filter": {jvmFilter("(?!x).*"), nil, true},
		"names with ACLs":    {jvmReader, allExcept(), false},
		"an absent topic":    {twoTopics, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.cfg.Sees = tc.sees
			f.createTopic("t", 2)
			f.together(func() {
				f.register("a", jvmReader)
				f.register("b", tc.registration)
			})
			f.pass(claimsQuiet - time.Millisecond)
			expect(t, "complete before the pause", f.row().Complete, false)
			f.pass(time.Millisecond)
			f.rebalance()
			expect(t, "complete after it", f.row().Complete, tc.complete)
		})
	}
}

func TestGenerationThatAddsAPartitionAwaitsItsClaim(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	f.register("a", jvmReader).own("t", 0)
	f.addPartition("t")
	f.pass(CompleteWithin - time.Millisecond)
	expect(t, "generation", f.row().Number, 2)
	expect(t, "complete before the limit", f.row().Complete, false)
	f.pass(time.Millisecond)
	expect(t, "complete", f.row().Complete, true)
}

func TestCompletionAwaitsNoTopicThatIsHiddenOrOnlyAPlaceholders(t *testing.T) {
	for registration, prepare := range map[string]func(*fixture){
		jvmFilter("t|u"): func(f *fixture) { f.cfg.Sees = allExcept("u") },
		jvmReaderOf(`"t":1,"u":0`): func(f *fixture) {
			f.others.placeholders = []*pb.Placeholder{{Id: "g_~0", Topics: []string{"u"}}}
		},
	} {
		f := newFixture(t)
		prepare(f)
		f.createTopic("t", 1)
		f.createTopic("u", 1)
		f.register("a", registration).own("t", 0)
		expect(t, registration, f.row().Complete, true)
	}
}

func TestReleasedPartitionMustBeClaimedAgain(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 2)
	a := f.register("a", jvmReader)
	a.own("t", 0)
	a.release("t", 0)
	a.own("t", 1)
	expect(t, "complete without it", f.row().Complete, false)
	f.holdPuts = true
	a.own("t", 0)
	f.rebalance()
	expect(t, "proposed completions", countProposals[*pb.Command_CompleteGeneration](f), 1)
}

func TestViewsDoNotCompleteBecauseTheyAreAboutToEnd(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 1)
	f.register("a", jvmReader)
	f.others.busy = true
	f.configure(state.LegacyAssignment, state.AssignByClient)
	expect(t, "has views", f.row().HasMemberViews(), true)
	expect(t, "complete", f.row().Complete, false)
}

func TestPykafkaOwnersFollowTheTextOrderOfThePublishedPartitions(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 11)
	f.together(func() {
		for _, name := range []string{"a", "c", "d"} {
			f.register(name, pykafkaReader)
		}
		f.register("b", "u")
	})
	f.holdPuts = true
	f.addPartition("t")
	owners := ""
	for n := range int32(11) {
		owners += strings.TrimPrefix(f.group().gen.pykafkaOwner(id.TopicPartition{Topic: "t", Partition: n}), "g_")
	}
	expect(t, "owners", owners, "aaaccccddda")
}

func TestPykafkaKeepsAPartitionThatDoesNotMove(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 2)
	own := func(c *consumer, partition int32) {
		command := c.claimCommand("t", partition)
		command.GetClaimOwner().Name = fmt.Sprint("1-", partition)
		command.GetClaimOwner().Data = []byte(c.id)
		f.must(command)
	}
	a := f.register("a", pykafkaReader)
	own(a, 0)
	own(a, 1)
	b := f.register("b", pykafkaReader)
	f.pass(maxDelay)
	expect(t, "complete before the move", f.row().Complete, false)
	f.deleteZnode("/consumers/g/owners/t/1-1")
	own(b, 1)
	expect(t, "complete", f.row().Complete, true)
}

// The first conflict may stem from a member that has yet to read the generation.
func TestConflictAfterAnInterruptedRebalanceIsADisputeOnlyIfItRecurs(t *testing.T) {
	f := newViewFixture(t)
	f.disable(state.GateClaim)
	f.createTopic("t", 2)
	f.createTopic("u", 2)
	a := f.register("a", twoTopics)
	b := f.register("b", twoTopics)
	f.pass(maxDelay)
	a.own("t", 0)
	f.target([]int32{0}, []int32{1})
	b.claim("t", 0)
	f.pass(time.Second)
	expect(t, "has views after one refusal", f.row().HasMemberViews(), false)
	asked := f.askedToRebalance(func() {
		b.claim("t", 0)
		f.pass(time.Second)
	})
	expect(t, "events, as either member may have given up", asked, "g_a g_b")
}
