package zookeeper

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestViewsNeedMembersThatCanWorkWithThem(t *testing.T) {
	spaced := strings.Replace(jvmReader, `"version":1`, `"version":1 `, 1)
	for name, tc := range map[string]struct {
		a, b   string
		reason string // for the shared view
	}{
		"JVM consumers":              {jvmReader, jvmFilter("t.*"), ""},
		"another format":             {jvmReader, spaced, "does not register as the JVM consumer does"},
		"one filter matches nothing": {jvmReader, jvmFilter("x"), "matches no topic"},
		"no filter matches anything": {jvmFilter("x"), jvmFilter("y"), ""},
		"a named topic is forbidden": {jvmReader, jvmReaderOf(`"secret":1`), ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newViewFixture(t)
			f.cfg.Reads = allExcept("secret")
			f.createTopic("t", 2)
			f.together(func() {
				f.register("a", tc.a)
				f.register("b", tc.b)
			})
			expect(t, "has views", f.row().HasMemberViews(), tc.reason == "")
			expect(t, f.row().SharedBecause, strings.Contains(f.row().SharedBecause, tc.reason), true)
		})
	}
}

func TestViewOmitsTopicsThatItsMemberCannotRead(t *testing.T) {
	for name, tc := range map[string]struct {
		sees, reads core.Sight
		want        string
	}{
		"authorized":   {nil, nil, "t/0 u/0 u/1"},
		"no describe":  {allExcept("u"), nil, "t/0"},
		"no consuming": {nil, allExcept("u"), "t/0"},
	} {
		f := newViewFixture(t)
		f.cfg.Sees = tc.sees
		f.cfg.Reads = tc.reads
		f.createTopic("t", 1)
		f.createTopic("u", 2)
		expect(t, name, f.register("a", twoTopics).assigned(), tc.want)
	}
}

// A member that reads the live tree's topics and then its own member list would claim every partition.
func TestMembersThatReadTheLiveTreeGetASharedGenerationFirst(t *testing.T) {
	for name, tc := range map[string]struct{ hadGeneration, claims, views bool }{
		"no generation yet": {claims: true},
		"withdrawn":         {hadGeneration: true, claims: true},
		"nothing claimed":   {hadGeneration: true, views: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createReadTopic("t", 2)
			a := f.register("a", jvmReader)
			if tc.hadGeneration {
				f.pass(SettleAfter)
			}
			f.disable(state.GateBarrier)
			if tc.claims {
				a.own("t", 0)
			}
			f.configure(state.LegacyAssignment, state.AssignByCoordinator)
			f.disable("")
			f.pass(maxDelay)
			expect(t, "members", len(f.row().Members), 1)
			expect(t, "has views", f.row().HasMemberViews(), tc.views)
		})
	}
}

// Below state.GroupFactsLevel, the generation stored the member whose listener failed.
func TestFallbackInAGenerationLastsUntilItsMemberWithdrawsIt(t *testing.T) {
	f := newFixture(t)
	f.configure(state.LegacyAssignment, state.AssignByCoordinator)
	f.createTopic("t", 1)
	a, b := f.startPair(jvmReader)
	f.group().mode.blame(a.id, state.ListenerFailed)
	f.report(&pb.ExplainSharedView{WithdrawnBy: b.id}) // gives the group an evaluation
	expect(t, "blamed", f.row().Nonconforming, a.id)
	a.own("t", 0)
	f.failover()
	f.report(&pb.ExplainSharedView{WithdrawnBy: b.id})
	f.pass(GaveUpAfter)
	expect(t, "has views after another's withdrawal", f.row().HasMemberViews(), false)
	f.report(&pb.ExplainSharedView{WithdrawnBy: a.id})
	expect(t, "has views after its own", f.row().HasMemberViews(), true)
}

// newStrayGroup returns a group that has lost its views because b wrote an unknown owner znode.
func newStrayGroup(t *testing.T) (f *fixture, b *consumer) {
	f = newViewFixture(t)
	f.createTopic("t", 1)
	b = f.register("b", jvmReader)
	claim := b.claimCommand("t", 0)
	claim.GetClaimOwner().Data = []byte("elsewhere")
	f.request(core.Request{Command: claim})
	expect(t, "blamed", f.row().Nonconforming, b.id)
	return f, b
}

