package backend

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

func TestDirectoryContract(t *testing.T) {
	testContract(t, func(t *testing.T) store.Store {
		return open(t, objectstore.FileURL(filepath.Join(t.TempDir(), "new", "back ups")))
	})
}

func TestDirectoryContractInMemory(t *testing.T) {
	testContract(t, func(t *testing.T) store.Store {
		share := vfs.NewMem(nil)
		must(t, share.MkdirAll("/share"))
		c := newClient(newDirectory(vfs.WithMount(vfs.NewMem(nil), "/share", share), "/share/store"), objectstore.Store{Timeout: 5 * time.Minute})
		t.Cleanup(c.Close)
		return c
	})
}

// An operator may move a part of the store to another disk.
func TestDeleteSparesLinkedDirectories(t *testing.T) {
	root := t.TempDir()
	must(t, os.Symlink(t.TempDir(), filepath.Join(root, "moved")))
	c := open(t, "file://"+root)
	must(t, c.Put(t.Context(), "moved/a", nil))
	must(t, c.Put(t.Context(), "moved/b", nil))
	must(t, c.Delete(t.Context(), "moved/a"))
	wantKeys(t, c, "", "moved/b")
}

func TestVanishedDirectoryIsNotAnEmptyStore(t *testing.T) {
	ctx, dir := t.Context(), filepath.Join(t.TempDir(), "store")
	s := open(t, objectstore.FileURL(dir))
	must(t, s.Put(ctx, "a/1", []byte("1")))
	must(t, os.Rename(dir, dir+".away"))
	for _, err := range []error{s.Put(ctx, "a/2", nil), errorOf(s.Get(ctx, "a/1")), errorOf(store.ListAll(ctx, s, "a/")), s.Delete(ctx, "a/1")} {
		wantError(t, err, store.ErrNoBucket, "mount the directory")
	}
	must(t, os.Rename(dir+".away", dir))
	wantKeys(t, s, "", "a/1")
}

func TestInterruptedUploadsAreHiddenAndRemoved(t *testing.T) {
	dir := t.TempDir()
	old, recent := filepath.Join(dir, incomingDir, "old"), filepath.Join(dir, incomingDir, "recent")
	must(t, os.Mkdir(filepath.Dir(old), 0o700))
	must(t, os.WriteFile(old, nil, 0o600))
	must(t, os.WriteFile(recent, nil, 0o600))
	must(t, os.Chtimes(old, time.Time{}, time.Now().Add(-2*abandonedAfter)))
	s := open(t, objectstore.FileURL(dir))
	must(t, s.Create(t.Context(), "a/1", nil))
	wantKeys(t, s, "", "a/1")
	if left, err := os.ReadDir(filepath.Dir(old)); len(left) != 1 || left[0].Name() != "recent" {
		t.Errorf("incomplete files: %v, %v, want only the recent one", left, err)
	}
	must(t, s.Delete(t.Context(), "a/1"))
	wantError(t, errorOf(os.Stat(filepath.Join(dir, "a"))), fs.ErrNotExist)
}

func TestHungMountBlocksBoundedThreads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, release := newDirectory(vfs.OS(), t.TempDir()), make(chan struct{})
		defer close(release)
		var blocked atomic.Int64
		for range 2 * maxFileCalls {
			err := d.call(startAttempt(t.Context(), time.Second), func() error {
				blocked.Add(1)
				<-release
				return nil
			})
			wantError(t, err, context.Canceled)
		}
		d.close()
		if n := blocked.Load(); n != maxFileCalls {
			t.Errorf("%d calls are blocked, want %d", n, maxFileCalls)
		}
	})
}

func TestEndedLoanLeavesTheBufferAlone(t *testing.T) {
	buffer := []byte("....")
	l := &loan{rest: buffer}
	must(t, errorOf(l.Write([]byte("ab"))))
	l.end()
	wantError(t, errorOf(l.Write([]byte("cd"))), errLoanEnded)
	if string(buffer) != "ab.." {
		t.Errorf("buffer = %q", buffer)
	}
}
