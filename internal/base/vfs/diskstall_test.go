package vfs

import (
	"slices"
	"testing"
	"time"
)

func TestEveryOperationCanBeSeenStalled(t *testing.T) {
	var fsys FS
	stalled := func(limit time.Duration, path string) bool {
		return slices.ContainsFunc(TrackerOf(fsys).DiskStalls(limit), func(s DiskStall) bool { return s.Path == path })
	}
	seen := map[OpKind]bool{}
	fsys = Tracked(WithFaults(NewMem(nil), func(op Op) error {
		time.Sleep(2 * time.Millisecond)
		seen[op.Kind] = true
		if !stalled(time.Millisecond, op.Name) || stalled(time.Hour, op.Name) {
			t.Errorf("during %v of %s: %v", op.Kind, op.Name, TrackerOf(fsys).DiskStalls(0))
		}
		return nil
	}))
	ok := func(_ any, err error) { t.Helper(); must(t, err) }
	must(t, EnsureDir(fsys, "/stall"))
	must(t, WriteFileAtomic(fsys, "/stall/a", []byte("x")))
	ok(ReadFile(fsys, "/stall/a"))
	ok(fsys.Lock("/stall/lock"))
	f, err := fsys.OpenRW("/stall/a")
	must(t, err)
	must(t, f.Allocate(8))
	must(t, f.Truncate(0))
	v, err := OpenVolume(fsys, "/stall")
	must(t, err)
	must(t, v.Sync())
	must(t, SyncExternal(fsys, "/stall/a", func() error { return nil }))
	must(t, RemoveAll(fsys, "/stall"))
	if len(seen) != len(opNames) {
		t.Errorf("only %v were tried", seen)
	}
	if stalled(0, "/stall") || stalled(0, "/stall/a") {
		t.Errorf("finished operations are reported: %v", TrackerOf(fsys).DiskStalls(0))
	}
}

func TestStallsOfOneFileSystemAreNotReportedForAnother(t *testing.T) {
	a, b := Tracked(NewMem(nil)), Tracked(NewMem(nil))
	defer TrackerOf(a).Track("sync", "/data").Done()
	if got := TrackerOf(a).DiskStalls(-1); len(got) != 1 {
		t.Errorf("the file system reports %v", got)
	}
	if got := TrackerOf(b).DiskStalls(-1); len(got) != 0 {
		t.Errorf("another file system reports %v", got)
	}
}
