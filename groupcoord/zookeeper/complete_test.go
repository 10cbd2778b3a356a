package zookeeper

import (
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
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
	complete := &state.Legacy{Number: 1, Complete: true}
	for name, tc := range map[string]struct {
		previous   generation
		claimsWait bool
		outdated   bool
	}{
		"previous one interrupted": {generation{row: &state.Legacy{Number: 1}}, false, true},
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
		gn.begin(&state.Legacy{Number: 2}, tc.claimsWait)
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
			expect(t, "has views", f.row().HasViews(), tc.disputed)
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
