package log

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sort"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// In this file, v is one immutable state of the log (version.go). The type producers has each producer's sequences
// and open transaction, and unstable tracks the transactions that hold back the last stable offset
// (transactions.go). Compaction may have removed the markers below deletesCompleteFrom, so a replay that begins
// below it could leave a transaction open.

// replayer derives producers and transactions from a snapshot and the headers of later batches. A recovery, a
// truncation and a repair restore the log's producer state and transaction indexes with it. A backup and the plan
// of a repair derive the state at an earlier offset.
//
// It takes no locks. rebuildProducers and loadAborted replace the log's state, so they need the writer lock unless
// the log is being opened.
//
// Invariant: corruption that the headers reveal is recorded as a skip (skipped.go), or returned.
type replayer struct {
	files      logFiles
	reader     *logReader
	compaction *compactionState // only read, for the markers that may be gone
	producers  *producerState
	logger     *slog.Logger
}

// loadProducers reads the newest valid snapshot at or below offset, and returns it with its own offset. Without one,
// the state is empty and from is 0. It logs the corrupt files that it passes, because no batch can restore a
// producer whose records are deleted.
func (rp *replayer) loadProducers(offset id.Offset) (s producerSnapshot, from id.Offset, err error) {
	fsys := rp.files.fs
	dir := rp.files.dir
	offsets, err := offsetsOf(fsys, dir, producersSuffix)
	if err != nil {
		return s, 0, err
	}
	for _, o := range slices.Backward(offsets) {
		if o > offset {
			continue
		}
		data, err := readChecked(fsys, segmentPath(dir, o, producersSuffix))
		if err != nil {
			return s, 0, err
		}
		if s, ok := decodeSnapshot(data); ok {
			return s, o, nil
		}
		rp.logger.Warn("a producer snapshot is corrupt; rebuilding the state from the retained records",
			"file", segmentPath(dir, o, producersSuffix))
	}
	return producerSnapshot{producers: producers{}}, 0, nil
}

// rebuildProducers loads the newest usable snapshot and replays later batches. It durably removes
// snapshots beyond the log end, which would look valid once the log regrows. from is the snapshot's
// offset, and found lists the transactions aborted since. It records corruption in v, which no reader may have yet.
func (rp *replayer) rebuildProducers(
	v *version, lastSeen func(pid int64) int64,
) (from id.Offset, found []aborted, err error) {
	err = rp.files.removeSnapshotsAbove(v.end)
	if err != nil {
		return 0, nil, err
	}
	s, from, err := rp.loadProducers(v.end)
	if err != nil {
		return 0, nil, err
	}
	rp.producers.noteTransactional(s.transactional)
	u := restoreUnstable(s.producers, s.ended)
	mayLackMarkers := len(u.open) > 0 && from < min(v.end, rp.compaction.deletesCompleteFrom())
	if mayLackMarkers { // they would stay open for ever, so derive all state from the records
		s.producers = producers{}
		u = &unstable{}
		from = 0
	}
	if from < v.end {
		found, err = rp.replay(v, from, v.end, s.producers, u, lastSeen, rp.files.recordSkips(v, u))
	}
	rp.producers.replace(s.producers, u)
	return from, found, err
}

// replay applies the batches in [from, to) to ps and u, and returns what was aborted there. If one of them is
// transactional, it also notes that in the log's producer state.
func (rp *replayer) replay(
	v *version, from, to id.Offset, ps producers, u *unstable, lastSeen func(pid int64) int64, skip skipFunc,
) (found []aborted, err error) {
	apply := func(b record.Batch) {
		if b.BaseOffset() < from {
			return
		}
		rp.producers.noteTransactional(b.IsTransactional())
		began, ended := ps.update(b, lastSeen(b.ProducerID()))
		abort := u.note(b, began, ended)
		if abort != nil {
			found = append(found, *abort)
		}
	}
	err = rp.reader.headers(v, from, to, apply, skip)
	return found, err
}

// neverSeen is the lastSeen of a replay whose producers are discarded.
func neverSeen(int64) int64 { return 0 }

