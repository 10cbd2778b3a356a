package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func (a *fleet) wantUnreadAtMost(limit, during time.Duration) {
	a.t.Helper()
	for tp, unread := range a.unreadDuring(during) {
		if unread > limit {
			a.t.Fatalf("%v was unread for %v: %s", tp, unread, a.assignments())
		}
	}
}

func TestJoinBesideAHungMember(t *testing.T) {
	for _, mode := range []string{state.AssignAuto, state.AssignByClient} {
		for _, newcomer := range []string{zooKeeperKind, classicKind, consumerKind} {
			for _, hung := range []string{"M0", "M1"} {
				a := newFleet(t, mode, 12)
				a.launchSequentially(classicKind, classicKind)
				if newcomer == classicKind {
					a.launchSequentially(zooKeeperKind)
				}
				a.setHung(hung, true)
				a.launch(newcomer)
				a.wantUnreadAtMost(maxUnread, 30*time.Second)
				a.setHung(hung, false)
				a.pass(10 * time.Second)
				if a.spread() > 0 || a.failures > 0 {
					t.Errorf("%s, %s: %d failures: %s", mode, newcomer, a.failures, a.assignments())
				}
			}
		}
	}
}

// After a leave, range consumers shift partitions to the placeholders. They read them until a busy member
// rejoins, which then gets them in the same poll.
func TestBusyMemberDoesNotIdleShiftedPartitions(t *testing.T) {
	a := newFleet(t, state.AssignByClient, 12)
	a.launchSequentially(zooKeeperKind, zooKeeperKind, classicKind)
	a.setHung("M0", true)
	a.stop(a.running[0])
	a.wantUnreadAtMost(7*time.Second, 30*time.Second)
	busy := a.kafkaMember("M0")
	busy.paused = false
	for range 100 {
		if !busy.joined {
			a.pass(50 * time.Millisecond)
		}
	}
	if len(busy.owned) != 6 || a.failures > 0 {
		t.Errorf("%d failures: %s", a.failures, a.assignments())
	}
}

// A member that returns after an expiry fetches its former partitions until its registration is answered.
func TestReturningMemberDoesNotWaitForABusyOne(t *testing.T) {
	for _, fallback := range []string{"", "always"} {
		a := newFleet(t, state.AssignByClient, 12)
		a.configure(state.GroupConfigs, "g", "legacy.fallback", fallback)
		a.launchSequentially(zooKeeperKind, zooKeeperKind, classicKind)
		m := a.members[0]
		m.paused = true
		m.quit(true)
		a.pass(10 * time.Second)
		a.setHung("M0", true)
		m.paused = false
		a.pass(2 * time.Second)
		if m.act == actJoining {
			t.Errorf("fallback %q: the registration is held", fallback)
		}
		a.wantUnreadAtMost(0, 30*time.Second)
		a.setHung("M0", false)
		a.pass(10 * time.Second)
		if a.spread() > 0 || a.failures > 0 {
			t.Errorf("fallback %q: %d failures: %s", fallback, a.failures, a.assignments())
		}
	}
}

// If listeners fail in the interim generation of a join, the running members get their partitions back, and
// the newcomer starts when the busy member has released its share.
func TestInterimGenerationOfAJoinEndsForAListener(t *testing.T) {
	a := newFleet(t, state.AssignByClient, 12)
	a.oldAssignor = predict.RoundRobin10
	a.launchSequentially(zooKeeperKind, classicKind)
	a.setHung("M0", true)
	a.launch(zooKeeperKind)
	for _, m := range a.members {
		m.needsAll = true
	}
	a.pass(12 * time.Second)
	if !a.members[0].fetching || len(a.readers()) != 12 {
		t.Errorf("during the wait: %s", a.assignments())
	}
	a.pass(30 * time.Second)
	a.setHung("M0", false)
	a.pass(10 * time.Second)
	if a.spread() > 0 || len(a.gaveUp) > 0 {
		t.Errorf("%v gave up: %s", a.gaveUp, a.assignments())
	}
}

// The assignor is inferred from the claims whenever they come, and never from their absence.
func TestLateClaimsShowTheAssignor(t *testing.T) {
	a := newFleet(t, state.AssignAuto, slices.Repeat([]int{1}, 24)...)
	a.oldAssignor = predict.RoundRobin10
	a.launchSequentially(zooKeeperKind)
	a.launch(zooKeeperKind)
	for _, m := range a.members {
		m.delay[beforeRelease] = 20 * time.Second
	}
	a.pass(15 * time.Second)
	a.wantMode(state.AssignByClient, "have not yet shown")
	a.pass(10 * time.Second)
	a.wantMode(state.AssignByCoordinator, "")
	a.wantShares(12, 12)
}

