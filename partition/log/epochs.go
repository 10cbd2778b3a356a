package log

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file is the counterpart of Kafka's leader epoch cache: the offset at which each leader epoch begins in the
// log. A batch's CRC does not cover its epoch, so a read takes the epoch from this list, and a rebuild of the
// list from batch headers tolerates a single wrong one.

// epochsFile is Kafka's leader-epoch-checkpoint: version 0, count, and a line "epoch startOffset" each.
const epochsFile = "leader-epoch-checkpoint"

// EpochStart says where a leader epoch begins. Both rise from entry to entry (KIP-101).
type EpochStart struct {
	Epoch id.LeaderEpoch
	Start id.Offset
}

func (e EpochStart) precedes(next EpochStart) bool {
	return e.Epoch < next.Epoch && e.Start < next.Start
}

// EpochEnd answers OffsetForLeaderEpoch: the largest epoch at most the asked one, and where it ends. (-1, -1) if
// that is unknown.
type EpochEnd struct {
	Epoch id.LeaderEpoch
	End   id.Offset
}

// LatestEpoch is the newest leader epoch known to the log, or -1.
func (l *Log) LatestEpoch() id.LeaderEpoch { return l.segments.current.Load().latestEpoch() }

// Epochs lists the leader epochs known, oldest first; the first may begin below the log start. The slice must not
// be changed.
func (l *Log) Epochs() []EpochStart { return l.segments.current.Load().epochs }

// EndOffsetForEpoch returns where an epoch ends in this log (KIP-101, KIP-279,
// LeaderEpochFileCache.endOffsetFor). The latest epoch ends at the log end, and later ones are
// unknown. A missing epoch resolves to the largest below it; if there is none, it ends where the
// oldest begins.
func (l *Log) EndOffsetForEpoch(asked id.LeaderEpoch) EpochEnd {
	v := l.segments.current.Load()
	latest := v.latestEpoch()
	switch {
	case asked < 0 || asked > latest:
		return EpochEnd{-1, -1}
	case asked == latest:
		return EpochEnd{asked, v.end}
	}
	i := sort.Search(len(v.epochs), func(i int) bool { return v.epochs[i].Epoch > asked })
	if i == 0 {
		return EpochEnd{asked, max(v.epochs[0].Start, v.start)}
	}
	return EpochEnd{v.epochs[i-1].Epoch, v.epochs[i].Start}
}

// EpochAt is the leader epoch of the record at offset (below the log end), or -1 if unknown.
func (l *Log) EpochAt(offset id.Offset) id.LeaderEpoch {
	return epochAt(l.segments.current.Load().epochs, offset)
}

// epochsUpTo returns the number of epochs that start at or below an offset.
func epochsUpTo(epochs []EpochStart, offset id.Offset) int {
	return sort.Search(len(epochs), func(i int) bool { return epochs[i].Start > offset })
}

func epochAt(epochs []EpochStart, offset id.Offset) id.LeaderEpoch {
	i := epochsUpTo(epochs, offset)
	if i == 0 {
		return -1
	}
	return epochs[i-1].Epoch
}

// noEpoch is the leader epoch of a batch from before Kafka 0.11. No batch is written with a lower one.
const noEpoch id.LeaderEpoch = -1

// correctEpoch returns the leader epoch with which a stored batch is served. The CRC does not cover that field, so
// the log's epochs take precedence. The result is never below noEpoch, because no follower would accept the batch.
func correctEpoch(epochs []EpochStart, b record.Batch) id.LeaderEpoch {
	if known := epochAt(epochs, b.BaseOffset()); known != noEpoch {
		return known
	}
	return max(b.LeaderEpoch(), noEpoch)
}

// wrongEpochs logs the first batch of an open log that is read with a corrupt leader epoch. It is safe for
// concurrent use.
type wrongEpochs struct {
	logger   *slog.Logger
	dir      string
	reported atomic.Bool
}

