package round

import (
	"slices"
	"testing"
	"time"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

func (c *testCluster) storedHead() format.Head { return must(format.ReadHead(c.t.Context(), c.store)) }

func (c *testCluster) setBackupState(change func(*pb.BackupState)) {
	b := c.view.Load().Backup()
	change(b)
	c.do(&pb.Command{Body: &pb.Command_SetBackupState{SetBackupState: &pb.SetBackupState{State: b}}})
}

// A challenger takes both from the head.
func TestHeadOfAnIdleClusterFollowsItsAddressesAndPollPeriod(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.backUp()
		c.restartWith(func(cfg *Config) { cfg.Interval = time.Second })
		if c.backUp(); c.storedHead().PollMs != 1000 {
			t.Errorf("%+v", c.storedHead())
		}
		c.moveTo("new")
		if c.backUp(); !slices.Equal(c.storedHead().Addresses, []string{"new:9092", "new:9093"}) {
			t.Errorf("%+v", c.storedHead())
		}
	})
}

func TestClusterRecognizesItsHeadAfterManyFailedWriters(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		p.produce(1)
		c.failRequests(store.OpPut, format.HeadKey)
		for range maxWriters + 1 {
			c.restart()
			c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "denied")
		}
		c.store.Before(nil)
		c.restart()
		c.backUp()
		if n := len(c.view.Load().Backup().HeadWriters); n != maxWriters {
			t.Errorf("the metadata has %d writers", n)
		}
	})
}

func TestRefusalToWriteEndsWithItsURL(t *testing.T) {
	for _, mode := range []pb.BackupMode{pb.BackupMode_BACKUP_DRILL, pb.BackupMode_BACKUP_SUPERSEDED} {
		withPartition(t, "plain", func(_ *testing.T, c *testCluster, _ *testPartition) {
			c.backUp()
			c.setBackupState(func(b *pb.BackupState) { b.Mode, b.Store = mode, "memory://another" })
			c.restart()
			c.checkPoint(c.backUp())
		})
	}
}

func TestClusterThatMovesToAForeignPrefixIsNotSuperseded(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.backUp()
		other := newCluster(t, "b", storetest.New())
		other.backUp()
		c.useStore(other.store)
		c.expectReadOnly(pb.BackupMode_BACKUP_FOREIGN, "belongs to another cluster")
		if err := reclaim(c); err == nil {
			t.Error("the cluster took over a prefix that never held its backup")
		}
		c.setBackupState(func(b *pb.BackupState) { b.Mode = pb.BackupMode_BACKUP_DRILL })
		c.expectReadOnly(pb.BackupMode_BACKUP_DRILL, "")
	})
}

func TestCopyDoesNotReplaceALostClaim(t *testing.T) {
	withPartition(t, "plain", func(_ *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		other := c.clone()
		p.produce(1)
		c.backUp()
		c.remove("generations/1")
		other.expectReadOnly(pb.BackupMode_BACKUP_SUPERSEDED, "another copy of this cluster")
	})
}

func TestRecoveredClusterDoesNotWaitForAnOriginalWithoutPoints(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.failRequests(store.OpPut, format.PointPrefix)
		c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "denied")
		c.store.Before(nil)
		c.recoverMetadata()
		if p := c.backUp(); p.Round.Generation != 2 {
			t.Errorf("the point is %s", p.Name())
		}
	})
}

func TestTakeOverIsResumedOnlyByItsClusterAndOnlyUntilItEnds(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, old *testCluster, _ *testPartition) {
		expect := func(c *testCluster, want int64) {
			t.Helper()
			if got := must(c.leader.TakeOver(t.Context(), false)); got != want {
				t.Fatalf("generation %d, want %d", got, want)
			}
		}
		first, second := newCluster(t, "b", old.store), newCluster(t, "c", old.store)
		began := time.Now()
		if expect(first, 1); time.Since(began) > 0 {
			t.Error("the owner of an unused prefix was challenged")
		}
		expect(first, 1)
		expect(second, 2)
		second.setBackupState(func(b *pb.BackupState) { b.Mode = pb.BackupMode_BACKUP_ACTIVE })
		expect(second, 3)
	})
}
