package log

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// sparseLog has a sealed and an active segment of about 200 batches each, indexed as after thinning.
func sparseLog(t *testing.T, read *int64) *Log {
	l, _ := open(t, countReads(vfs.NewMem(nil), logSuffix, read), Config{IndexIntervalBytes: 171 << 10, SegmentBytes: 1 << 20})
	appendUncached(t, l, 400, 5000)
	return l
}

func appendUncached(t *testing.T, l *Log, batches, size int) {
	for range batches {
		_, err := l.AppendAsLeader(batch(t, 1, size, "v", nil), 0, now)
		must(t, err)
	}
	l.Forget()
	l.Forget()
}

func TestReadersDoNotRepeatWalksOfASparseIndex(t *testing.T) {
	for name, c := range map[string]struct {
		maxBytes int
		step     id.Offset
	}{
		"small fetches":   {16_000, 3},
		"a full response": {100, 0},
	} {
		var read int64
		l := sparseLog(t, &read)
		for round := range id.Offset(30) {
			for _, start := range []id.Offset{20, 100, 230} {
				read = 0
				offset := start + round*c.step
				data, err := l.Read(Fetch{Offset: offset, MaxBytes: c.maxBytes, UpTo: All})
				must(t, err)
				if c.step > 0 && record.Batch(data).BaseOffset() != offset {
					t.Fatalf("%s: wrong batch at offset %d", name, offset)
				}
				if round > 0 && read > int64(c.maxBytes)+2*headerWindow {
					t.Fatalf("%s: the fetch of offset %d read %d bytes", name, offset, read)
				}
			}
		}
	}
}

func TestTruncationInvalidatesReadHints(t *testing.T) {
	var read int64
	l := sparseLog(t, &read)
	f := Fetch{Offset: 390, UpTo: All, MinOneBatch: true}
	_, err := l.Read(f)
	must(t, err)
	_, err = l.TruncateTo(380)
	must(t, err)
	appendUncached(t, l, 20, 4500)
	read = 0
	data, err := l.Read(f)
	must(t, err)
	if got := record.Batch(data).BaseOffset(); got != f.Offset || read > 250_000 {
		t.Errorf("found offset %d after reading %d bytes", got, read)
	}
}

func TestHintsApplyOnlyToTheirOwnSegment(t *testing.T) {
	f := newFixture(t, 2, 2)
	f.reader.hints.Store(&readHints{})
	v := f.segments.current.Load()
	hint := indexEntry{1, uint32(f.position(1))}
	f.reader.segment(v, 0).advanceHint(hint)
	wantEqual(t, "its segment", f.reader.segment(v, 0).nearestEntry(1), hint)
	wantEqual(t, "an earlier offset", f.reader.segment(v, 0).nearestEntry(0), indexEntry{})
	wantEqual(t, "another segment", f.reader.segment(v, 1).nearestEntry(1), indexEntry{})
}

func TestReaderOfASealedSegmentSearchesItsIndexOnce(t *testing.T) {
	const batches, step = 30, 3
	f := timedSegment(t, batches)
	searches := 0
	f.disk.before = func(op vfs.Op) error {
		if op.Kind == vfs.OpOpen && strings.HasSuffix(op.Name, indexSuffix) {
			searches++
		}
		return nil
	}
	size := len(batchAt(t, 1, 10, "v", 0, nil))
	read := func(offset id.Offset) {
		data, err := f.Read(Fetch{Offset: offset, MaxBytes: step * size, UpTo: All})
		must(t, err)
		wantEqual(t, "first offset", record.Batch(data).BaseOffset(), offset)
	}
	for offset := id.Offset(1); offset < batches/2; offset += step {
		read(offset)
	}
	wantEqual(t, "searches of a reader that continues", searches, 1)
	read(batches - step)
	wantEqual(t, "searches after a jump", searches, 2)
}
