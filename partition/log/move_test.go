package log

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// A file that compaction removes while it is being copied does not remain at the destination.
func TestMoveDuringCompaction(t *testing.T) {
	for moment, reached := 0, true; reached; moment++ {
		k := newKeyedLog(t, 1)
		for range 3 {
			k.write(2)
			k.endAll()
			must(t, k.l.Roll(now))
		}
		m, err := BeginMove(vfs.Bounded(k.fs, 1), k.l.files.dir, "other", "x") // forces files to be reopened by name
		must(t, err)
		pieces := 0
		must(t, m.Ahead(k.l, func(int) (err error) {
			pieces++
			if pieces == moment+1 {
				_, err = k.l.Cleaner().Compact(t.Context(), k.rules())
			}
			return err
		}))
		reached = pieces > moment
		must(t, k.l.Close())
		must(t, m.End(func(int) error { return nil }))
		want, err := k.fs.ReadDir(m.from)
		must(t, err)
		if got, err := k.fs.ReadDir(m.to); err != nil || !slices.Equal(got, want) {
			t.Fatalf("compacted at piece %d: the copy has %v, %v, want %v", moment, got, err, want)
		}
	}
}

// An aborted compaction may remove its temporary file during the final copy.
func TestMoveEndsACompaction(t *testing.T) {
	k := newKeyedLog(t, 1)
	k.write(2)
	begun := segmentPath(k.l.files.dir, 0, logSuffix) + ".tmp"
	must(t, vfs.WriteFileAtomic(k.fs, begun, nil))
	m, err := BeginMove(k.fs, k.l.files.dir, "other", "x")
	must(t, err)
	must(t, k.l.Close())
	remove := sync.OnceValue(func() error { return k.fs.Remove(begun) })
	must(t, m.End(func(int) error { return remove() }))
}

func TestMoveContinuesAfterATruncation(t *testing.T) {
	f := newFixture(t, 2, 1)
	m, err := BeginMove(f.disk, logDir, "other", "id")
	must(t, err)
	unthrottled := func(int) error { return nil }
	f.disk.once(vfs.OpCreate, logSuffix, func() { f.truncateTo(1) })
	must(t, m.Ahead(f.Log, unthrottled))
	must(t, errors.Join(f.Close(), m.End(unthrottled)))
	wantEqual(t, "bytes of the copy", int64(len(f.content(segmentPath("other/t-0", 0, logSuffix)))), f.position(1))
}

func TestOnlyPartialCopiesAreForgotten(t *testing.T) {
	f := newFixture(t, 1)
	_, err := BeginMove(f.disk, "other/t-1", "data", "id")
	must(t, errors.Join(err, ForgetMoves(f.disk, "data")))
	names, err := f.disk.ReadDir("data")
	must(t, err)
	wantPrinted(t, "directories", names, "[t-0]")
}

func TestMoveCopiesSealedSegmentsAheadAndOnlyOnce(t *testing.T) {
	f := newFixture(t, 2, 1)
	m, err := BeginMove(f.disk, logDir, "other", "id")
	must(t, err)
	unthrottled := func(int) error { return nil }
	must(t, m.Ahead(f.Log, unthrottled))
	bases, err := offsetsOf(f.disk, m.copy, logSuffix)
	must(t, err)
	wantPrinted(t, "segments copied ahead", bases, "[0]")
	must(t, f.Close())
	f.disk.fail(vfs.OpOpen, pathOf(0, logSuffix), errors.New("the segment is copied again"))
	must(t, m.End(unthrottled))
	wantEqual(t, "the copy is equal", string(f.content("other/t-0/"+segmentPath("", 0, logSuffix))),
		string(f.content(pathOf(0, logSuffix))))
}

func TestCopyingAheadReportsEachFailedOperation(t *testing.T) {
	f := newFixture(t, 1, 1)
	kinds := []vfs.OpKind{vfs.OpReadDir, vfs.OpStat, vfs.OpOpen, vfs.OpReadAt, vfs.OpWriteAt, vfs.OpSync}
	for moment := 1; ; moment++ {
		f.disk.before = nil
		m, err := BeginMove(f.disk, logDir, "other", "id")
		must(t, err)
		failed := f.disk.failAt(moment, kinds)
		err = m.Ahead(f.Log, func(int) error { return nil })
		if *failed == "" {
			break
		}
		isReadError := strings.HasPrefix(*failed, "readat") // End copies that file again
		wantEqual(t, *failed+" is reported", errors.Is(err, errInjected) || isReadError, true)
	}
}
