package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// One topic may carry most of the load, so even totals must not cost its even shares where both are possible.
func TestRoundRobinDeployKeepsEachTopicEven(t *testing.T) {
	a := newFleet(t, state.AssignAuto, 6, 3, 3, 3, 3, 3, 3, 1, 1, 1, 1, 1)
	a.oldAssignor = predict.RoundRobin10
	a.launchSequentially(zooKeeperKind, zooKeeperKind, zooKeeperKind)
	for range 6 {
		a.launchSequentially(zooKeeperKind)
		a.stop(a.running[0])
		a.pass(12 * time.Second)
		shares := map[[2]string]int{}
		for tp, reader := range a.readers() {
			shares[[2]string{tp.Topic, reader}]++
		}
		for key, n := range shares {
			if n > (a.sizes[key[0]]+2)/3 {
				t.Fatalf("%s reads %d partitions of %s", key[1], n, key[0])
			}
		}
	}
}

// The members' first topic does not show their assignor, and range would give all later ones to the same members.
func TestLaterTopicsOfAFilterAreSpread(t *testing.T) {
	for _, tc := range []struct{ members, partitions int }{{2, 1}, {4, 2}} {
		w := newViewGroup(t)
		w.topic("t0", tc.partitions)
		w.join(tc.members, "~t.*", predict.RoundRobin10)
		for i := 1; i < 12; i++ {
			w.unreadTopic(fmt.Sprint("t", i), tc.partitions)
			w.pass(1500 * time.Millisecond)
		}
		w.pass(5 * time.Second)
		w.wantMode(state.AssignByCoordinator, "")
		w.wantShares(slices.Repeat([]int{6}, tc.members)...)
	}
}

// A new release of an application reads a further topic, and replaces the members one at a time.
func TestDeployThatAddsATopicEndsEven(t *testing.T) {
	const size = 4
	for _, before := range []string{"a:1", "a:1,b:1", "b:1,c:1"} {
		for _, stopsFirst := range []bool{true, false} {
			w := newViewGroup(t)
			for _, topic := range []string{"a", "b", "c"} {
				w.topic(topic, 12)
			}
			w.join(size, before, predict.Range)
			for _, old := range w.members[:size] {
				if !stopsFirst {
					w.join(1, "a:1,b:1,c:1", predict.Range)
				}
				old.quit(false)
				w.pass(3 * time.Second)
				if stopsFirst {
					w.join(1, "a:1,b:1,c:1", predict.Range)
				}
			}
			w.wantShares(0, 0, 0, 0, 9, 9, 9, 9)
		}
	}
}
