package log

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestRestoredRecordsKeepTheirAge(t *testing.T) {
	const now = 90_000
	for timestamp, want := range map[int64][]int64{record.NoTimestamp: {1100, 5000, now}, 7: {5000}} {
		l, _, err := Open(vfs.NewMem(func() time.Time { return time.UnixMilli(now) }), "/log", Config{SegmentMs: 1000}, now)
		if err != nil {
			t.Fatal(err)
		}
		for i, modTime := range []int64{1000, 1100, 5000} {
			b, err := new(record.Codecs).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: timestamp}})
			record.Batch(b).Assign(id.Offset(i), 0)
			if err := errors.Join(err, l.Restorer().Append(b, modTime, now)); err != nil {
				t.Fatal(err)
			}
		}
		rollErr := l.Restorer().RollBefore(now, now)
		segments, err := l.Segments()
		var got []int64
		for _, s := range segments {
			got = append(got, s.ModTime)
		}
		if err := errors.Join(rollErr, err, l.Close()); err != nil || !slices.Equal(got, want) {
			t.Errorf("timestamp %d: file times %v, want %v: %v", timestamp, got, want, err)
		}
	}
}

func TestUnknownFileTimeDoesNotAgeRestoredRecords(t *testing.T) {
	f := newFixture(t)
	must(t, f.Restorer().Append(numbered(t, 0, 0), 0, now))
	segments, err := f.Segments()
	must(t, err)
	if segments[0].ModTime <= 0 {
		t.Errorf("the segment has the time %d", segments[0].ModTime)
	}
}

func TestGapIsFilledToItsEnd(t *testing.T) {
	f := newFixture(t, 1)
	must(t, f.Restorer().AppendGap(1, 5, []Marker{marker(7, 0, false)}, now, now))
	wantEqual(t, "log end", f.LogEnd(), 5)
}
