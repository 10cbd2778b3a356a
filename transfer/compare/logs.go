package compare

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
)

// Bounds are the offsets [Start, End) of a log.
type Bounds struct {
	Start, End int64
	// Floor is the lowest offset that a copy may still have. It is below Start if the copy may
	// stem from a replica that had applied retention later.
	Floor int64
}

// Log is a partition in the source or in the copy.
type Log interface {
	Bounds(ctx context.Context) (Bounds, error)
	// Read yields the records in [from, to), including aborted ones and markers. It yields
	// kerr.OffsetOutOfRange if retention overtakes it.
	Read(ctx context.Context, from, to int64) iter.Seq2[*Record, error]
}

// Partition is a log and its copy.
type Partition struct {
	Name         string
	Source, Copy Log
	Compacted    bool
	// Writable means that the copy may have grown beyond the source since it ended at CopiedEnd.
	Writable  bool
	CopiedEnd int64
	// Expired reports whether the source would have deleted the offsets below start by now. It is
	// nil for a source that applies retention itself.
	Expired func(ctx context.Context, start int64) (bool, error)
}

// Options control a comparison of logs.
type Options struct {
	// Wait is how long the copies have to reach the source's bounds.
	Wait time.Duration
	// Progress, unless nil, receives at most one line per progressInterval.
	Progress io.Writer
}

const (
	parallelLogs     = 4
	progressInterval = 10 * time.Second
	pollInterval     = 250 * time.Millisecond
)

// Logs compares each copy with the records that its source has at the start of the call. The
// report is incomplete if ctx ends.
func (r *Report) Logs(ctx context.Context, partitions []Partition, o Options) {
	bounds, failures := make([]Bounds, len(partitions)), make([]error, len(partitions))
	inParallel(ctx, len(partitions), func(i int) { bounds[i], failures[i] = partitions[i].Source.Bounds(ctx) })
	deadline, reported, done := time.Now().Add(o.Wait), time.Now(), 0
	var mu sync.Mutex
	inParallel(ctx, len(partitions), func(i int) {
		c, err := newLogComparison(partitions[i]), failures[i]
		if err == nil {
			err = c.run(ctx, bounds[i], deadline)
		}
		if c.reportMismatches(); err != nil {
			c.Unreadable(c.Name, err)
		}
		mu.Lock()
		defer mu.Unlock()
		r.Add(&c.Report)
		if done++; o.Progress != nil && time.Since(reported) > progressInterval {
			fmt.Fprintf(o.Progress, "read %d of %d partitions\n", done, len(partitions))
			reported = time.Now()
		}
	})
}

func inParallel(ctx context.Context, n int, do func(i int)) {
	// Only ctx can fail the loop, and the callers of Logs check it.
	_ = parallel.For(ctx, n, parallelLogs, func(_ context.Context, i int) error { do(i); return nil })
}

// pause waits before another attempt, and reports whether there is time for one.
func pause(ctx context.Context, deadline time.Time) bool {
	if !time.Now().Before(deadline) {
		return false
	}
	return clock.Sleep(ctx, pollInterval)
}

// The two logs of a comparison, as indexes.
const (
	sourceLog = iota
	copyLog
)

// logComparison merges the two logs of a partition by offset.
type logComparison struct {
	Partition
	Report
	position   int64 // the records below it are compared
	compaction *compaction
	mismatches [len(mismatchText)]struct{ count, first int64 }
}

type mismatch int

// The first two equal the log that has the record.
const (
	onlyInSource mismatch = iota
	onlyInCopy
	otherContent
	otherOutcome
)

var mismatchText = [...]string{
	onlyInSource: "missing from the copy",
	onlyInCopy:   "only in the copy",
	otherContent: "with different checksums",
	otherOutcome: "committed on one side and aborted on the other",
}

func newLogComparison(p Partition) *logComparison {
	c := &logComparison{Partition: p}
	if p.Compacted {
		c.compaction = newCompaction()
	}
	return c
}

func (c *logComparison) mismatch(m mismatch, offset int64) {
	found := &c.mismatches[m]
	if found.count++; found.count == 1 || offset < found.first {
		found.first = offset
	}
}

func (c *logComparison) reportMismatches() {
	for m, found := range c.mismatches {
		if found.count > 0 {
			c.Differ(KindRecords, c.Name, "%d %s, the first at offset %d", found.count, mismatchText[m], found.first)
		}
	}
}

// bounds reads the copy first, so that one that follows its source never appears to be ahead.
func (c *logComparison) bounds(ctx context.Context) (source, copied Bounds, err error) {
	if copied, err = c.Copy.Bounds(ctx); err == nil {
		source, err = c.Source.Bounds(ctx)
	}
	return source, copied, err
}

