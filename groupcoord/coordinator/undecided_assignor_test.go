package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// stickyPair returns two members that read the topic t0, with other partitions than their assignor would give them.
func stickyPair(t *testing.T, partitions int, assignor predict.Assignor) (w viewGroup, healthy, hung *zkMember) {
	w = newViewGroup(t)
	w.topic("t0", partitions)
	w.join(3, "~t.*", assignor)
	w.members[1].quit(false)
	w.pass(5 * time.Second)
	return w, w.members[0], w.members[2]
}

func TestSecondEqualTopicKeepsTheViewsIfRangeIsEven(t *testing.T) {
	for _, assignor := range []predict.Assignor{predict.Range, predict.RoundRobin10} {
		w, healthy, hung := stickyPair(t, 6, assignor)
		hung.paused = true
		w.unreadTopic("t1", 6)
		w.pass(3 * time.Second)
		w.wantMode(state.AssignByCoordinator, "")
		if len(healthy.owned) != 6 {
			t.Errorf("%v: %s", assignor, w.assignments())
		}
		hung.paused = false
		w.pass(5 * time.Second)
		w.wantShares(6, 0, 6)
	}
}

// With an odd number of partitions, the group must learn its assignor from the one member that works.
func TestGroupReturnsToViewsIfAHungMemberBlocksTheSharedView(t *testing.T) {
	for _, assignor := range []predict.Assignor{predict.Range, predict.RoundRobin10} {
		for partitions := 3; partitions <= 9; partitions += 2 {
			for _, swapped := range []bool{false, true} {
				w, healthy, hung := stickyPair(t, partitions, assignor)
				if swapped {
					healthy, hung = hung, healthy
				}
				name := fmt.Sprintf("%v, %d partitions, swapped %v", assignor, partitions, swapped)
				hung.paused = true
				w.unreadTopic("t1", partitions)
				w.pass(13 * time.Second)
				counts := w.rebalancesDuring(func() { w.pass(time.Minute) })
				if len(healthy.owned) < partitions-1 || slices.Max(counts) > 0 {
					t.Errorf("%s: rebalances %v: %s", name, counts, w.assignments())
				}
				hung.paused = false
				w.pass(15 * time.Second)
				w.wantMode(state.AssignByCoordinator, "")
				a := &fleet{viewGroup: w, sizes: map[string]int{"t0": partitions, "t1": partitions}}
				if len(w.readers()) != 2*partitions || assignor == predict.Range && a.splitsNumbers() {
					t.Errorf("%s: %s", name, w.assignments())
				}
			}
		}
	}
}

// A newcomer has four attempts, which end before a shared generation times out.
func TestNewcomerSurvivesAHungMemberInTheSharedView(t *testing.T) {
	for _, assignor := range []predict.Assignor{predict.Range, predict.RoundRobin10} {
		for hung := range 3 {
			w := newViewGroup(t)
			w.topic("t0", 6)
			w.join(3, "~t.*", assignor)
			w.topic("t1", 6)
			w.pass(5 * time.Second)
			w.members[hung].paused = true
			w.join(1, "~t.*", assignor)
			w.pass(30 * time.Second)
			w.wantMode(state.AssignByCoordinator, "")
			w.members[hung].paused = false
			w.pass(15 * time.Second)
			if len(w.gaveUp) > 0 || len(w.readers()) != 12 || len(w.members[3].owned) == 0 {
				t.Errorf("%v, member %d hangs: %v gave up: %s", assignor, hung, w.gaveUp, w.assignments())
			}
		}
	}
}

// The slow member still owns everything when the group gets views, but that is not its share.
func TestNewcomersGetTheirSharesAfterABlockedSharedView(t *testing.T) {
	for _, c := range []struct {
		assignor   predict.Assignor
		partitions int
		pause      time.Duration
	}{{predict.Range, 6, 8 * time.Second}, {predict.Range, 6, 12 * time.Second}, {predict.RoundRobin10, 1, 8 * time.Second}} {
		w := newViewGroup(t)
		for i := range 12 / c.partitions {
			w.topic(fmt.Sprint("t", i), c.partitions)
		}
		slow := w.join(1, "~t.*", c.assignor)
		slow.paused = true
		w.jvm("~t.*", c.assignor).start()
		w.pass(c.pause)
		slow.paused = false
		w.pass(time.Minute)
		w.wantShares(6, 6)
	}
}

