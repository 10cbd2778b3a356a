package process

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// A server that is missed would be taken for stopped.
func TestLockIsFoundWhileOthersComeAndGo(t *testing.T) {
	t.Run("within a page", func(t *testing.T) { findLocksBesideChangingOnes(t, 20) })
	t.Run("several pages", func(t *testing.T) { findLocksBesideChangingOnes(t, 100) })
}

func findLocksBesideChangingOnes(t *testing.T, count int) {
	dir := t.TempDir()
	create := func(from, to int) (files []*os.File) {
		for i := from; i < to; i++ {
			f, err := os.Create(filepath.Join(dir, strconv.Itoa(i)))
			must(t, err)
			t.Cleanup(func() { f.Close() })
			files = append(files, f)
		}
		return files
	}
	held, changing := create(0, count), create(count, count+4)
	for _, f := range held {
		must(t, unix.Flock(int(f.Fd()), unix.LOCK_EX))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var others sync.WaitGroup
	defer others.Wait()
	defer cancel()
	others.Go(func() {
		for ctx.Err() == nil {
			for _, how := range []int{unix.LOCK_EX, unix.LOCK_UN} {
				for _, f := range changing {
					if err := unix.Flock(int(f.Fd()), how); err != nil {
						t.Error(err)
						return
					}
				}
			}
		}
	})
	for range 600 / count {
		for _, f := range held {
			_, err := Locking(f.Name())
			must(t, err)
		}
	}
}
