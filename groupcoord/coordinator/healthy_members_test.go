package coordinator

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A starting consumer reads nothing while it waits for a Kafka-protocol member, so the other holders of its
// share must not release before that one.
func TestConsumersKeepReadingWhileANewcomerWaits(t *testing.T) {
	for _, kind := range []string{classicKind, consumerKind} {
		for _, batch := range []time.Duration{4 * time.Second, 30 * time.Second} {
			a := newFleet(t, state.AssignAuto, 12)
			a.launchSequentially(zooKeeperKind, zooKeeperKind, kind)
			a.setHung("M0", true)
			a.launch(zooKeeperKind)
			a.wantUnreadAtMost(0, batch)
			a.setHung("M0", false)
			a.pass(5 * time.Second)
			a.wantShares(3, 3, 3)
			if n := a.members[2].rebalances; n != 1 {
				t.Errorf("%s, batch of %v: the newcomer rebalanced %d times", kind, batch, n)
			}
		}
	}
}

// A join that leaves no partition unread does not show partial maps to the listeners of running consumers.
func TestJoinAloneCausesNoInterimGeneration(t *testing.T) {
	for _, kind := range []string{classicKind, consumerKind} {
		a := newFleet(t, state.AssignByClient, 12)
		a.launchSequentially(zooKeeperKind, kind)
		a.members[0].needsAll = true
		a.setHung("M0", true)
		a.launch(zooKeeperKind)
		a.wantUnreadAtMost(0, 30*time.Second)
		a.setHung("M0", false)
		a.pass(5 * time.Second)
		a.wantShares(4, 4)
		if a.failures > 0 {
			t.Errorf("%s: %d attempts failed", kind, a.failures)
		}
	}
}
