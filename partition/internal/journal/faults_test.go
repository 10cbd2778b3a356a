package journal

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// failEachOperation runs an action on a new disk for each of its operations, and makes only that operation
// fail. It passes check the action's result. In the last run nothing fails, and the action must succeed.
func failEachOperation(t *testing.T, prepare func(*testing.T) *disk, action func(*disk) error,
	check func(d *disk, err error),
) {
	for n, injected := 1, true; injected && !t.Failed(); n++ {
		injected = false
		t.Run(fmt.Sprint("operation ", n), func(t *testing.T) {
			d := prepare(t)
			operations := 0
			d.setHook(func(op vfs.Op) error {
				operations++
				if operations != n {
					return nil
				}
				t.Logf("%v of %s fails", op.Kind, op.Name)
				return syscall.EIO
			})
			err := action(d)
			d.setHook(nil)
			injected = operations >= n
			if !injected {
				must(t, err)
			}
			check(d, err)
		})
	}
}

// withTwoRuns returns a crashed disk whose journal has an entry of partition 0 in each file, and a revoked
// one of partition 1.
func withTwoRuns(t *testing.T) *disk {
	d := newDisk(t)
	f, truncated := d.create(0), d.create(1)
	d.commit(f, "only")
	d.commit(truncated, "truncated")
	_, err := d.switchFiles()
	must(t, errors.Join(err, truncated.Truncate(0), truncated.Sync()))
	d.commit(f, " copy")
	return d.cutPower()
}

func TestOneErrorDuringAReplayLosesNothing(t *testing.T) {
	failEachOperation(t, withTwoRuns, (*disk).Replay, func(d *disk, _ error) {
		for _, after := range []*disk{d.cutPower(), d} {
			wantContents(d.t, after.replay(), []string{"only copy", ""})
			if after.FoundCorruption() || after.count(setAsideSuffix) > 0 {
				d.t.Error("the error was taken for corruption")
			}
		}
	})
}

func TestOneErrorDuringAReplayOverwritesNoIntactBatch(t *testing.T) {
	first, journaled, other := batchOf(t, "first"), batchOf(t, "journaled"), batchOf(t, "different")
	prepare := func(t *testing.T) *disk {
		d := newDisk(t)
		d.commit(d.create(0), first+journaled)
		d = d.cutPower()
		d.overwrite(pathOf(0), 0, first+other)
		return d
	}
	failEachOperation(t, prepare, (*disk).Replay, func(d *disk, _ error) {
		wantContent(d.t, d.mem, 0, first+other)
		after := d.cutPower().replay()
		must(d.t, vfs.WriteFileAtomic(after.mem, pathOf(0), nil))
		must(d.t, after.Unapplied.Reapply(filepath.Dir(pathOf(0))))
		wantContent(d.t, after, 0, first+journaled)
	})
}

func TestOverlayFailsOrShowsAllEntries(t *testing.T) {
	var fsys vfs.FS
	var got []byte
	read := func(d *disk) (err error) {
		fsys = Overlay(d.FS)
		got, err = vfs.ReadFile(fsys, pathOf(0))
		return err
	}
	failEachOperation(t, withTwoRuns, read, func(d *disk, err error) {
		if err == nil && string(got) != "only copy" {
			d.t.Errorf("read %q", got)
		}
		wantContents(d.t, fsys, []string{"only copy", ""})
	})
}

func TestSavedEntriesAreAppliedUnlessAnErrorIsReturned(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	prepare := func(t *testing.T) *disk {
		d, _ := withSavedEntries(t)
		d.move("/away", dir)
		return d.cutPower()
	}
	start := func(d *disk) error { return errors.Join(d.Replay(), d.Unapplied.Reapply(dir)) }
	failEachOperation(t, prepare, start, func(d *disk, err error) {
		if err != nil {
			must(d.t, start(d))
		}
		wantContent(d.t, d.cutPower().mem, 0, "only copy")
	})
}

// The segment has "old" in its file, and "new" in the write cache. Both are acknowledged.
func TestChangeIsDurableUnlessItReturnsAnError(t *testing.T) {
	large := strings.Repeat("x", fastAppend+1)
	synced := func(change func(vfs.File) error) func(*disk, vfs.File) error {
		return func(_ *disk, f vfs.File) error {
			err := change(f)
			if err != nil {
				return err
			}
			return f.Sync()
		}
	}
	withoutJournal := func(end func(*disk, vfs.File) error) func(*disk, vfs.File) error {
		return func(d *disk, f vfs.File) error {
			err := end(d, f)
			if err == nil {
				wantContent(d.t, d.cutPower().mem, 0, "oldnew")
			}
			return err
		}
	}
	for name, c := range map[string]struct {
		change func(*disk, vfs.File) error
		want   string
	}{
		"append":       {synced(func(f vfs.File) error { return appendTo(f, "+") }), "oldnew+"},
		"large append": {synced(func(f vfs.File) error { return appendTo(f, large) }), "oldnew" + large},
		"truncate":     {synced(func(f vfs.File) error { return f.Truncate(5) }), "oldne"},
		"extend":       {synced(func(f vfs.File) error { return f.Truncate(7) }), "oldnew\x00"},
		"allocate":     {synced(func(f vfs.File) error { return f.Allocate(7) }), "oldnew\x00"},
		"close":        {withoutJournal(func(_ *disk, f vfs.File) error { return f.Close() }), "oldnew"},
		"rotation":     {withoutJournal(func(d *disk, _ vfs.File) error { return d.Rotate() }), "oldnew"},
		"restart":      {withoutJournal(func(d *disk, _ vfs.File) error { return d.Start(1 << 20) }), "oldnew"},
	} {
		t.Run(name, func(t *testing.T) {
			var f vfs.File
			prepare := func(t *testing.T) (d *disk) {
				d, f = cachedFile(t)
				return d
			}
			failEachOperation(t, prepare, func(d *disk) error { return c.change(d, f) }, func(d *disk, err error) {
				defer f.Close()
				got, readErr := vfs.ReadFile(d.cutPower().replay(), pathOf(0))
				must(d.t, readErr)
				mayBeUnchanged := err != nil && strings.HasPrefix(string(got), "oldnew")
				if string(got) != c.want && !mayBeUnchanged {
					d.t.Errorf("the change returned %v, and left %.20q", err, got)
				}
			})
		})
	}
}
