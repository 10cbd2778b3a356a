package partition

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestMoveKeepsItsSourceUnlessTheCopyIsDurable(t *testing.T) {
	for name, kind := range map[string]vfs.OpKind{"write": vfs.OpWriteAt, "sync": vfs.OpSync, "directory sync": vfs.OpSyncDir, "rename": vfs.OpRename} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, Config{Dirs: threeDirs})
				c.createTopic("t", 1, []int32{1})
				b := c.leader("t", 0)
				mustProduce(t, b, "t", 0, five...)
				var failed atomic.Bool
				fault := func(op vfs.Op) error {
					if op.Kind != kind || !strings.Contains(op.Name, "-future") {
						return nil
					}
					failed.Store(true)
					return errors.New("disk error")
				}
				b.fault.Store(&fault)
				from := b.logDir()
				must(t, b.m.MoveReplica("t", 0, b.otherLogDir()))
				time.Sleep(10 * time.Second)
				if !failed.Load() || b.logDir() != from {
					t.Errorf("the replica is in %q, want %q; the copy failed: %v", b.logDir(), from, failed.Load())
				}
				c.wantRecords(5)
			})
		})
	}
}

func TestCorruptLogIsNotMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{Dirs: threeDirs, SegmentBytes: 150, ScrubBytesPerSecond: 1 << 20, ScrubEvery: time.Minute})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		for range 3 {
			mustProduce(t, b, "t", 0, five...)
		}
		to := b.otherLogDir()
		time.Sleep(time.Minute) // let the cache of recent batches expire
		flip(t, b.disk, segmentAt(0), 70)
		eventually(t, "the corruption to be found", func() bool { return b.m.DescribeLogs()[0].Failure != nil })
		before := segmentBytes(t, b)
		must(t, b.m.MoveReplica("t", 0, to))
		time.Sleep(10 * time.Second)
		if !bytes.Equal(segmentBytes(t, b), before) {
			t.Error("the log has changed")
		}
	})
}

func TestRefusedRepairDropsNoRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := fillSegments(t, 150, 1).brokers[1]
		flip(t, b.disk, segmentAt(10), 70)
		before := segmentBytes(t, b)
		expectRefusal := func(ctx context.Context, drop adminapi.OffsetRange, refusal string) {
			t.Helper()
			_, err := b.m.DropCorrupt(ctx, adminapi.RepairRequest{Topic: "t", Drop: []adminapi.OffsetRange{drop}, Force: true})
			if err == nil || !strings.Contains(err.Error(), refusal) || !bytes.Equal(segmentBytes(t, b), before) {
				t.Errorf("got %v, want %q and an unchanged log", err, refusal)
			}
		}
		expectRefusal(t.Context(), adminapi.OffsetRange{First: 10, Last: 10}, "repeat the dry run")
		abandoned, cancel := context.WithCancel(t.Context())
		cancel()
		expectRefusal(abandoned, adminapi.OffsetRange{First: 10, Last: 14}, "canceled")
	})
}