// Range would give all twelve topics to one member.
func TestBlockedClaimsShowRoundRobin(t *testing.T) {
	w := newViewGroup(t)
	w.topic("t00", 1)
	w.join(2, "~t.*", predict.RoundRobin10)
	owner, other := w.members[0], w.members[1]
	for i := 1; i < 12; i++ {
		w.unreadTopic(fmt.Sprintf("t%02d", i), i+1) // of different sizes
	}
	w.pass(5 * time.Second)
	owner.paused = true
	for i := range 12 {
		w.unreadTopic(fmt.Sprint("tx", i), 1)
	}
	w.pass(15 * time.Second)
	w.wantMode(state.AssignByCoordinator, "")
	if len(other.owned) != 45 {
		t.Errorf("while the other member hangs: %s", w.assignments())
	}
	owner.paused = false
	w.pass(15 * time.Second)
	w.wantShares(45, 45)
}

// Range would give all twelve topics to the hung member, and keep them there after it has resumed.
func TestBlockedClaimsShowRoundRobinBesidePlaceholders(t *testing.T) {
	for _, kinds := range [][]string{{zooKeeperKind, classicKind}, {classicKind, zooKeeperKind}} {
		a := newFleet(t, state.AssignAuto, slices.Repeat([]int{1}, 12)...)
		a.oldAssignor, a.classicAssignor = predict.RoundRobin10, "roundrobin"
		a.launchSequentially(kinds...)
		hung := a.members[0]
		hung.paused = true
		itsOwn := len(hung.owned)
		a.launch(zooKeeperKind)
		a.pass(20 * time.Second)
		if unread := 12 - len(a.readers()); unread > 0 || len(hung.owned) != itsOwn {
			t.Errorf("%v: while a member hangs: %s", kinds, a.assignments())
		}
		hung.paused = false
		a.pass(15 * time.Second)
		if len(a.readers()) != 12 || a.spread() != 0 {
			t.Errorf("%v: %s", kinds, a.assignments())
		}
	}
}

// Mistaking range for round-robin would put equal partition numbers on different members.
func TestBlockedClaimsKeepRangeBesidePlaceholders(t *testing.T) {
	for partitions := 1; partitions <= 8; partitions++ {
		a := newFleet(t, state.AssignAuto, partitions, partitions, partitions)
		a.oldAssignor, a.classicAssignor = predict.Range, "roundrobin"
		a.launchSequentially(classicKind, zooKeeperKind)
		a.members[0].paused = true
		a.launch(zooKeeperKind)
		a.pass(20 * time.Second)
		row, _ := a.s.View().ZooKeeperGroup("g")
		if predict.AssignorsOf(row)&predict.Range.Only() == 0 {
			t.Errorf("%d partitions: range was ruled out: %s", partitions, a.assignments())
		}
	}
}

func TestJoinEndsTheAssumptionOfRange(t *testing.T) {
	for _, newcomer := range []string{zooKeeperKind, classicKind, consumerKind} {
		a := newFleet(t, state.AssignAuto, 2)
		a.oldAssignor = predict.RoundRobin10
		a.join(2, "~t.*", a.oldAssignor)
		for i := 1; i < 6; i++ {
			a.sizes[fmt.Sprint("t", i)] = 2
			a.topic(fmt.Sprint("t", i), 2)
			a.pass(3 * time.Second)
		}
		a.wantShares(6, 6)
		if newcomer == zooKeeperKind {
			a.join(1, "~t.*", a.oldAssignor)
		} else {
			a.launch(newcomer)
		}
		a.pass(20 * time.Second)
		a.wantMode(state.AssignByCoordinator, "")
		if len(a.readers()) != 12 || len(a.members[0].owned) != 4 || len(a.members[1].owned) != 4 {
			t.Errorf("%s: %s", newcomer, a.assignments())
		}
	}
}

func TestUnrelatedMemberDoesNotKeepTheAssignor(t *testing.T) {
	a := newFleet(t, state.AssignAuto, slices.Repeat([]int{1}, 12)...)
	a.topic("audit", 1)
	a.launchSequentially(zooKeeperKind, zooKeeperKind)
	a.consumer("auditor", "audit").start()
	a.pass(12 * time.Second)
	for _, m := range a.members {
		a.stop(m.name)
	}
	a.pass(5 * time.Second)
	a.oldAssignor = predict.RoundRobin10
	a.launchSequentially(zooKeeperKind, zooKeeperKind, zooKeeperKind)
	a.wantShares(0, 0, 4, 4, 4)
}

func TestRangeConsumersDoNotInheritRoundRobin(t *testing.T) {
	for _, others := range []string{classicKind, consumerKind} {
		a := newFleet(t, state.AssignAuto, 5, 5, 5)
		a.oldAssignor = predict.RoundRobin10
		a.launchSequentially(zooKeeperKind, zooKeeperKind, others)
		for _, m := range a.members {
			a.stop(m.name)
		}
		a.pass(12 * time.Second)
		a.oldAssignor = predict.Range
		a.launchSequentially(zooKeeperKind, zooKeeperKind)
		if len(a.readers()) != 15 || a.splitsNumbers() {
			t.Errorf("%s: %s", others, a.assignments())
		}
	}
}