// Whichever kind of member began a group, a newcomer with the other assignor changes nothing about it.
func TestNewcomerDoesNotChangeTheAssignor(t *testing.T) {
	for _, tc := range []struct {
		founders, newcomer string
		old                predict.Assignor
		classic            string
		isRange            bool
	}{
		{zooKeeperKind, classicKind, predict.RoundRobin10, "range", false},
		{consumerKind, classicKind, predict.Range, "range", false},
		{consumerKind, zooKeeperKind, predict.Range, "", false},
		{classicKind, zooKeeperKind, predict.Range, "roundrobin", false},
		{zooKeeperKind, consumerKind, predict.Range, "", true},
		{classicKind, consumerKind, predict.Range, "range", true},
		{classicKind, zooKeeperKind, predict.RoundRobin10, "range", true},
	} {
		a := newFleet(t, state.AssignAuto, slices.Repeat([]int{2}, 6)...)
		a.oldAssignor, a.classicAssignor = tc.old, tc.classic
		a.launchSequentially(tc.founders, tc.founders, tc.founders)
		for step, change := range []func(){func() { a.launch(tc.newcomer) }, a.failover, func() { a.stop(a.running[3]) }} {
			change()
			a.pass(12 * time.Second)
			if len(a.readers()) != 12 || tc.isRange && a.splitsNumbers() || !tc.isRange && a.spread() > 0 {
				t.Errorf("%+v, step %d: %s", tc, step, a.assignments())
			}
		}
	}
}

// When the Kafka-protocol members have left, the consumers that followed their assignor get their own.
func TestConsumersOutlastTheAssignorOfOthers(t *testing.T) {
	a := newFleet(t, state.AssignAuto, 5, 5, 5)
	a.launchSequentially(consumerKind, consumerKind, zooKeeperKind, zooKeeperKind)
	a.stop("M0")
	a.stop("M1")
	a.pass(12 * time.Second)
	a.wantMode(state.AssignByCoordinator, "")
	if len(a.readers()) != 15 || a.splitsNumbers() {
		t.Error(a.assignments())
	}
}

// Consumers that all restart find the assignor that they left, whether that was theirs or the other members'.
func TestAssignorOutlastsARestartOfAllConsumers(t *testing.T) {
	for _, tc := range []struct {
		founders, newcomers string
		old                 predict.Assignor
		isRange             bool
	}{
		{zooKeeperKind, consumerKind, predict.Range, true},
		{zooKeeperKind, classicKind, predict.RoundRobin10, false},
		{consumerKind, zooKeeperKind, predict.Range, false},
		{classicKind, zooKeeperKind, predict.RoundRobin10, true},
	} {
		for _, pause := range []time.Duration{0, time.Minute} {
			a := newFleet(t, state.AssignAuto, slices.Repeat([]int{2}, 6)...)
			a.oldAssignor = tc.old
			a.launchSequentially(tc.founders, tc.founders, tc.newcomers, tc.newcomers)
			for _, m := range a.members {
				a.stop(m.name)
			}
			if pause > 0 {
				a.pass(pause)
				a.failover()
			}
			a.launchSequentially(zooKeeperKind, zooKeeperKind)
			if len(a.readers()) != 12 || tc.isRange && a.splitsNumbers() || !tc.isRange && a.spread() > 0 {
				t.Errorf("%+v, pause of %v: %s", tc, pause, a.assignments())
			}
		}
	}
}

// Consumers with several streams show their assignor even while they follow another.
func TestRestartedFollowersDoNotImposeTheirAssignor(t *testing.T) {
	const topics = "t0:2,t1:2,t2:2"
	a := newFleet(t, state.AssignAuto, 9, 9, 9)
	a.launchSequentially(classicKind, classicKind)
	for range 2 {
		m := a.join(1, topics, predict.RoundRobin10)
		a.pass(12 * time.Second)
		a.launchSequentially(classicKind)
		a.join(1, topics, predict.RoundRobin10)
		a.pass(12 * time.Second)
		if len(a.readers()) != 27 || a.splitsNumbers() {
			t.Error(a.assignments())
		}
		m.quit(false)
		a.members[len(a.members)-1].quit(false)
		a.pass(12 * time.Second)
		a.failover()
	}
}

// Another application may use the group's ID later.
func TestEmptyGroupForgetsItsAssignor(t *testing.T) {
	for _, consumersLeaveFirst := range []bool{true, false} {
		a := newFleet(t, state.AssignAuto, slices.Repeat([]int{1}, 12)...)
		a.launchSequentially(zooKeeperKind, zooKeeperKind, consumerKind)
		leavers := slices.Clone(a.running)
		if !consumersLeaveFirst {
			slices.Reverse(leavers)
		}
		for _, name := range leavers {
			a.stop(name)
			a.pass(12 * time.Second)
		}
		a.launchSequentially(consumerKind, consumerKind, zooKeeperKind)
		if len(a.readers()) != 12 || a.spread() > 0 {
			t.Errorf("consumers leave first: %v: %s", consumersLeaveFirst, a.assignments())
		}
	}
}

func TestOneRangeConsumerDoesNotOverruleRoundRobin(t *testing.T) {
	const topics = "t0:2,t1:2,t2:2,t3:2"
	a := newFleet(t, state.AssignAuto, 5, 5, 5, 5)
	a.join(2, topics, predict.RoundRobin10)
	a.join(1, topics, predict.Range)
	a.join(1, topics, predict.RoundRobin10)
	a.wantShares(5, 5, 5, 5)
}