func TestMemberCannotWithdrawTheBlameForStrayClaims(t *testing.T) {
	f, b := newStrayGroup(t)
	f.report(&pb.ExplainSharedView{WithdrawnBy: b.id})
	f.pass(time.Minute)
	expect(t, "has views", f.row().HasMemberViews(), false)
}

func TestStoredBlameEndsWithItsMemberUnderAnotherReason(t *testing.T) {
	f, b := newStrayGroup(t)
	f.register("a", kafkaNodeReader)
	f.pass(time.Minute)
	expect(t, "reason", f.row().SharedBecause, "member g_a uses kafka-node")
	b.leave()
	f.pass(time.Minute)
	expect(t, "blamed", f.row().Nonconforming, "")
}

func TestClaimIsAnsweredWhileANewCoordinatorEndsTheViews(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 1)
	a := f.register("a", jvmReader)
	a.follow(predict.Range)
	f.holdPuts = true
	f.configure(state.LegacyAssignment, state.AssignByClient)
	f.failover()
	expect(t, "claim", a.claim("t", 1).outcome(), "NODE_EXISTS")
}

// A member that reads all partitions before the switch, and only itself after it, would claim everything.
func TestSwitchToViewsWaitsForTheRebalanceToEnd(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 2)
	a, b := f.startPair(jvmReader)
	a.own("t", 0)
	f.configure(state.LegacyAssignment, state.AssignByCoordinator)
	f.pass(time.Second)
	expect(t, "has views during the rebalance", f.row().HasMemberViews(), false)
	b.own("t", 1)
	expect(t, "has views afterward", f.row().HasMemberViews(), true)
	expect(t, "cause", f.history().Cause, "mode")
	expect(t, "text", f.history().Text,
		"the coordinator assigns the partitions: the group has legacy.assignment=coordinator")
}

func TestViewsNeedAMemberIDOfTheJVMConsumer(t *testing.T) {
	for _, tc := range []struct {
		setting, memberID string
		views             bool
	}{
		{state.AssignAuto, "g_host-1700000000000-0123abcd", true},
		{state.AssignAuto, "g_fixed", false},
		{state.AssignByCoordinator, "g_fixed", true},
		{state.AssignByCoordinator, "unprefixed", false},
	} {
		f := newFixture(t)
		f.configure(state.LegacyAssignment, tc.setting)
		f.createTopic("t", 1)
		a := f.connect("a")
		a.id = tc.memberID
		a.registerIn("g", jvmReader)
		expect(t, tc.setting+" "+tc.memberID, f.row().HasMemberViews(), tc.views)
	}
}

func TestFallbackSettingEndsTheViews(t *testing.T) {
	f, _, _ := newSteadyPair(t)
	f.configure(setting.LegacyFallbackKey, "always")
	expect(t, "has views", f.row().HasMemberViews(), false)
	expect(t, "history", f.history().Text, "the members assign the partitions: "+f.row().SharedBecause)
}

func TestEqualSubscriptionsGetTheTopicsOfTheirOwnPrincipal(t *testing.T) {
	f := newViewFixture(t)
	f.cfg.Reads = func(_ *state.View, client acl.Client) func(string) bool {
		return func(string) bool { return client.Principal != "User:denied" }
	}
	f.createTopic("t", 2)
	a := f.connect("a")
	a.principal = "User:denied"
	a.registerIn("g", jvmReader)
	b := f.register("b", jvmReader)
	expect(t, "denied member", a.assigned(), "")
	expect(t, "authorized member", b.assigned(), "t/0 t/1")
}

func TestReasonForTheSharedViewIsProposedOnce(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	f.register("a", kafkaNodeReader)
	f.holdPuts = true
	f.configure(state.LegacyAssignment, state.AssignByCoordinator)
	f.rebalance()
	expect(t, "proposals", countProposals[*pb.Command_ExplainSharedView](f), 1)
}
