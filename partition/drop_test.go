package partition

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// dropCorrupt repairs t-0 after a dry run, which must predict the dropped offsets and change nothing.
func dropCorrupt(t *testing.T, c *cluster, want ...adminapi.OffsetRange) adminapi.Repair {
	t.Helper()
	b := c.leader("t", 0)
	before := segmentBytes(t, b)
	plan, err := b.m.DropCorrupt(t.Context(), adminapi.RepairRequest{Topic: "t", DryRun: true})
	if err != nil || !slices.Equal(plan.Drop, want) || !bytes.Equal(before, segmentBytes(t, b)) {
		t.Fatalf("dry run: %+v, %v; want %v and an unchanged log", plan, err, want)
	}
	done, err := b.m.DropCorrupt(t.Context(), adminapi.RepairRequest{Topic: "t", Drop: want})
	must(t, err)
	return done
}

// wantHealed waits until all replicas of t-0 are healthy and identical.
func wantHealed(t *testing.T, c *cluster, records int) {
	t.Helper()
	replicas := c.partitionState("t", 0).Replicas
	c.waitISR("t", 0, len(replicas))
	leader := c.leader("t", 0)
	if got, err := leader.read("t", 0, 0); err != nil || len(got) != records {
		t.Errorf("read %d of %d records: %v", len(got), records, err)
	}
	for _, n := range replicas {
		b := c.brokers[n]
		if why := b.m.DescribeLogs()[0].Failure; why != nil || len(b.m.Unknown()) > 0 || !bytes.Equal(segmentBytes(t, b), segmentBytes(t, leader)) {
			t.Errorf("broker %d differs from the leader, or reports %v, %v", n, why, b.m.Unknown())
		}
	}
}

func TestCorruptBatchWithoutCopyCostsOnlyThatBatch(t *testing.T) {
	size := len(batchOf(t, five...))
	for _, it := range []struct{ replicas, batch, within int }{{1, 0, 7}, {1, 39, 70}, {3, 13, 70}, {3, 39, 70}, {2, 10, 9}} {
		t.Run(fmt.Sprint(it), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fillSegments(t, int64(10*size), []int32{1, 2, 3}[:it.replicas]...)
				for b := range id.BrokerID(it.replicas) {
					flip(t, c.brokers[b+1].disk, segmentAt(it.batch/10*50), int64(it.batch%10*size+it.within))
				}
				corrupt := segmentBytes(t, c.brokers[1])[it.batch*size:][:size]
				time.Sleep(90 * time.Second)
				b := c.leader("t", 0)
				if why := fmt.Sprint(b.m.DescribeLogs()[0].Failure); !strings.Contains(why, "barnabas topic repair t:0") {
					t.Errorf("no remedy in %q", why)
				}
				first := id.Offset(5 * it.batch)
				done := dropCorrupt(t, c, adminapi.OffsetRange{First: first, Last: first + 4})
				b.keepsISR = true
				b.crash(rand.New(rand.NewPCG(1, 1)), 0)
				b.start()
				if kept, err := vfs.ReadFile(b.disk, fmt.Sprintf("%s/%020d.log.damaged", done.SetAside, first)); !bytes.Equal(kept, corrupt) {
					t.Errorf("the corrupt bytes were not set aside: %v", err)
				}
				wantHealed(t, c, 195)
			})
		})
	}
}

// The leader lost a whole segment. The follower has all of it but the batch that hides the others.
func TestRepairCopiesWhatAnotherReplicaCanRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		size := len(batchOf(t, five...))
		c := fillSegments(t, int64(10*size), 1, 2)
		leader, follower := c.brokers[1], c.brokers[2]
		c.stopAndFence(2, 1)
		must(t, leader.disk.Remove(segmentAt(50)))
		flip(t, follower.disk, segmentAt(50), int64(2*size+9))
		leader.start()
		if _, err := c.leader("t", 0).m.DropCorrupt(t.Context(), adminapi.RepairRequest{Topic: "t", DryRun: true}); err == nil {
			t.Error("the repair does not wait for the other replica")
		}
		follower.start()
		time.Sleep(90 * time.Second)
		dropCorrupt(t, c, adminapi.OffsetRange{First: 60, Last: 64})
		wantHealed(t, c, 195)
	})
}

func TestRepairReportsTheNextCorruptSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fillSegments(t, 150, 1)
		flip(t, c.brokers[1].disk, segmentAt(10), 70)
		flip(t, c.brokers[1].disk, segmentAt(100), 70)
		if !dropCorrupt(t, c, adminapi.OffsetRange{First: 10, Last: 14}).More || dropCorrupt(t, c, adminapi.OffsetRange{First: 100, Last: 104}).More {
			t.Error("only the first repair should report more corruption")
		}
		wantHealed(t, c, 190)
	})
}

func TestCorruptHeaderFoundByCrashRecoveryCostsOnlyThatBatch(t *testing.T) {
	for _, replicas := range [][]int32{{1}, {1, 2, 3}} {
		synctest.Test(t, func(t *testing.T) {
			c := fillSegments(t, 1<<20, replicas...)
			for _, n := range replicas {
				b := c.brokers[id.BrokerID(n)]
				b.keepsISR = true
				b.crash(rand.New(rand.NewPCG(1, 1)), 0)
				b.emptyJournal()
				flip(t, b.disk, segmentAt(0), int64(3*len(batchOf(t, five...))+9))
			}
			for _, n := range replicas {
				c.brokers[id.BrokerID(n)].start()
			}
			time.Sleep(20 * time.Second)
			dropCorrupt(t, c, adminapi.OffsetRange{First: 15, Last: 19})
			wantHealed(t, c, 195)
		})
	}
}
