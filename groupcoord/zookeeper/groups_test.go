package zookeeper

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestStateFollowsTheRebalance(t *testing.T) {
	t.Run("shared view", func(t *testing.T) {
		f := newFixture(t)
		f.createReadTopic("t", 1)
		f.holdRequests = true
		a := f.connect("a")
		a.join(jvmReader)
		expect(t, "registration in flight", f.groups.State("g"), "Stable")
		f.settleHeld()
		expect(t, "registered", f.groups.State("g"), "PreparingRebalance")
		f.pass(SettleAfter)
		expect(t, "published", f.groups.State("g"), "CompletingRebalance")
		a.own("t", 0)
		expect(t, "claimed", f.groups.State("g"), "Stable")
	})
	t.Run("member views", func(t *testing.T) {
		f := newViewFixture(t)
		f.createTopic("t", 1)
		a := f.register("a", jvmReader)
		f.pass(time.Minute)
		expect(t, "not claimed", f.groups.State("g"), "CompletingRebalance")
		a.follow(predict.Range)
		expect(t, "claimed", f.groups.State("g"), "Stable")
	})
	t.Run("only a reservation", func(t *testing.T) {
		f := newFixtureAt(t, state.Release02Level)
		f.createReadTopic("t", 1)
		a := f.register("a", jvmReader)
		a.own("t", 0)
		f.holdPuts = true
		a.expire()
		expect(t, "reservations", len(f.row().Reserved), 1)
		expect(t, "state", f.groups.State("g"), "Stable")
	})
}

func TestGroupIsKeptUntilItsFilterSpaceIsReleased(t *testing.T) {
	f := newFixture(t)
	f.holdRequests = true
	join := f.connect("a").join(jvmFilter(".*"))
	f.settle(join.id, &pb.Result{Code: pb.Code_NO_NODE})
	expect(t, "reserved", f.groups.term.filters.reserved["g"], true)
	f.pass(pendingJoinTimeout)
	expect(t, "reservations afterward", len(f.groups.term.filters.reserved), 0)
	expect(t, "groups afterward", len(f.groups.groups), 0)
}

func TestLateGenerationOfAForgottenGroupIsReplaced(t *testing.T) {
	f := newFixture(t)
	f.register("a", jvmReader).leave()
	expect(t, "groups in memory", len(f.groups.groups), 0)
	f.publish(&pb.PublishGeneration{Placeholders: placeholders(1)})
	f.pass(maxDelay)
	expect(t, "members", len(f.row().Members), 0)
}

func TestClusterSettingReachesEveryGroup(t *testing.T) {
	const groups = maxReconsidered + 1
	f := newFixture(t)
	assignBy := func(who string) { f.setConfig("brokers", state.AllBrokers, state.ClusterLegacyAssignment, who) }
	withViews := func() (n int) {
		for i := range groups {
			if row, _ := f.view().ZooKeeperGroup(fmt.Sprint("g", i)); row.HasMemberViews() {
				n++
			}
		}
		return n
	}
	assignBy(state.AssignByCoordinator)
	for i := range groups {
		c := f.connect("a")
		c.id = fmt.Sprint("g", i, "_a")
		c.registerIn(fmt.Sprint("g", i), jvmReader)
	}
	expect(t, "groups with views", withViews(), groups)

	refreshes := f.others.refreshes
	f.setConfig("brokers", "1", "log.retention.ms", "1000")
	f.setConfig("clients", state.AllBrokers, "producer_byte_rate", "1000")
	expect(t, "refreshes after unrelated settings", f.others.refreshes, refreshes)

	f.together(func() {
		assignBy(state.AssignByClient)
		f.setConfig("brokers", "1", "log.retention.ms", "2000")
	})
	expect(t, "groups with views after the first step", withViews(), groups-maxReconsidered)
	f.pass(0)
	expect(t, "groups with views after the second", withViews(), 0)
}

// A view applies to a whole session, so it would hide partitions from the session's other consumer.
func TestSessionWithTwoRegistrationsGetsNoView(t *testing.T) {
	for name, inOneEntry := range map[string]bool{"one after the other": false, "in one entry": true} {
		t.Run(name, func(t *testing.T) {
			f := newViewFixture(t)
			f.createTopic("t", 1)
			f.batching = inOneEntry
			a := f.register("a", jvmReader)
			f.together(func() { a.registerIn("other", jvmReader) })
			f.pass(time.Second)
			expect(t, "has views", f.row().HasMemberViews(), false)
			expect(t, "reason", strings.Contains(f.row().SharedBecause, "no ZooKeeper session of its own"), true)
		})
	}
}

func TestReportAboutAnUnknownGroupChangesNothing(t *testing.T) {
	f := newFixture(t)
	expect(t, "report", f.report(&pb.ExplainSharedView{Nonconforming: "g_a"}).outcome(), "OK")
	expect(t, "proposals", len(f.proposals), 0)
}

func TestShownParsesTheRegistrationThatItIsGiven(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	a := f.register("a", jvmReader)
	f.together(func() {
		a.leave()
		f.register("a", jvmReaderOf(`"u":1`))
		b := f.register("b", jvmReaderOf(`"u":1`))
		f.publish(&pb.PublishGeneration{Members: []string{a.id, b.id}})
		for _, m := range f.row().Members {
			reg, _ := f.groups.PublishedRegistration("g", m)
			expect(t, m.ID, fmt.Sprint(topicsOf(reg)), "[u]")
		}
	})
}
