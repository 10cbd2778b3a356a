package log

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// The number of small segments is limited, whatever triggers the rolls. At the limit the active
// segment grows instead, until old ones are deleted.
func TestSmallSegmentsAreBounded(t *testing.T) {
	const week = 7 * 24 * 3600 * 1000
	for name, c := range map[string]struct {
		cfg      Config
		step     int64 // from one timestamp to the next
		compacts bool
	}{
		"segment.bytes": {cfg: Config{SegmentBytes: 14}}, "segment.ms": {cfg: Config{SegmentMs: 1}, step: 2},
		"timestamps": {step: week + 1}, "max.compaction.lag.ms": {compacts: true},
	} {
		c.cfg.Small = &SmallSegments{Own: 2, Each: 5, All: 100}
		l, _ := open(t, vfs.NewMem(nil), c.cfg)
		ts := int64(1)
		write := func(batches, size, want int) {
			t.Helper()
			for range batches {
				ts += c.step
				_, err := l.AppendAsLeader(batchAt(t, 1, size, "x", ts, nil), 0, now)
				must(t, err)
				if c.compacts {
					must(t, l.RollOlder(ts+1, now))
				}
			}
			if got := len(l.segments.current.Load().sealed); got != want {
				t.Errorf("%s: %d segments, want %d", name, got, want)
			}
		}
		write(20, 10, 5)
		_, err := l.AppendAsLeader(batchAt(t, 1, smallSegment, "x", ts, nil), 0, now)
		must(t, err)
		write(20, 10, 6)
		must(t, l.Retention().SetLogStart(2, now))
		write(20, 10, 6)
	}
}

// At the broker-wide limit each log still gets its own minimum. Only open logs count.
func TestSmallSegmentsOfAllLogsAreBounded(t *testing.T) {
	cfg := Config{SegmentBytes: 14, Small: &SmallSegments{Own: 2, Each: 5, All: 8}}
	fill := func(fsys vfs.FS, want int) *Log {
		t.Helper()
		l, _ := open(t, fsys, cfg)
		for range 10 {
			appendN(t, l, 1, 0)
		}
		if got := len(l.segments.current.Load().sealed); got != want {
			t.Errorf("%d segments, want %d", got, want)
		}
		return l
	}
	disk := vfs.NewMem(nil)
	first, second, third := fill(disk, 5), fill(vfs.NewMem(nil), 3), fill(vfs.NewMem(nil), 2)
	for _, l := range []*Log{first, second, third} {
		must(t, l.Close())
	}
	open(t, disk, cfg)
	fill(vfs.NewMem(nil), 3)
}

// The active segment's index is in memory, so a tiny index.interval.bytes must not grow it without
// bound.
func TestDenseIndexesAreBounded(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{IndexIntervalBytes: 1})
	one := batch(t, 1, 1, "x", nil)
	for range 2 * denseEntries {
		_, err := l.AppendAsLeader(one, 0, now)
		must(t, err)
	}
	if got := len(l.segments.current.Load().active.index); got < denseEntries || got > denseEntries+int(l.Size()/defaultIndexInterval) {
		t.Errorf("%d entries for %d bytes", got, l.Size())
	}
}
