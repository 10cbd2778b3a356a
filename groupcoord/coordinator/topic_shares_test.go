package coordinator

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// One topic may carry most of the load, so even totals must not cost its even shares where both are possible.
func TestRoundRobinDeployKeepsEachTopicEven(t *testing.T) {
	a := newFleet(t, state.AssignAuto, 6, 3, 3, 3, 3, 3, 3, 1, 1, 1, 1, 1)
	a.oldAssignor = predict.RoundRobin10
	a.launchInTurn(zooKeeperKind, zooKeeperKind, zooKeeperKind)
	for range 6 {
		a.launchInTurn(zooKeeperKind)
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
