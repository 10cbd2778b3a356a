package round

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

func (c *testCluster) healthy() bool {
	b := c.view.Load().Backup()
	return b.Mode == pb.BackupMode_BACKUP_ACTIVE && b.Error == ""
}

func (c *testCluster) expectError(text string) {
	c.t.Helper()
	if got := c.view.Load().Backup().Error; !strings.Contains(got, text) {
		c.t.Fatalf("the status has the error %q, want %q", got, text)
	}
}

// expectRestorable requires a healthy status, and reads back the tier rows and the point that a
// restore would choose, which must be the cluster's last.
func (c *testCluster) expectRestorable() {
	c.t.Helper()
	v := c.view.Load()
	info := must(format.Select(must(format.ListPoints(c.t.Context(), c.store)), backupapi.Selector{}))
	if !c.healthy() || info.Key() != v.Backup().Point {
		c.t.Fatalf("a restore would use %s, and the status is %v", info.Name(), v.Backup())
	}
	c.checkPoint(must(format.ReadPoint(c.t.Context(), c.store, info.Key())))
	for key, row := range v.Tiers {
		if row.Start < row.End {
			c.partitions[key].checkRow(row)
		}
	}
}

func (p *testPartition) evictionHeld() bool { return p.c.view.Load().EvictionHeld(p.key.Topic) }

// objectAt returns the key of the object that holds an offset of the first partition.
func (c *testCluster) objectAt(offset id.Offset) string {
	for b, err := range firstChain(c.leader.previous).Blocks(c.t.Context(), c.store, offset) {
		return must(b, err).Key
	}
	panic("the offset is not backed up")
}

func (c *testCluster) remove(key string)   { check(c.store.Delete(c.t.Context(), key)) }
func (c *testCluster) corrupt(key string)  { c.store.Corrupt(key) }
func (c *testCluster) truncate(key string) { check(c.store.Put(c.t.Context(), key, []byte("x"))) }

func (c *testCluster) copyTo(s *storetest.Memory, prefix string) {
	for _, key := range c.store.Keys(prefix) {
		check(s.Put(c.t.Context(), key, must(c.store.Get(c.t.Context(), key))))
	}
}

func TestLostObjectIsReportedAndUploadedAgain(t *testing.T) {
	for _, topic := range []string{"plain", "tiered", "compacted"} {
		for _, kind := range []string{"point", "snapshot", "manifest", "segment", "pack"} {
			for _, damage := range []func(*testCluster, string){(*testCluster).remove, (*testCluster).corrupt, (*testCluster).truncate} {
				withPartition(t, topic, func(t *testing.T, c *testCluster, p *testPartition) {
					c.backUp()
					p.evictBelow(p.tier().End)
					p.produce(21)
					c.backUp()
					p.produce(1)
					point := c.backUp()
					if topic == "compacted" {
						p.compact(0)
					}
					c.leader.check(t.Context()) // fills the cache
					key := map[string]string{"point": point.Key(), "snapshot": point.Snapshot, "manifest": firstChain(point).Manifest.Key,
						"segment": c.objectAt(25), "pack": c.objectAt(41)}[kind]
					damage(c, key)
					c.leader.check(t.Context())
					c.expectError(key)
					if want := topic == "tiered" && (kind == "manifest" || kind == "segment"); p.evictionHeld() != want {
						t.Errorf("%s without %s: eviction is held: %v", topic, key, !want)
					}
					c.restart()
					c.backUp()
					if c.expectRestorable(); p.evictionHeld() {
						t.Errorf("%s: eviction is still held after the repair of %s", topic, key)
					}
				})
			}
		}
	}
}

func TestSamplesReachEveryObjectOfAPagedManifest(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		p.produce(11 * format.PageSegments)
		c.backUp()
		p.evictBelow(20)
		c.corrupt(c.objectAt(100))
		c.remove(must(format.ReadManifest(t.Context(), c.store, p.tier().Manifest)).Pages[1].Key)
		for range 3 {
			c.leader.check(t.Context())
		}
		c.expectError("2 objects")
		c.backUp()
		c.expectRestorable()
	})
}

