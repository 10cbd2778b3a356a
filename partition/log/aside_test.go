package log

import (
	"errors"
	"maps"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// twelveBatches returns a synced log of several segments with offsets 0 to 23.
func twelveBatches(t *testing.T, fsys vfs.FS) *Log {
	l, _ := open(t, fsys, Config{SegmentBytes: 600})
	for range 12 {
		appendN(t, l, 2, 0)
	}
	_, err := l.Sync()
	must(t, err)
	return l
}

// storedBatches returns the batches of the log and of all directories beside it.
func storedBatches(t *testing.T, fsys vfs.FS) map[string]bool {
	out := map[string]bool{}
	names, err := fsys.ReadDir("data")
	must(t, err)
	for _, name := range names {
		dir := filepath.Join("data", name)
		if sizeOf(fsys, dir) > 0 {
			_, err := Inspect(fsys, dir, func(_ id.Offset, _ int64, b record.Batch) error { out[string(b)] = true; return nil })
			must(t, err)
		}
	}
	return out
}

func TestTruncateAsideSurvivesCrashes(t *testing.T) {
	for _, offset := range []id.Offset{0, 3, 6, 23} {
		mem := vfs.NewMem(nil)
		var crashes []*vfs.Mem
		crash := func(vfs.Op) error {
			if crashes != nil {
				crashes = append(crashes, mem.CrashClone(newRand(1), vfs.Crash{}), mem.CrashClone(newRand(1), vfs.Crash{Keep: 1}))
			}
			return nil
		}
		l := twelveBatches(t, vfs.WithFaults(mem, crash))
		want := storedBatches(t, mem)
		crashes = []*vfs.Mem{}
		aside, err := l.TruncateAside(offset, "x", nil)
		must(t, err)
		must(t, crash(vfs.Op{}))
		found, err := Inspect(mem, aside.Dir, nil)
		must(t, err)
		if end := offset &^ 1; l.LogEnd() != end || aside.From != end || aside.To != 24 || found.Start != end || found.End != 24 || len(found.Damaged) > 0 {
			t.Fatalf("offset %d: log end %d, %+v, %+v", offset, l.LogEnd(), aside, found)
		}
		for i, fsys := range crashes {
			l, _ := open(t, fsys, Config{})
			_, err := l.TruncateAside(offset, "x", nil)
			must(t, err)
			if got := storedBatches(t, fsys); !maps.Equal(got, want) {
				t.Fatalf("offset %d, crash %d: %d of %d batches are left", offset, i, len(got), len(want))
			}
		}
	}
}

func TestTruncateAsideNeverOverwrites(t *testing.T) {
	fsys := vfs.NewMem(nil)
	l := twelveBatches(t, fsys)
	must(t, l.Retention().SetLogStart(2, now))
	dirs := map[string]bool{}
	truncate := func(offset id.Offset) {
		aside, err := l.TruncateAside(offset, "x", nil)
		must(t, err)
		dirs[aside.Dir] = true
	}
	for offset := id.Offset(22); offset >= 4; offset -= 2 {
		truncate(offset)
	}
	appendN(t, l, 2, 1)
	truncate(4)
	truncate(0) // below the log start; only the deleted first batch goes
	if n := len(storedBatches(t, fsys)); n != 12 || len(dirs) != 2 || l.LogEnd() != 0 {
		t.Fatalf("%d batches in %v, log end %d", n, dirs, l.LogEnd())
	}
}

func TestTruncateAsideOnFullDiskChangesNothing(t *testing.T) {
	var full error
	l := twelveBatches(t, vfs.WithFaults(vfs.NewMem(nil), func(op vfs.Op) error {
		if op.Kind == vfs.OpWriteAt {
			return full
		}
		return nil
	}))
	for _, admit := range []func(int64) error{func(int64) error { return syscall.ENOSPC }, nil} {
		if _, err := l.TruncateAside(2, "x", admit); !errors.Is(err, syscall.ENOSPC) || l.Failed() != nil || len(readAll(t, l)) != 12 {
			t.Fatalf("error %v, failure %v, log end %d", err, l.Failed(), l.LogEnd())
		}
		full = syscall.ENOSPC
	}
}

func TestNothingIsSetAsideAtTheLogEnd(t *testing.T) {
	f := newFixture(t, 2)
	aside, err := f.TruncateAside(2, "id", nil)
	must(t, err)
	wantEqual(t, "set aside", aside, Aside{})
}

func TestFailedTruncationAsideFailsTheLog(t *testing.T) {
	f := newFixture(t, 2)
	f.disk.fail(vfs.OpTruncate, logSuffix, syscall.EIO)
	wantError(t, errorOf(f.TruncateAside(1, "id", nil)), syscall.EIO)
	wantError(t, f.Failed(), ErrFailed)
}
