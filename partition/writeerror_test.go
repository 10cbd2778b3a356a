package partition

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// Intermittent write errors on one partition do not cancel the broker's fetches for others.
func TestWriteErrorsDoNotRestartReplicaFetches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 1})
		c.createTopic("t", 1, []int32{1}, []int32{2, 1})
		b := c.leader("t", 0)
		mustProduce(t, c.leader("t", 1), "t", 1, "copied")
		time.Sleep(time.Second)
		before := b.calls.Load()
		for range 100 {
			b.failLogWrites()
			if b.produce("t", 0, 1, time.Second, batchOf(t, "refused")).Err == nil {
				t.Fatal("the write succeeded despite the disk error")
			}
			b.fault.Store(nil)
			mustProduce(t, b, "t", 0, "taken")
			time.Sleep(time.Millisecond)
		}
		if n := b.calls.Load() - before; n > 10 {
			t.Errorf("%d fetches during 100 write errors", n)
		}
	})
}

// A leader with write errors hands over even while another of its disks hangs.
func TestHandOverWaitsForNoDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{MinISR: 2, Dirs: []Dir{{Path: "data"}, {Path: "hangs"}}})
		b := c.leader("t", 0)
		b.stopCaching()
		unblock := make(chan struct{})
		defer close(unblock)
		fault := func(op vfs.Op) error {
			if strings.HasPrefix(op.Name, "hangs") {
				<-unblock
			}
			if op.Kind == vfs.OpWriteAt {
				return brokenLog(op)
			}
			return nil
		}
		b.fault.Store(&fault)
		time.Sleep(2 * time.Second) // let the periodic disk check block
		if b.produce("t", 0, -1, time.Second, batchOf(t, "refused")).Err == nil {
			t.Fatal("the write succeeded despite the disk error")
		}
		eventually(t, "another replica to lead", func() bool { return c.partitionState("t", 0).Leader != b.id })
	})
}
