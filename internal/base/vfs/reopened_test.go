package vfs

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// dirtyFile has a gibibyte in the page cache, and a disk that writes 50 MB/s.
type dirtyFile struct {
	File
	dirty int64
	err   error
}

func (f *dirtyFile) Name() string         { return "dirty" }
func (f *dirtyFile) Size() (int64, error) { return 1 << 30, nil }
func (f *dirtyFile) Sync() error          { return f.writeBack(0, f.dirty) }

func (f *dirtyFile) writeBack(_, bytes int64) (err error) {
	time.Sleep(time.Duration(bytes) * time.Second / 50e6)
	f.dirty -= bytes
	err, f.err = f.err, nil // the kernel reports it once
	return err
}

type dirtyFS struct {
	FS
	file *dirtyFile
}

func (d dirtyFS) OpenRW(string) (File, error) { return d.file, nil }

func TestLongSyncOfAReopenedFileIsNoStall(t *testing.T) {
	for _, want := range []error{nil, syscall.EIO} {
		synctest.Test(t, func(t *testing.T) {
			inner := &dirtyFile{dirty: 1 << 30, err: want}
			fsys := Tracked(dirtyFS{file: inner})
			f, _ := fsys.OpenRW("dirty")
			done := make(chan error)
			go func() { done <- f.Sync() }()
			time.Sleep(10 * time.Second)
			if stalls := TrackerOf(fsys).DiskStalls(time.Second); len(stalls) > 0 {
				t.Errorf("stalled: %v", stalls)
			}
			if err := <-done; !errors.Is(err, want) || err == nil && inner.dirty != 0 {
				t.Errorf("Sync returned %v and left %d bytes, want %v", err, inner.dirty, want)
			}
		})
	}
}
