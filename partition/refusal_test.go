package partition

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// A disk refuses every other write of a partition that nobody else can lead. The broker's fetches for other partitions are not given up for that.
func TestRefusalsLeaveFetchesAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 1})
		c.createTopic("t", 1, []int32{1}, []int32{2, 1})
		b := c.leader("t", 0)
		mustProduce(t, c.leader("t", 1), "t", 1, "copied")
		time.Sleep(time.Second)
		before := b.calls.Load()
		for range 100 {
			b.refuseRecords()
			if b.produce("t", 0, 1, time.Second, batchOf(t, "refused")).Err == nil {
				t.Fatal("the disk took it")
			}
			b.fault.Store(nil)
			mustProduce(t, b, "t", 0, "taken")
			time.Sleep(time.Millisecond)
		}
		if n := b.calls.Load() - before; n > 10 {
			t.Errorf("%d fetches during 100 refusals", n)
		}
	})
}

// A leader whose disk refuses records hands over, also while another disk of its broker does not answer.
func TestHandOverWaitsForNoDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{MinISR: 2, Dirs: []Dir{{Path: "data"}, {Path: "hangs"}}})
		b := c.leader("t", 0)
		answers := make(chan struct{})
		defer close(answers)
		fault := func(op vfs.Op) error {
			if strings.HasPrefix(op.Name, "hangs") {
				<-answers
			}
			if op.Kind == vfs.OpWriteAt {
				return brokenLog(op)
			}
			return nil
		}
		b.fault.Store(&fault)
		time.Sleep(2 * time.Second) // the disks are looked at
		if b.produce("t", 0, -1, time.Second, batchOf(t, "refused")).Err == nil {
			t.Fatal("the disk took it")
		}
		eventually(t, "another replica to lead", func() bool { return c.row("t", 0).Leader != b.id })
	})
}