// scanProducers returns the producer state after the batches that end below to. It advances s, the state at offset
// from, which it may modify. If s is unusable or from an earlier segment, it starts from a stored snapshot.
func (rp *replayer) scanProducers(v *version, s producerSnapshot, from, to id.Offset) (_ producerSnapshot, err error) {
	if to < v.start || to > v.end {
		return s, fmt.Errorf("%w: %d is not in [%d, %d]", ErrOffsetOutOfRange, to, v.start, v.end)
	}
	last := v.find(to)
	// A state from an earlier segment is usable, but the snapshot at the base of this one saves the walk.
	canResume := s.producers != nil && from <= to
	if !canResume || from < rp.reader.segment(v, last).base {
		s, from, err = rp.loadProducers(to)
		if err != nil {
			return s, err
		}
		s.ended = nil
	}
	if from < min(to, rp.compaction.deletesCompleteFrom()) { // markers of its open transactions may be compacted away
		s = producerSnapshot{producers: producers{}}
		from = 0
	}
	for i := v.find(from); i <= last && from < to; i++ {
		r := rp.reader.segment(v, i)
		at, _, err := r.walk(r.floor(max(0, int64(from-r.base))), func(b record.Batch) bool {
			if from <= b.LastOffset() && b.LastOffset() < to {
				s.transactional = s.transactional || b.IsTransactional()
				s.producers.update(b, 0)
			}
			return b.LastOffset() >= to
		})
		if errors.Is(err, record.ErrCorrupt) {
			err = r.corrupt(at.pos, max(at.base, r.base), err)
		}
		if err != nil {
			return s, err
		}
	}
	return s, nil
}

// loadAborted assigns aborted transactions to segments, using the index files for markers below
// from and found for the rest. It rebuilds the files that are missing or corrupt, and records corruption
// in v, which no reader may have yet.
func (rp *replayer) loadAborted(v *version, from id.Offset, found []aborted) error {
	if !rp.producers.transactional.Load() {
		return nil
	}
	files, good, err := rp.readTxnIndexes(v, from)
	if err != nil {
		return err
	}
	// part returns the entries of segment i: the stored ones below from, and then those that were found.
	part := func(i int, base, end id.Offset) []aborted {
		return slices.Concat(withMarkerIn(files[i], base, min(from, end)), withMarkerIn(found, base, end))
	}
	for i, s := range v.sealed {
		list := part(i, s.base, s.next)
		s.aborted = len(list)
		s.unwrittenAborts = nil
		if good[i] && slices.Equal(list, files[i]) {
			continue
		}
		err := writeAborted(rp.files.fs, rp.files.dir, s.base, list)
		if ignoreDiskFull(err) != nil {
			return err
		}
		if err != nil { // the disk is full, so the entries stay in memory
			s.unwrittenAborts = list
		}
	}
	v.active.aborted = part(len(v.sealed), v.active.base, All)
	rp.producers.setIndexed(true)
	return nil
}

// readTxnIndexes returns the entries of each segment of v, at least those with a marker below an offset. good says
// that they come from the segment's file. The others come from a replay, which never replaces a good file: it may
// lack batches that were readable when the file was written.
func (rp *replayer) readTxnIndexes(v *version, below id.Offset) (entries [][]aborted, good []bool, err error) {
	entries = make([][]aborted, len(v.sealed)+1)
	good = make([]bool, len(entries))
	// replayTo becomes the end of the last segment whose entries are needed but have no good file. The replay
	// begins with the first segment, because a transaction may begin long before its marker.
	var replayTo id.Offset
	for i := range entries {
		r := rp.reader.segment(v, i)
		if i == len(v.sealed) && r.base >= below {
			break // the active segment need not have a file
		}
		entries[i], err = readAborted(rp.files.fs, rp.files.dir, r.base)
		switch {
		case err == nil:
			good[i] = true
		case !errors.Is(err, errBadIndex) && !errors.Is(err, vfs.ErrNotExist):
			return nil, nil, err
		case r.base < below:
			replayTo = min(r.next, below)
		}
	}
	if replayTo == 0 {
		return entries, good, nil
	}
	u := &unstable{}
	replayed, err := rp.replay(v, 0, replayTo, producers{}, u, neverSeen, rp.files.recordSkips(v, u))
	for i := range entries {
		if !good[i] {
			entries[i] = replayed // the caller selects the segment's markers
		}
	}
	return entries, good, err
}

// withMarkerIn returns the entries whose marker is in [from, to).
func withMarkerIn(entries []aborted, from, to id.Offset) []aborted {
	entries = entries[sort.Search(len(entries), func(i int) bool { return entries[i].marker >= from }):]
	return entries[:sort.Search(len(entries), func(i int) bool { return entries[i].marker >= to })]
}
