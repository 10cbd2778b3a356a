package zookeeper

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func placeholders(n int) (all []*pb.Placeholder) {
	for i := range n {
		all = append(all, &pb.Placeholder{Id: fmt.Sprint("g_~", i), Topics: []string{"t"}})
	}
	return all
}

// busyGroup is a mixed group whose Kafka-protocol member holds t/1 and releases nothing.
type busyGroup struct {
	*fixture
	a, b *consumer
}

// busyReader subscribes to the shared topic t, to u, and to a topic that does not exist.
var busyReader = jvmReaderOf(`"t":1,"u":1,"absent":1`)

func newBusyGroup(f *fixture, registration string, complete bool) busyGroup {
	f.createReadTopic("t", 2)
	f.createReadTopic("u", 1)
	f.kafkaMemberHolds(1)
	*f.others = fakeOthers{share: true, placeholders: placeholders(1), placeholdersGet: []int32{1}}
	a, b := f.startPair(registration)
	if complete {
		a.own("t", 0)
		a.own("u", 0)
	}
	f.others.busy = true
	return busyGroup{f, a, b}
}

func (g busyGroup) newcomerJoins() { g.register("c", busyReader) }
func (g busyGroup) memberLeaves()  { g.b.leave() }
func (g busyGroup) topicGrows()    { g.addPartition("u") }

func (g busyGroup) topicIsRecreated() {
	g.together(func() {
		g.deleteTopic("u")
		g.createTopic("u", 1)
	})
}

// expectInterim checks whether an interim generation begins, and that none does before busyAfter.
func (f *fixture) expectInterim(want bool) {
	f.t.Helper()
	isInterim := func() bool { return f.row() != nil && len(f.row().Omitted) > 0 }
	f.pass(busyAfter - time.Millisecond)
	expect(f.t, "interim before the limit", isInterim(), false)
	f.pass(time.Millisecond)
	expect(f.t, "interim", isInterim(), want)
}

func TestInterimGenerationBeginsOnlyIfAPartitionMayBeUnread(t *testing.T) {
	for name, tc := range map[string]struct {
		complete bool // the published generation
		change   func(busyGroup)
		interim  bool
	}{
		"join":                      {true, busyGroup.newcomerJoins, false},
		"leave":                     {true, busyGroup.memberLeaves, true},
		"new partition":             {true, busyGroup.topicGrows, true},
		"recreated topic":           {true, busyGroup.topicIsRecreated, true},
		"join in a rebalance":       {false, busyGroup.newcomerJoins, true},
		"leave in a rebalance":      {false, busyGroup.memberLeaves, true},
		"partition in a rebalance":  {false, busyGroup.topicGrows, false},
		"placeholder's share freed": {true, func(g busyGroup) { g.shareMoves(); g.newcomerJoins() }, true},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBusyGroup(newFixture(t), busyReader, tc.complete)
			tc.change(g)
			g.expectInterim(tc.interim)
		})
	}
}

// shareMoves leaves t/0 to a placeholder, although no Kafka-protocol member holds it.
func (g busyGroup) shareMoves() { g.others.placeholdersGet = []int32{0, 1} }

func TestInterimGenerationNeedsConsumersThatAcceptPartialMaps(t *testing.T) {
	for name, obstacle := range map[string]func(busyGroup){
		"fallback":      func(g busyGroup) { g.configure(setting.LegacyFallbackKey, g.a.id) },
		"nonconforming": func(g busyGroup) { g.group().mode.blame(g.a.id, state.StrayClaims) },
		"kafka-node":    func(g busyGroup) { g.register("c", kafkaNodeReader) },
		"other format":  func(g busyGroup) { g.register("c", jvmReader+" ") },
		"classic group": busyGroup.classicMemberJoins,
	} {
		t.Run(name, func(t *testing.T) {
			g := newBusyGroup(newFixture(t), busyReader, true)
			g.groups.Covering = func(string) []*pb.Placeholder { return placeholders(2) }
			obstacle(g)
			g.memberLeaves()
			g.pass(2 * busyAfter)
			expect(t, "generation", g.row().Number, 1)
		})
	}

}

func TestHiddenTopicCausesNoInterimGeneration(t *testing.T) {
	f := newFixture(t)
	f.cfg.Sees = allExcept("u")
	g := newBusyGroup(f, jvmFilter("t|u"), true)
	g.topicGrows()
	g.register("c", jvmFilter("t|u"))
	g.expectInterim(false)
}

func TestFirstGenerationIsInterimOnlyForAConsumer(t *testing.T) {
	for registration, interim := range map[string]bool{jvmReader: true, unparsable: false} {
		f := newFixture(t)
		f.createReadTopic("t", 2)
		f.kafkaMemberHolds(1)
		*f.others = fakeOthers{share: true, busy: true, placeholders: placeholders(1)}
		f.register("a", registration)
		f.expectInterim(interim)
	}
}

