package logdir

import (
	"log/slog"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
)

// While a deleted topic is within its delay, Short is called on the same tick as Check. Both test a full
// disk by writing a file.
func TestFullDiskRecoversWhileItIsAskedForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const syncTime, diskSize = 10 * time.Millisecond, 1 << 40
		slowSyncs := func(op vfs.Op) error {
			if op.Kind == vfs.OpSync {
				time.Sleep(syncTime)
			}
			return nil
		}
		e := &env.Env{
			FS: vfs.WithFaults(vfs.NewMem(nil), slowSyncs), Clock: synctest.NewClock(), Log: slog.New(slog.DiscardHandler),
			Disk: func(string) (total, usable int64) { return diskSize, diskSize },
		}
		e.RetryFailed = 3 * time.Second
		s := NewSet(e, []string{"/data"})
		s.Events = Events{SpaceChanged: func() {}, Unwritable: func() {}}
		d := s.All[0]
		err := d.open()
		if err != nil {
			t.Fatal(err)
		}

		d.MarkFull(syscall.ENOSPC)
		for range e.RetryFailed / time.Second {
			time.Sleep(time.Second)
			var asking sync.WaitGroup
			asking.Go(func() { d.Short() })
			time.Sleep(syncTime / 2)
			d.Check()
			asking.Wait()
		}
		if d.Full() != nil {
			t.Errorf("the disk still counts as full after it has had space for %v", e.RetryFailed)
		}
	})
}
