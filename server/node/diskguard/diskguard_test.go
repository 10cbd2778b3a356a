package diskguard

import (
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestAbandonedOperationsAreHarmless(t *testing.T) {
	name := filepath.Join("disk", "file")
	for kind, c := range map[vfs.OpKind]struct {
		op     func(*FS, vfs.File, []byte) error
		stored string
	}{
		vfs.OpWriteAt: {func(_ *FS, f vfs.File, p []byte) error { _, err := f.WriteAt(p, 0); return err }, "new"},
		vfs.OpReadAt:  {func(_ *FS, f vfs.File, p []byte) error { _, err := f.ReadAt(p, 0); return err }, "old"},
		vfs.OpSync:    {func(_ *FS, f vfs.File, _ []byte) error { return f.Sync() }, "old"},
		vfs.OpOpen:    {func(g *FS, _ vfs.File, _ []byte) error { _, err := g.Open(name); return err }, "old"},
	} {
		synctest.Test(t, func(t *testing.T) {
			expect := func(what string, got, want error) {
				t.Helper()
				if !errors.Is(got, want) {
					t.Errorf("hung %v: %s: got %v, want %v", kind, what, got, want)
				}
			}
			mem, responds := vfs.NewMem(time.Now), make(chan struct{})
			expect("setup", errors.Join(mem.MkdirAll("disk"), vfs.WriteFileAtomic(mem, name, []byte("old"))), nil)
			var descriptors atomic.Int32
			g := New(vfs.WithFaults(mem, func(op vfs.Op) error {
				if op.Kind == kind {
					<-responds
				}
				switch op.Kind {
				case vfs.OpOpen, vfs.OpOpenRW:
					descriptors.Add(1)
				case vfs.OpClose:
					descriptors.Add(-1)
				}
				return nil
			}), []string{"disk"})
			f, err := g.OpenRW(name)
			expect("open", err, nil)

			buffer, result := []byte("new"), make(chan error)
			go func() { result <- c.op(g, f, buffer) }()
			synctest.Wait()
			g.Dir(name).Fail()
			expect("the pending operation", <-result, ErrDiskStalled)
			copy(buffer, "own")
			g.Dir(name).Resume()
			expect("an operation that would overtake it", g.Remove(name), ErrDiskStalled)
			expect("another directory", g.MkdirAll("disk2"), nil)

			close(responds)
			synctest.Wait()
			g.Dir(name).Resume()
			stored, err := vfs.ReadFile(g, name)
			expect("read after the recovery", err, nil)
			expect("sync of the old handle", f.Sync(), ErrDiskStalled)
			expect("close of the old handle", f.Close(), ErrDiskStalled)
			synctest.Wait()
			if string(stored) != c.stored || string(buffer) != "own" || descriptors.Load() != 0 {
				t.Errorf("hung %v: the file has %q, the caller's buffer %q, and %d descriptors are open", kind, stored, buffer, descriptors.Load())
			}
		})
	}
}