// report takes a batch as it is stored at a byte position of a segment, and the epoch with which it is served.
func (w *wrongEpochs) report(segment id.Offset, position int64, b record.Batch, served id.LeaderEpoch) {
	if b.LeaderEpoch() == noEpoch { // Kafka may have written it so
		return
	}
	first := w.reported.CompareAndSwap(false, true)
	if first {
		w.logger.Warn("the leader epoch of a batch is corrupt and is corrected when read; its records are intact, but check the disk",
			"dir", w.dir, "segment", segment, "position", position, "offset", b.BaseOffset(),
			"stored_epoch", b.LeaderEpoch(), "epoch", served)
	}
}

// BeginEpoch notes that this replica leads at epoch from the log end on; call it when leadership begins, before
// the first append. It needs no disk: an epoch without records may be forgotten by a crash. Errors: ErrStaleEpoch,
// ErrClosed, ErrFailed.
func (l *Log) BeginEpoch(epoch id.LeaderEpoch) error {
	l.segments.writer.Lock()
	defer l.segments.writer.Unlock()
	v, err := l.segments.appendable()
	if err != nil {
		return err
	}
	if epoch < v.latestEpoch() {
		return fmt.Errorf("%w: %d, the log has %d", ErrStaleEpoch, epoch, v.latestEpoch())
	}
	next := *v
	next.epochs, err = addEpoch(v.epochs, EpochStart{epoch, v.end})
	if err != nil {
		return err
	}
	l.segments.publish(&next)
	// A follower adopts its leader's compaction bounds, which may lie beyond its own log end.
	l.compaction.completeFrom(v.end)
	return nil
}

// SetEpochBefore records the leader epoch of the record before start, in a log that was reset to
// start and is still empty. Divergence checks then work as if retention had emptied it. Other logs
// are unchanged. Errors: ErrClosed, ErrFailed, I/O errors.
func (l *Log) SetEpochBefore(start id.Offset, epoch id.LeaderEpoch) error {
	l.segments.writer.Lock()
	defer l.segments.writer.Unlock()
	v, err := l.segments.writable()
	switch {
	case err != nil:
		return err
	case epoch < 0 || start <= 0:
		return nil // the epoch is unknown, or no record precedes start
	case v.start != start || v.end != start:
		return nil // the log has records, whose own epochs count
	case len(v.epochs) > 0:
		return nil // it has an epoch already, which must not be replaced
	}
	next := *v
	next.epochs = []EpochStart{{epoch, start - 1}}
	if err := l.files.writeEpochs(next.epochs); err != nil {
		return err
	}
	l.segments.publish(&next)
	return nil
}

// addEpoch appends an entry if its epoch is new. Entries that begin at or after it hold no records and go.
func addEpoch(epochs []EpochStart, e EpochStart) ([]EpochStart, error) {
	if e.Epoch < 0 {
		return epochs, nil
	}
	if n := len(epochs); n > 0 && epochs[n-1].Epoch == e.Epoch {
		return epochs, nil
	}
	kept := cutEpochs(epochs, e.Start)
	if n := len(kept); n > 0 && kept[n-1].Epoch > e.Epoch {
		return nil, fmt.Errorf("%w: %d at offset %d, after %d", ErrStaleEpoch, e.Epoch, e.Start, kept[n-1].Epoch)
	} else if n > 0 && kept[n-1].Epoch == e.Epoch {
		return kept, nil
	}
	return append(kept, e), nil
}

// epochScan rebuilds the epoch cache from batch headers. The CRC does not cover the epoch, so an
// out-of-order one is treated as corruption: a single outlier gets the epoch of its neighbors.
//
// When a batch's epoch is lower than the newest one found, either may be wrong. The newest is dropped only if a
// single batch has it, and the new batch agrees with the epoch before. Batches at the start of the log that
// have no epoch count as part of the first epoch that is found.
type epochScan struct {
	found []EpochStart
	run   int       // batches of the newest epoch; while found is empty, 1 if first is set
	first id.Offset // of the log, if its first batch names no epoch
}

func (s *epochScan) clone() epochScan {
	c := *s
	c.found = slices.Clone(s.found)
	return c
}

