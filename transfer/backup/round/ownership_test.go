package round

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/restore"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// expectReadOnly checks that neither a collection nor a round changes the store.
func (c *testCluster) expectReadOnly(mode pb.BackupMode, text string) {
	c.t.Helper()
	before := c.store.Keys("")
	time.Sleep(2 * retention)
	_ = c.leader.collect(c.t.Context())
	c.expectFailure(mode, text)
	if after := c.store.Keys(""); !slices.Equal(before, after) {
		c.t.Errorf("the store changed from %v to %v", before, after)
	}
}

func (c *testCluster) restores() *restore.Service {
	cfg := c.leader.cfg
	return &restore.Service{Store: cfg.Store, Location: cfg.Location, View: cfg.View, Propose: cfg.Propose, TakeOver: c.leader.TakeOver,
		PlaceReplicas: func(string, int32, int32) ([]*pb.Assignment, error) {
			return []*pb.Assignment{{Replicas: []int32{0, 1}}}, nil
		}}
}

func TestForeignPrefixIsLeftAlone(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.backUp()
		for range 2 {
			for _, clusterID := range []string{"a", "b"} {
				newCluster(t, clusterID, c.store).expectReadOnly(pb.BackupMode_BACKUP_FOREIGN, "belongs to another cluster")
			}
			check(c.store.Delete(t.Context(), "generations/1")) // the points alone protect it too
		}
		c.checkPoint(c.backUp())
	})
}

func TestTakeOverDeposesTheOwnerAndContinuesItsChains(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, old *testCluster, p *testPartition) {
		old.backUp()
		p.produce(1)
		last := old.backUp()
		c := newCluster(t, "b", old.store)
		must(c.leader.TakeOver(t.Context(), false))
		p.produce(1)
		old.expectReadOnly(pb.BackupMode_BACKUP_SUPERSEDED, "has taken over")
		c.restart()
		c.expectReadOnly(pb.BackupMode_BACKUP_TAKING_OVER, "did not finish")

		must(c.restores().Cluster(t.Context(), backupapi.Request{TakeOver: true}))
		if point := c.backUp(); point.Round.Generation != 2 || firstChain(point).End != 21 || firstChain(point).Manifest != firstChain(last).Manifest {
			t.Errorf("the point during the download is %+v", point)
		}
	})
}

func TestTakeOverDuringUploadPreventsEviction(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		other := newCluster(t, "b", c.store)
		p.beforeRead = func() { must(other.leader.TakeOver(t.Context(), true)) }
		c.expectFailure(pb.BackupMode_BACKUP_SUPERSEDED, "has taken over")
		if row := p.tier(); row.End != 0 {
			t.Errorf("row %+v was committed", row)
		}
	})
}

func TestStoreWithoutConditionalWritesIsRefused(t *testing.T) {
	withPartition(t, "plain", func(_ *testing.T, c *testCluster, _ *testPartition) {
		c.store.IgnoreConditions()
		c.expectFailure(pb.BackupMode_BACKUP_UNCLAIMED, "conditional writes")
	})
}

func TestBrokerWithAnotherStoreUploadsNothing(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		p.produce(20)
		unmounted := storetest.New()
		c.uploaders[0].Store = unmounted
		c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "different object stores")
		if unmounted.Requests(store.OpPut) > 0 || p.tier().End != 20 {
			t.Errorf("the broker wrote %v, and the row is %+v", unmounted.Keys(""), p.tier())
		}
	})
}

func TestChangedURL(t *testing.T) {
	withPartition(t, "plain", func(_ *testing.T, c *testCluster, _ *testPartition) {
		c.backUp()
		c.useStore(storetest.New())
		c.checkPoint(c.backUp())
	})
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		p.evictBelow(20)
		old := c.store
		c.useStore(storetest.New())
		c.expectReadOnly(pb.BackupMode_BACKUP_UNCLAIMED, "copy all objects")
		for _, key := range old.Keys("") {
			check(c.store.Put(t.Context(), key, must(old.Get(t.Context(), key))))
		}
		p.produce(20)
		c.backUp()
		c.checkStore()
	})
}

