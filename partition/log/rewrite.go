package log

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A corrupt segment that cannot be refetched is rewritten at an operator's request. Invariants:
//   - Every valid batch of this log keeps its offset.
//   - An offset is dropped only if no other replica supplied its batch.
//   - The corrupt bytes are durable in another directory before the segment is replaced.
//   - Empty batches, as compaction leaves them, stand for the dropped offsets. The log gets no hole,
//     and each leader epoch keeps its first offset.
//   - Every transaction keeps its outcome, unless the plan names it as undecided (standins.go).
//
// Stand-ins are the batches that take the dropped offsets. Most are empty. A lost marker, however, gets a new one
// with the same producer and outcome, or its transaction would share the outcome of that producer's next one. A
// producer's latest batch gets an empty one with its last sequence. A transaction is undecided if a dropped batch
// may have been its marker and nothing else records the outcome. It is then aborted, if a dropped offset is left
// for that marker.

var errLogChanged = errors.New("the log or its copies changed during the repair; try again")

// Rewrite is the plan for one corrupt segment.
//
// PlanRewrite and Apply each pass over the segment with segmentReader.salvage. They keep the valid batches,
// fill each corrupt range from other replicas, and drop the offsets that remain. Only Apply writes, and it
// fails with errLogChanged if it meets corruption or a drop that is not in the plan.
//
// The plan shows standIns each kept batch (observe), and then has it assign dropped offsets to the markers and
// producers that need one (place). Apply gets the batches for each dropped range from it (cover). A damage is one
// corrupt range, both as bytes and as the offsets [from, to).
type Rewrite struct {
	Drop   []adminapi.OffsetRange // the offsets that no replica could supply
	Copied int                    // batches taken from other replicas
	// Undecided has the offsets of the transactions whose marker may be among the dropped batches.
	Undecided []adminapi.OffsetRange

	repairer *Repairer
	old      *segment
	reader   *segmentReader
	copies   func(from, to id.Offset) [][]byte
	damage   []damage  // the corrupt ranges that the plan has found
	standIns *standIns // chooses the batches that take the dropped offsets
}

// PlanRewrite examines the sealed segment that holds an offset, and changes nothing. copies returns
// what Salvage returns on each of the other replicas.
func (re *Repairer) PlanRewrite(offset id.Offset, copies func(from, to id.Offset) [][]byte) (*Rewrite, error) {
	v := re.segments.current.Load()
	i := v.find(offset)
	if i == len(v.sealed) {
		return nil, fmt.Errorf("%s: offset %d is in the active segment", re.files.dir, offset)
	}
	w := &Rewrite{repairer: re, old: v.sealed[i], reader: re.reader.segment(v, i), copies: copies}
	var err error
	w.standIns, err = re.newStandIns(v, w.old)
	if err != nil {
		return nil, err
	}
	keep := func(b record.Batch) error { w.standIns.observe(b); return nil }
	copied := func(b record.Batch) error { w.Copied++; return keep(b) }
	drop := func(r adminapi.OffsetRange) error {
		w.Drop = append(w.Drop, r)
		w.standIns.undecided.observeDrop(r)
		return nil
	}
	err = w.reader.salvage(keep, func(d damage) error {
		w.damage = append(w.damage, d)
		return w.fill(d, copied, drop)
	})
	// A marker that is lost in a later segment gets a stand-in here, or in the repair of that segment.
	leaveToNextRepair := func(*CorruptError) error { return nil }
	for i++; err == nil && i <= len(v.sealed) && w.standIns.needsLaterBatches(); i++ {
		err = re.reader.headersOf(v, i, 0, All, w.standIns.observe, leaveToNextRepair)
	}
	if err != nil {
		return nil, err
	}
	err = w.standIns.place(w.Drop)
	w.Undecided = w.standIns.undecided.offsets
	return w, err
}

// fill visits the offsets of d in order, as other replicas' batches and as ranges that none has.
func (w *Rewrite) fill(d damage, copied func(record.Batch) error, drop func(adminapi.OffsetRange) error) error {
	for next := d.from; next < d.to; {
		// The copy that begins earliest wins, so that the fewest offsets are dropped.
		var best []record.Batch
		found := d.to
		for _, data := range w.copies(next, d.to) {
			if run := w.usable(data, next, d.to); len(run) > 0 && run[0].BaseOffset() < found {
				best = run
				found = run[0].BaseOffset()
			}
		}
		if found > next {
			if err := drop(adminapi.OffsetRange{First: next, Last: found - 1}); err != nil {
				return err
			}
			next = found
		}
		for _, b := range best {
			if err := copied(b); err != nil {
				return err
			}
			next = b.LastOffset() + 1
		}
	}
	return nil
}