func (s *epochScan) add(b record.Batch) {
	e := EpochStart{b.LeaderEpoch(), b.BaseOffset()}
	n := len(s.found)
	if n == 0 && s.run > 0 { // the first batch had none
		e.Start = s.first
		s.run = 0
	}
	if e.Epoch < 0 {
		if n == 0 {
			s.first = e.Start
			s.run = 1
		}
		return
	}
	if n > 0 && e.Epoch < s.found[n-1].Epoch {
		newestConfirmed := s.run > 1
		belowPreviousToo := n > 1 && e.Epoch < s.found[n-2].Epoch
		if newestConfirmed || belowPreviousToo {
			return // this one is wrong
		}
		e.Start = s.found[n-1].Start // the previous batch was the outlier
		s.found = cutEpochs(s.found, e.Start)
	}
	if next, err := addEpoch(s.found, e); err == nil {
		if len(next) != len(s.found) {
			s.run = 0
		}
		s.found = next
		s.run++
	}
}

// below returns the epochs found, without a final one that has a single batch and reaches limit.
func (s *epochScan) below(limit id.LeaderEpoch) []EpochStart {
	n := len(s.found)
	switch {
	case n == 0 || s.found[n-1].Epoch < limit:
		return s.found
	case s.run > 1:
		return s.found // corruption would not give several batches the same epoch
	case n == 1:
		return []EpochStart{{0, s.found[0].Start}} // no earlier epoch can take the batch
	}
	return s.found[:n-1]
}

// cutEpochs drops the entries that begin at or after end. The result may be appended to: it shares no spare capacity.
func cutEpochs(epochs []EpochStart, end id.Offset) []EpochStart {
	n := sort.Search(len(epochs), func(i int) bool { return epochs[i].Start >= end })
	return epochs[:n:n]
}

// cutEpochsBelow drops the epochs that end before start. Unlike Kafka, it keeps the epoch of the
// record before start with its true start offset, which truncation to the log start and recovery
// scans need.
func cutEpochsBelow(epochs []EpochStart, start id.Offset) []EpochStart {
	n := sort.Search(len(epochs), func(i int) bool { return epochs[i].Start >= start })
	if n == 0 {
		return epochs
	}
	return epochs[n-1:]
}

func encodeEpochs(epochs []EpochStart) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "0\n%d\n", len(epochs))
	for _, e := range epochs {
		fmt.Fprintf(&b, "%d %d\n", e.Epoch, e.Start)
	}
	return b.Bytes()
}

func (d logFiles) writeEpochs(epochs []EpochStart) error {
	return vfs.WriteFileAtomic(d.fs, filepath.Join(d.dir, epochsFile), encodeEpochs(epochs))
}

func sumOfEpochs(epochs []EpochStart) uint32 { return crc32.Checksum(encodeEpochs(epochs), castagnoli) }

var errBadEpochs = errors.New(epochsFile + " is corrupt")

// readEpochs returns errBadEpochs for content that cannot be trusted, and vfs.ErrNotExist.
func readEpochs(fsys vfs.FS, dir string) ([]EpochStart, error) {
	data, err := readChecked(fsys, filepath.Join(dir, epochsFile))
	if err != nil {
		return nil, err
	}
	lines := strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
	hasHeader := len(lines) >= 2 && lines[0] == "0" // the version
	if !hasHeader || lines[1] != strconv.Itoa(len(lines)-2) {
		return nil, errBadEpochs
	}
	var out []EpochStart
	for _, line := range lines[2:] {
		epoch, start, ok := strings.Cut(line, " ")
		e, err1 := strconv.ParseInt(epoch, 10, 32)
		s, err2 := strconv.ParseInt(start, 10, 64)
		if !ok || err1 != nil || err2 != nil {
			return nil, errBadEpochs
		}
		next := EpochStart{id.LeaderEpoch(e), id.Offset(s)}
		if n := len(out); n > 0 && !out[n-1].precedes(next) {
			return nil, errBadEpochs
		}
		out = append(out, next)
	}
	return out, nil
}
