package vfs

import (
	"slices"
	"testing"
	"time"
)

func TestEveryOperationCanBeSeenStalled(t *testing.T) {
	stalled := func(limit time.Duration, path string) bool {
		return slices.ContainsFunc(Stalled(limit), func(s Stall) bool { return s.Path == path })
	}
	seen := map[OpKind]bool{}
	fsys := trackedFS{WithFaults(NewMem(nil), func(op Op) error {
		time.Sleep(2 * time.Millisecond)
		seen[op.Kind] = true
		if !stalled(time.Millisecond, op.Name) || stalled(time.Hour, op.Name) {
			t.Errorf("during %v of %s: %v", op.Kind, op.Name, Stalled(0))
		}
		return nil
	})}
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
		t.Errorf("finished operations are reported: %v", Stalled(0))
	}
}
