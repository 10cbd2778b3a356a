package journal

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// withOnlyCopy returns a crashed disk on which only the journal has a record of partition 0.
func withOnlyCopy(t *testing.T) *disk {
	d := newDisk(t)
	d.commit(d.create(0), "only copy")
	return d.cutPower()
}

func (d *disk) move(from, to string) {
	must(d.t, errors.Join(d.mem.Rename(from, to), d.mem.SyncDir("/"), d.mem.SyncDir(root)))
}

func TestStartDoesNotOverwriteAJournalBeforeItsReplay(t *testing.T) {
	d := withOnlyCopy(t)
	err := d.Start(1 << 20)
	if err == nil {
		t.Error("the journal started")
	}
	wantContent(t, d.cutPower().replay(), 0, "only copy")
}

func TestJournalIsKeptUntilUnappliedEntriesAreSaved(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	for name, kind := range map[string]vfs.OpKind{"create": vfs.OpCreate, "write": vfs.OpWriteAt, "sync": vfs.OpSync, "rename": vfs.OpRename} {
		t.Run(name, func(t *testing.T) {
			d := withOnlyCopy(t)
			d.move(dir, "/away")
			d.fail(unappliedPrefix, syscall.EIO, kind)
			err := errors.Join(d.Replay(), d.Start(1<<20))
			if !errors.Is(err, syscall.EIO) {
				t.Errorf("got %v, want the disk's error", err)
			}
			d = d.cutPower()
			d.move("/away", dir)
			wantContent(t, d.replay(), 0, "only copy")
		})
	}
}

func TestSavedEntriesAreKeptAfterAFailedReapply(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	d := withOnlyCopy(t)
	d.move(dir, "/away")
	d.replay().move("/away", dir)
	d.fail(pathOf(0), syscall.EIO, vfs.OpSync)
	err := d.Unapplied.Reapply(dir)
	d.Unapplied.Retire(dir)
	if !errors.Is(err, syscall.EIO) || d.count(retiredPrefix) != 1 {
		t.Errorf("got %v and %d kept files, want the disk's error and one file", err, d.count(retiredPrefix))
	}
}

// The run of a failed segment ends while its entries are being read, and the path then names a new segment.
func TestRestoreWritesNothingOfARevokedRun(t *testing.T) {
	for _, c := range []struct {
		name  string
		event func(*disk, *run)
		want  string
	}{
		{"in force", func(*disk, *run) {}, "old"},
		{"revoked", func(d *disk, r *run) {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.revokeLocked(r)
		}, "new"},
		{"dropped by a remount", func(d *disk, _ *run) { d.Detach(); d.replay() }, "new"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDisk(t)
			f := d.create(0)
			d.commit(f, "old")
			d.fail(pathOf(0), syscall.EIO, vfs.OpSync)
			if f.Close() == nil {
				t.Fatal("the segment did not fail")
			}
			d.hook = nil
			r := d.runOf(0)
			restoring := d.targetOf(r)
			restoring.pending = []storedEntry{{size: 3, data: []byte("old")}}
			c.event(d, r)
			d.overwrite(pathOf(0), 0, "new")
			d.applier.writeStep([]*target{restoring})
			must(t, restoring.failure.err)
			wantContent(t, d.FS, 0, c.want)
		})
	}
}