func TestCheckReadsSuspectsBesideItsSample(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		p.produce(1000)
		c.backUp()
		c.leader.Suspect(c.objectAt(1000)) // intact
		for i := range id.Offset(10) {
			c.corrupt(c.objectAt(100 * i))
			c.leader.Suspect(c.objectAt(100 * i))
		}
		c.leader.check(t.Context())
		c.expectError("10 objects")
	})
}

func TestLossOfEvictedRecordsIsReportedUntilARemedy(t *testing.T) {
	for _, putBack := range []bool{true, false} {
		withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
			c.backUp()
			p.evictBelow(20)
			key := c.objectAt(0)
			c.corrupt(key)
			c.leader.check(t.Context())
			time.Sleep(time.Hour)
			c.restart()
			c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "records below offset 5")
			if _, err := c.leader.Create(t.Context()); err == nil || c.age() < time.Hour || p.evictionHeld() {
				t.Errorf("Create returned %v, and the status is %v", err, c.view.Load().Backup())
			}
			if putBack {
				c.corrupt(key) // inverts the byte again
			} else {
				p.deleteBelow(5)
			}
			must(c.leader.Create(t.Context()))
			c.expectRestorable()
		})
	}
}

func TestIncompleteCopyOfTheStoreIsCompletedByTheFirstRound(t *testing.T) {
	for _, topic := range []string{"plain", "tiered"} {
		withPartition(t, topic, func(_ *testing.T, c *testCluster, p *testPartition) {
			c.backUp()
			p.evictBelow(p.tier().End)
			moved := storetest.New()
			c.copyTo(moved, "")
			p.produce(21)
			c.backUp()
			c.copyTo(moved, format.PointPrefix)
			c.useStore(moved)
			c.backUp()
			c.expectRestorable()
		})
	}
}

func TestShortListingStopsDeletionAndHidesNoPoint(t *testing.T) {
	for hidden := range 3 {
		withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
			older := c.backUp()
			p.produce(20)
			newest := c.backUp()
			key := []string{older.Key(), newest.Key(), older.Snapshot}[hidden]
			check(c.store.Put(t.Context(), older.Round.NewKey(format.PackKind), nil))
			c.store.Hide(func(k string) bool { return k == key })
			c.restart()
			c.run()
			time.Sleep(5*deleteDelay + time.Second)
			c.expectError(key + " exists, but is not listed")
			if points := must(format.ListPoints(t.Context(), c.store)); len(points) != 2 || c.store.Requests(store.OpDelete) > 0 {
				t.Errorf("without %s: the points are %v after %d deletions", key, points, c.store.Requests(store.OpDelete))
			}
			c.store.Hide(nil)
			time.Sleep(5 * deleteDelay)
			c.expectRestorable()
			c.checkNoOrphans()
		})
	}
}

func TestRestoreNeverChoosesAnOlderPointSilently(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		p.produce(1)
		newest := c.backUp()
		c.remove(newest.Key())
		restores, req := newCluster(t, "b", c.store).restores(), backupapi.Request{Drill: true, DryRun: true}
		if _, err := restores.Cluster(t.Context(), req); err == nil || !strings.Contains(err.Error(), "--at") {
			t.Errorf("without the newest point: %v", err)
		}
		c.remove(format.HeadKey)
		if warnings := must(restores.Cluster(t.Context(), req)).Warnings; !strings.Contains(fmt.Sprint(warnings), newest.Snapshot) {
			t.Errorf("without the head too, the warnings are %q", warnings)
		}
	})
}

func TestSweepsReadEachManifestOnce(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		var reads atomic.Int32
		for range 5 {
			p.produce(20)
			c.backUp()
			c.store.Before(func(_ context.Context, _ store.Op, key string) error {
				if strings.HasSuffix(key, ".manifest") {
					reads.Add(1)
				}
				return nil
			})
			check(c.leader.collect(t.Context()))
			c.store.Before(nil)
		}
		if reads.Load() != 5 {
			t.Errorf("the sweeps read 5 manifests with %d requests", reads.Load())
		}
	})
}