// The generation after a fallback has all partitions, and must not give a consumer one that is held.
func TestFallbackEndsAnInterimGeneration(t *testing.T) {
	nothing := func(busyGroup) {}
	shareIsFreed := func(g busyGroup) {
		g.shareMoves()
		g.newcomerJoins()
	}
	hadMemberViews := func(g busyGroup) {
		interrupted := g.group().batch.interrupted
		interrupted.Coordinated = true
	}
	for name, tc := range map[string]struct {
		cause, meanwhile func(busyGroup)
		covering         int // placeholders that cover what is held
		want             string
	}{
		"repeats the interrupted one": {shareIsFreed, nothing, 2, "g_a g_b g_~0"},
		"after a topic has grown":     {busyGroup.topicGrows, nothing, 2, "g_a g_b g_~0 g_~1"},
		"grown, and nothing covers":   {busyGroup.topicGrows, busyGroup.newcomerJoins, 0, "g_a g_b g_~0"},
		"after a leave":               {busyGroup.memberLeaves, nothing, 2, "g_a g_~0 g_~1"},
		"after a failover":            {shareIsFreed, busyGroup.failover, 2, "g_a g_b g_c g_~0 g_~1"},
		"after member views":          {shareIsFreed, hadMemberViews, 2, "g_a g_b g_c g_~0 g_~1"},
		"nothing covers it":           {busyGroup.memberLeaves, nothing, 0, "g_a omits t/1"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBusyGroup(newFixture(t), busyReader, true)
			tc.cause(g)
			g.expectInterim(true)
			tc.meanwhile(g)
			g.groups.Covering = func(string) []*pb.Placeholder { return placeholders(tc.covering) }
			g.report(&pb.ExplainSharedView{Nonconforming: g.a.id})
			g.pass(maxDelay)
			var got []string
			for _, m := range g.row().Members {
				got = append(got, m.ID)
				expect(t, m.ID+" is a placeholder", m.Placeholder, strings.Contains(m.ID, "~"))
			}
			if omitted := g.row().Omitted; len(omitted) > 0 {
				got = append(got, "omits", g.format(omitted))
			}
			expect(t, "generation", strings.Join(got, " "), tc.want)
		})
	}
}

func TestInterimGenerationIsReplacedForANewcomerOrAFreedPartition(t *testing.T) {
	for name, tc := range map[string]struct {
		change   func(busyGroup)
		replaced bool
	}{
		"nothing":  {func(busyGroup) {}, false},
		"newcomer": {busyGroup.newcomerJoins, true},
		"freed":    {func(g busyGroup) { g.kafkaMemberHolds() }, true},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBusyGroup(newFixture(t), busyReader, true)
			g.memberLeaves()
			g.expectInterim(true)
			g.others.placeholdersGet = nil
			g.pass(CompleteWithin)
			interim := g.row().Number
			tc.change(g)
			g.pass(time.Second)
			expect(t, "replaced", g.row().Number > interim, tc.replaced)
		})
	}
}

func TestInterimGenerationBridgesAReceiverThatDoesNotRejoin(t *testing.T) {
	for _, awaitsRejoin := range []bool{true, false} {
		g := newBusyGroup(newFixture(t), busyReader, true)
		g.others.busy = false
		g.others.awaitsRejoin = awaitsRejoin
		g.shareMoves()
		g.kafkaMemberHolds(1)
		g.expectInterim(awaitsRejoin)
		g.others.placeholdersGet = nil
		g.pass(time.Second)
		expect(t, "interim until it rejoins", len(g.row().Omitted) > 0, awaitsRejoin)
	}
}

// A regular generation would leave partitions to a classic member that is not there to take them.
func TestInterimGenerationLastsUntilItsReceiverRejoins(t *testing.T) {
	g := newBusyGroup(newFixture(t), busyReader, true)
	g.memberLeaves()
	g.expectInterim(true)
	g.others.placeholdersGet = nil
	g.others.busy = false
	g.others.awaitsRejoin = true
	g.pass(CompleteWithin)
	expect(t, "interim before it rejoins", len(g.row().Omitted) > 0, true)
	g.others.awaitsRejoin = false
	g.kafkaMemberHolds(1) // the rejoin changes the group
	expect(t, "interim afterward", len(g.row().Omitted) > 0, false)
	expect(t, "history", g.history().Text, releasedReason)
}

func TestAwaitedRejoinDelaysNoRegularGeneration(t *testing.T) {
	g := newBusyGroup(newFixture(t), busyReader, true)
	g.others.busy = false
	g.others.awaitsRejoin = true
	expect(t, "delay", g.nextGenerationAfter(g.memberLeaves), SettleAfter)
}
