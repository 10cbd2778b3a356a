package partition

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// syncfs reports a writeback error only once, possibly to a round that began before the failed
// write. After such an error, only per-file syncs can be trusted.
func TestVolumeSyncErrorFallsBackToFileSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 3 * replica.VolumeSyncThreshold
		c := newCluster(t, 1, Config{})
		b := c.brokers[1]
		withoutJournal := func(op vfs.Op) error { // so that small appends need the sync
			if op.Kind == vfs.OpCreate && strings.Contains(op.Name, "barnabas.journal") {
				return unix.EPERM
			}
			return nil
		}
		b.stop()
		b.fault.Store(&withoutJournal)
		b.start()
		assignments, items := make([][]int32, partitions), make([]AppendItem, partitions)
		for p := range partitions {
			assignments[p] = []int32{1}
		}
		c.createTopic("t", 1, assignments...)
		eventually(t, "all leaders", func() bool {
			for p := range int32(partitions) {
				if b.m.Leads("t", p) != nil {
					return false
				}
			}
			return true
		})
		volume, err := vfs.OpenVolume(b.disk, "data")
		must(t, err)
		var mu sync.Mutex
		volumeSyncs, failed := 0, false
		disk := func(op vfs.Op) error {
			if op.Kind != vfs.OpSync || op.Name != "data" {
				return withoutJournal(op)
			}
			time.Sleep(time.Microsecond) // until the request's other appends are done
			mu.Lock()
			defer mu.Unlock()
			volumeSyncs++
			if volumeSyncs == 2 {
				failed = true
				return errors.Join(unix.EIO, volume.Sync()) // the logs were written; another program's file was not
			}
			return nil
		}
		b.fault.Store(&disk)
		write := func() {
			for p := range items {
				items[p] = AppendItem{Topic: "t", Partition: int32(p), Records: batchOf(t, "v"), Version: 9}
			}
			for _, res := range b.m.Append(context.Background(), items, -1, time.Minute) {
				if res.Err != nil {
					t.Fatal(res.Err)
				}
			}
		}
		seen := func() (int, bool) {
			mu.Lock()
			defer mu.Unlock()
			return volumeSyncs, failed
		}
		// A round uses syncfs only if it finds enough dirty logs, which depends on scheduling.
		for range 10_000 {
			if _, failed := seen(); failed {
				break
			}
			write()
		}
		for range 5 {
			write()
		}
		if volumeSyncs, failed := seen(); !failed || volumeSyncs != 2 {
			t.Errorf("the file system was synced %d times, the second time with an error: %v", volumeSyncs, failed)
		}
	})
}