// After `cluster recover`, the row's manifest may be deleted and later records may be evicted.
func TestStaleRowCatchesUpFromTheNewestPoint(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		p.evictBelow(20)
		c.do(&pb.Command{Body: &pb.Command_CommitTiers{CommitTiers: &pb.CommitTiers{Partitions: []*pb.TierCommit{{
			TopicId: p.key.Topic[:], PreviousManifest: p.tier().Manifest, Tier: &pb.Tier{End: 5, Manifest: "objects/deleted"}}}}}})
		c.restart()
		if c.backUp(); p.tier().End != 20 {
			t.Errorf("the row is %+v", p.tier())
		}
		c.checkStore()
	})
}

func TestRowLostInRecoveryIsRebuilt(t *testing.T) {
	for _, recovered := range []bool{true, false} {
		withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
			withoutRow := must(state.Restore(bytes.NewReader(c.view.Load().BackupSnapshot()), false))
			c.backUp()
			p.evictBelow(15)
			want := state.Tier{Start: 15, End: 20}
			if recovered {
				withoutRow.Resume(c.view.Load().Index(), 1, time.Now())
				c.state, want.Start = withoutRow, 0
				c.registerBrokers("after the recovery")
				c.restart()
				time.Sleep(2 * interval)
			}
			c.configure("tiered", "remote.storage.enable=false", fmt.Sprint("remote.log.delete.on.disable=", !recovered))
			c.backUp()
			c.backUp()
			c.configure("tiered", "remote.storage.enable=true")
			if c.backUp(); p.tier().Start != want.Start || p.tier().End != want.End {
				t.Errorf("recovered %v: the row is %+v, want %+v", recovered, p.tier(), want)
			}
		})
	}
}

// The mount point of a directory looks like an unused prefix while it is not mounted.
func TestVanishedBackupIsReported(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		mounted, location := c.store, c.leader.cfg.Location
		c.useStore(storetest.New())
		c.leader.cfg.Location = location
		p.produce(1)
		c.expectReadOnly(pb.BackupMode_BACKUP_UNCLAIMED, "mount the same shared file system")
		c.useStore(mounted)
		if point := c.backUp(); point.Round.Generation != 1 {
			t.Errorf("%s does not continue the backup", point.Name())
		}
	})
}

func TestTakeOverOfARunningOwnerNeedsForceAndIsReversible(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		refused := func(err error, text string) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), text) {
				t.Fatalf("got the error %v, want %q", err, text)
			}
		}
		c.backUp()
		p.evictBelow(20)
		other := newCluster(t, "b", c.store)
		refused(other.leader.Reclaim(t.Context(), true), "never held")
		c.whileAnswering(func() {
			_, err := other.restores().Cluster(t.Context(), backupapi.Request{TakeOver: true})
			refused(err, "still running")
			c.backUp()
			must(other.restores().Cluster(t.Context(), backupapi.Request{TakeOver: true, Force: true}))
		})
		other.deleteTopic("tiered")
		other.backUp()
		other.collectAll()
		p.produce(20)
		c.expectFailure(pb.BackupMode_BACKUP_SUPERSEDED, "backup take-over")
		other.whileAnswering(func() {
			refused(c.leader.Reclaim(t.Context(), false), "still running")
			check(c.leader.Reclaim(t.Context(), true))
		})
		c.backUp()
		c.expectRestorable()
		c.store.Hide(func(key string) bool { return key == "generations/3" })
		other.expectReadOnly(pb.BackupMode_BACKUP_SUPERSEDED, "has taken over")
	})
}

func TestTakeOverDuringASweepPreventsDeletion(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		check(c.store.Put(t.Context(), c.backUp().Round.NewKey(format.PackKind), nil))
		check(c.leader.collect(t.Context()))
		time.Sleep(deleteDelay)
		c.store.After(func(ctx context.Context, _ store.Op, key string) (err error) {
			if key == format.ObjectPrefix {
				_, err = newCluster(t, "b", c.store).leader.TakeOver(ctx, true)
			}
			return err
		})
		if check(c.leader.collect(t.Context())); c.store.Requests(store.OpDelete) > 0 {
			t.Error("the former owner deleted an object")
		}
	})
}
