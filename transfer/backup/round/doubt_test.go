package round

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/claim"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// failRequests fails one kind of request for the keys with a prefix.
func (c *testCluster) failRequests(kind store.Op, prefix string) {
	c.store.Before(func(_ context.Context, op store.Op, key string) error {
		if op == kind && strings.HasPrefix(key, prefix) {
			return store.ErrDenied
		}
		return nil
	})
}

// An empty list of lost tiers is final, and would make consumers skip the evicted records.
func TestLostTiersAreNotSettledWithoutTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newUpgradedCluster(t)
		c.createTopic("tiered", 1)[0].produce(20)
		check(c.leader.own(t.Context()))
		var withoutRow bytes.Buffer
		must(c.state.Snapshot().WriteTo(&withoutRow))
		c.backUp()
		c.state = must(state.Restore(&withoutRow, false))
		c.state.Resume(c.view.Load().Index(), 1, time.Now())
		c.view.Store(c.state.View())
		c.restart()

		expectUndecided := func(want error) {
			t.Helper()
			err := c.leader.findLostTiers(t.Context())
			if !errors.Is(err, want) || c.view.Load().LostTiers() != nil {
				t.Fatalf("got the error %v and the lost tiers %v", err, c.view.Load().LostTiers())
			}
		}
		c.leader.cfg.Store = storetest.New() // an unmounted directory
		expectUndecided(nil)
		c.leader.cfg.Store = c.store
		for _, op := range []store.Op{store.OpList, store.OpGet} {
			c.failRequests(op, format.PointPrefix)
			expectUndecided(store.ErrDenied)
		}
		c.store.Before(nil)
		check(c.leader.findLostTiers(t.Context()))
		for key := range c.partitions {
			check(c.leader.settleLostTiers(t.Context(), []*partition{{key: key, chain: &format.Chain{}, err: store.ErrDenied}}))
		}
		if lost := c.view.Load().LostTiers(); len(lost.GetPartitions()) != 1 {
			t.Errorf("the lost tiers are %v, want one partition", lost)
		}
	})
}

// The empty cluster's points would otherwise replace those that it is about to restore.
func TestTakeOverThatStoredOnlyItsClaimWritesNothing(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, old *testCluster, _ *testPartition) {
		old.backUp()
		c := newCluster(t, "b", old.store)
		self := must(c.leader.identity(t.Context()))
		check(claim.Create(t.Context(), c.store, claim.Claim{Generation: 2, Since: 2, ClusterID: "b", Owner: self.Owner, TakeOver: true}))
		c.expectReadOnly(pb.BackupMode_BACKUP_TAKING_OVER, "did not finish")
	})
}

func TestTakeOverRequiresAChallengeAndAClaim(t *testing.T) {
	for _, failing := range []struct {
		op     store.Op
		prefix string
	}{{store.OpGet, ""}, {store.OpList, ""}, {store.OpPut, "challenge"}, {store.OpGet, "challenge"}, {store.OpPut, "generations/"}} {
		withPartition(t, "plain", func(t *testing.T, old *testCluster, _ *testPartition) {
			old.backUp()
			c := newCluster(t, "b", old.store)
			c.failRequests(failing.op, failing.prefix)
			_, err := c.leader.TakeOver(t.Context(), false)
			claims := c.store.Keys("generations/")
			if !errors.Is(err, store.ErrDenied) || len(claims) != 1 || c.view.Load().Backup().Generation != 0 {
				t.Errorf("without %v: got the error %v and the claims %v", failing, err, claims)
			}
		})
	}
}

func TestPossibleCopyWritesNothingWithoutAChallenge(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.backUp()
		c.started = time.Now().Add(time.Second)
		c.restart()
		c.failRequests(store.OpPut, "")
		err := c.leader.own(t.Context())
		if !errors.Is(err, store.ErrDenied) || c.leader.sole {
			t.Errorf("got the error %v, and the cluster counts as the only copy: %v", err, c.leader.sole)
		}
	})
}

func TestNewBackupRequiresReadableTiers(t *testing.T) {
	withPartition(t, "tiered", func(_ *testing.T, c *testCluster, _ *testPartition) {
		c.backUp()
		c.useStore(storetest.New())
		c.failRequests(store.OpGet, format.ObjectPrefix)
		c.expectReadOnly(pb.BackupMode_BACKUP_ACTIVE, "denied")
	})
}

func TestUnreadablePointsAreNotAbandoned(t *testing.T) {
	for _, op := range []store.Op{store.OpList, store.OpGet} {
		withPartition(t, "plain", func(_ *testing.T, c *testCluster, _ *testPartition) {
			c.backUp()
			c.restart()
			c.failRequests(op, format.PointPrefix)
			c.expectReadOnly(pb.BackupMode_BACKUP_ACTIVE, "denied")
		})
	}
}

func TestLeaderWithoutABarrierChangesNoObject(t *testing.T) {
	withPartition(t, "plain", func(_ *testing.T, c *testCluster, p *testPartition) {
		for range 2 {
			c.backUp()
			p.produce(1)
		}
		c.leader.cfg.Propose = func(_ context.Context, cmd *pb.Command) (*pb.Result, error) {
			if cmd.GetBackupBarrier() != nil {
				return &pb.Result{Code: pb.Code_STALE, Text: "deposed"}, nil
			}
			return c.apply(cmd), nil
		}
		c.expectReadOnly(pb.BackupMode_BACKUP_ACTIVE, "deposed")
	})
}

// A point that is dated back would expire its predecessor early.
func TestUnconfirmedClockDatesNoPointBack(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		previous := c.backUp()
		previous.TimeMs += retention.Milliseconds()
		c.leader.cfg.Date = date.New(synctest.NewClock())
		if got := c.leader.pointTimeMs(); got != previous.TimeMs {
			t.Errorf("got %d, want %d", got, previous.TimeMs)
		}
	})
}

func TestLoserOfARaceKeepsTheWinnersClaim(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.backUp()
		err := claim.Create(t.Context(), c.store, claim.Claim{Generation: 1, ClusterID: "b"})
		if err == nil || !strings.Contains(err.Error(), "has just claimed") {
			t.Errorf("got the error %v", err)
		}
		check(claim.Check(t.Context(), c.store, c.leader.claim))
	})
}

func TestPrefixWithAnUnreadableOwnerIsNotClaimed(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, old *testCluster, _ *testPartition) {
		point := old.backUp()
		c := newCluster(t, "b", storetest.New())
		check(format.WritePoint(t.Context(), c.store, point))
		c.failRequests(store.OpGet, format.PointPrefix)
		c.expectReadOnly(pb.BackupMode_BACKUP_UNCLAIMED, "denied")
	})
}

func TestLowerHighWatermarkDoesNotShortenTheBackup(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		p.history = p.history[:15]
		c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "below the end of the backup")
		if end := firstChain(c.leader.previous).End; end != 20 {
			t.Errorf("the backup ends at %d", end)
		}
	})
}

// Only the original's points may reference the evicted records.
func TestRecoveredClusterReclaimsWithTheOriginalsPoints(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, _ *testPartition) {
		recovered := must(state.Restore(bytes.NewReader(c.view.Load().BackupSnapshot()), false))
		last := c.backUp()
		recovered.Resume(c.view.Load().Index(), 1, time.Now())
		c.state = recovered
		c.registerBrokers("after the recovery")
		c.restart()
		check(c.leader.Reclaim(t.Context(), true))
		if got := c.leader.roots().Continued; got != last.Key() {
			t.Errorf("the backup continues %q, want %s", got, last.Key())
		}
	})
}