// usable returns the leading batches of data that belong in [from, to) of this log. Offset and
// leader epoch identify a batch across replicas. It stops at a gap, which another replica may fill.
func (w *Rewrite) usable(data []byte, from, to id.Offset) (run []record.Batch) {
	for len(data) > 0 {
		b, rest, err := record.Next(data)
		if err != nil || b.Check() != nil {
			break
		}
		inPlace := follows(b, from, len(run) == 0) == nil && b.LastOffset() < to
		epoch := epochAt(w.reader.epochs, b.LastOffset()) // unknown below the log start offset
		diverged := epoch >= 0 && b.LeaderEpoch() != epoch
		if !inPlace || diverged {
			break
		}
		run = append(run, b)
		data = rest
		from = b.LastOffset() + 1
	}
	return run
}

// Apply replaces the segment atomically. It returns the directory, <log>.<unique>-stray, that holds
// the corrupt bytes, or "" if there were none. admit may refuse the space that this needs. Only one
// Apply may run on a log at a time.
func (w *Rewrite) Apply(unique string, admit func(bytes int64) error) (aside string, err error) {
	re := w.repairer
	if err := admit(w.old.size); err != nil {
		return "", err
	}
	name := segmentPath(re.files.dir, w.old.base, logSuffix) + ".repair.tmp"
	f, err := re.files.fs.Create(name)
	if err != nil {
		return "", err
	}
	a := newActive(w.old.base, f, 0)
	err = errors.Join(w.write(&a), f.Close())
	if err == nil {
		aside, err = w.setAside(unique)
	}
	if err != nil {
		return "", errors.Join(err, re.files.fs.Remove(name))
	}
	// The swap is compaction's (swap.go). notCompacted keeps it from recording that the log has holes, and
	// errTruncated means that the old segment has left the log.
	_, err = re.swapper.swap(&segmentSwap{
		files: re.files, temp: name, replacement: &a, old: []*segment{w.old}, replacedBy: notCompacted,
	})
	if errors.Is(err, errTruncated) {
		return aside, errLogChanged
	}
	if err != nil {
		return aside, err
	}
	return aside, re.deriveAfterRepair(w.old.base, w.old.next)
}

// write durably writes the new segment. It fails rather than drop anything that was not planned.
func (w *Rewrite) write(a *active) (err error) {
	a.aborted, err = w.repairer.files.abortedOf(w.old)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(io.NewOffsetWriter(bulkFile{a.log}, 0), scanChunk)
	since := int64(0)
	interval := w.repairer.segments.config().IndexIntervalBytes
	keep := func(b record.Batch) error {
		since = a.add(b, since, interval)
		_, err := out.Write(b)
		return err
	}
	drop := func(r adminapi.OffsetRange) error {
		if !slices.Contains(w.Drop, r) {
			return errLogChanged
		}
		return w.standIns.cover(r, w.reader.epochs, max(a.maxTS, 0), keep)
	}
	err = w.reader.salvage(keep, func(d damage) error {
		if !slices.Contains(w.damage, d) {
			return errLogChanged
		}
		return w.fill(d, keep, drop)
	})
	err = errors.Join(err, out.Flush())
	if err != nil {
		return err
	}
	return a.log.Sync()
}

// setAside durably copies each corrupt byte range into a file named after its first offset.
// The files are not segments, which `barnabas log verify` would report forever.
func (w *Rewrite) setAside(unique string) (string, error) {
	fsys := w.repairer.files.fs
	dir := suffixedPath(w.repairer.files.dir, unique, straySuffix)
	ranges := slices.DeleteFunc(slices.Clone(w.damage), func(d damage) bool { return d.position == d.end })
	if len(ranges) == 0 {
		return "", nil
	}
	if err := vfs.EnsureDir(fsys, dir); err != nil {
		return "", err
	}
	for _, d := range ranges {
		err := copyTail(fsys, segmentPath(dir, d.from, logSuffix+".damaged"), vfs.ZeroUnreadable(w.old.log), d.position, d.end)
		if err == nil && d.unreadable { // the error may pass
			err = w.repairer.files.keepOriginal(w.old.log, dir)
		}
		if err != nil {
			return "", err
		}
	}
	metadata, err := vfs.ReadFile(fsys, filepath.Join(w.repairer.files.dir, metadataFile))
	if err == nil { // it lets the deletion of the topic find the directory
		err = vfs.ReplaceFile(fsys, filepath.Join(dir, metadataFile), metadata)
	}
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return "", err
	}
	return dir, errors.Join(w.repairer.files.keepCorruptOriginal(w.old.log, dir), fsys.SyncDir(dir))
}
