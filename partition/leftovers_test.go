package partition

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// A broker loses power at each step of creating a log, and the topic is deleted before it restarts.
// No files remain.
func TestPartlyCreatedLogsAreDeletedWithTheirTopic(t *testing.T) {
	for step, completed := int32(0), false; !completed; step++ {
		for _, keep := range []float64{0, 0.5, 1} {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 2, Config{})
				b := c.brokers[1]
				time.Sleep(time.Second)
				var done atomic.Int32
				off := func(vfs.Op) error {
					if done.Add(1) > step {
						return unix.EIO
					}
					return nil
				}
				b.fault.Store(&off)
				c.createTopic("t", 1, []int32{2, 1})
				synctest.Wait()
				completed = done.Load() <= step
				b.crash(rand.New(rand.NewPCG(uint64(step), 0)), keep)
				b.fault.Store(nil)
				c.fence(1, true)
				c.deleteTopic("t")
				b.start()
				time.Sleep(time.Minute)
				if dirs := b.dirs(); len(dirs) > 0 || len(b.m.Unknown()) > 0 {
					t.Errorf("after %d steps, keeping %v of what was not synced: it has %v, and reports %v", step, keep, dirs, b.m.Unknown())
				}
			})
		}
	}
}

// A directory without a topic ID may be named like a partition by coincidence.
func TestForeignDirectoriesAreKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		b := c.brokers[1]
		b.stop()
		must(t, b.disk.MkdirAll("data/backup-1"))
		must(t, vfs.WriteFileAtomic(b.disk, "data/backup-1/notes", nil))
		b.start()
		time.Sleep(time.Minute)
		if !slices.Contains(b.dirs(), "backup-1") || len(b.m.Unknown()) != 1 {
			t.Errorf("it has %v, and reports %v", b.dirs(), b.m.Unknown())
		}
	})
}