// run waits until the deadline for the copy to reach want, the source's bounds when Logs was called. It then
// compares the offsets that both logs have. If retention overtakes the merge, it resumes at the new log
// start.
func (c *logComparison) run(ctx context.Context, want Bounds, deadline time.Time) error {
	source, copied, err := c.bounds(ctx)
	for err == nil && (copied.End < want.End || copied.Start < want.Floor) && pause(ctx, deadline) {
		source, copied, err = c.bounds(ctx)
	}
	if err != nil {
		return err
	}
	c.compareBounds(want, source, copied)
	end := min(want.End, copied.End)
	for {
		c.position = max(c.position, source.Start, copied.Start)
		failure := c.merge(ctx, end)
		if failure != nil && !errors.Is(failure, kerr.OffsetOutOfRange) {
			return failure
		}
		if source, copied, err = c.bounds(ctx); err != nil {
			return err
		}
		if failure == nil {
			break
		} else if max(source.Start, copied.Start) <= c.position {
			return failure // retention is not the cause
		}
	}
	if c.Compacted {
		if err := c.finishCompacted(ctx, end, source, copied); err != nil {
			return err
		}
	}
	c.Compared.Partitions++
	return c.compareStarts(ctx, source, copied)
}

func (c *logComparison) compareBounds(want, source, copied Bounds) {
	const ends = "the source ends at offset %d and the copy at %d"
	switch {
	case copied.End < want.End:
		c.Differ(KindRange, c.Name, ends, want.End, copied.End)
	case c.Writable && copied.End > c.CopiedEnd:
		c.Change(KindRange, c.Name, "records were appended from offset %d to %d", c.CopiedEnd, copied.End)
	case !c.Writable && copied.End > source.End:
		c.Differ(KindRange, c.Name, ends, source.End, copied.End)
	}
	if copied.Start < want.Floor {
		c.Differ(KindRange, c.Name, "the source has deleted the offsets below %d, but the copy starts at %d", want.Floor, copied.Start)
	}
}

// compareStarts reports records that the copy has deleted earlier than the source.
func (c *logComparison) compareStarts(ctx context.Context, source, copied Bounds) error {
	// Only the first result matters: a range without any record is no loss.
	for _, err := range c.Source.Read(ctx, source.Start, min(copied.Start, source.End)) {
		expired := false
		if err == nil && c.Expired != nil {
			expired, err = c.Expired(ctx, copied.Start)
		}
		if expired {
			c.Change(KindRange, c.Name, "the offsets below %d have expired, as they would have at the source", copied.Start)
		} else if err == nil {
			c.Differ(KindRange, c.Name, "the source starts at offset %d and the copy at %d", source.Start, copied.Start)
		}
		return err
	}
	return nil
}

// merge compares the records from position to end, and advances position. a is the source's next record and b
// the copy's; each is nil when its log is exhausted.
func (c *logComparison) merge(ctx context.Context, end int64) error {
	nextSource, stopSource := iter.Pull2(c.Source.Read(ctx, c.position, end))
	defer stopSource()
	nextCopy, stopCopy := iter.Pull2(c.Copy.Read(ctx, c.position, end))
	defer stopCopy()
	a, errSource, _ := nextSource()
	b, errCopy, _ := nextCopy()
	for {
		switch {
		case errSource != nil:
			return errSource
		case errCopy != nil:
			return errCopy
		case a == nil && b == nil:
			return nil
		case b == nil || a != nil && a.Offset < b.Offset:
			c.unmatched(sourceLog, a)
			a, errSource, _ = nextSource()
		case a == nil || b.Offset < a.Offset:
			c.unmatched(copyLog, b)
			b, errCopy, _ = nextCopy()
		default:
			c.matched(a, b)
			a, errSource, _ = nextSource()
			b, errCopy, _ = nextCopy()
		}
	}
}

func (c *logComparison) matched(a, b *Record) {
	if c.position = a.Offset + 1; !a.Control {
		c.Compared.Records++
	}
	if a.Checksum != b.Checksum {
		c.mismatch(otherContent, a.Offset)
	} else if a.Outcome != b.Outcome && a.Outcome != Undecided && b.Outcome != Undecided {
		c.mismatch(otherOutcome, a.Offset)
	}
	if c.Compacted {
		c.compaction.matched(b)
	}
}

func (c *logComparison) unmatched(which int, r *Record) {
	if c.position = r.Offset + 1; !c.Compacted || !c.compaction.unmatched(which, r) {
		c.mismatch(mismatch(which), r.Offset)
	}
}

// finishCompacted looks beyond end for the records that replaced those that one log lacks.
func (c *logComparison) finishCompacted(ctx context.Context, end int64, source, copied Bounds) error {
	log, longer := c.Source, source
	if copied.End > source.End {
		log, longer = c.Copy, copied
	}
	if len(c.compaction.pending) > 0 {
		for r, err := range log.Read(ctx, max(end, longer.Start), longer.End) {
			if err != nil {
				return fmt.Errorf("read the newest records: %w", err)
			}
			c.compaction.supersede(r)
		}
	}
	for which, offset := range c.compaction.unexplained {
		// Below either log's start, retention explains the difference.
		if offset >= max(source.Start, copied.Start) {
			c.mismatch(mismatch(which), offset)
		}
	}
	return nil
}
