package log

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// invalidTail is what follows the last valid batch of the newest segment when a log is opened or resumed. It is
// either truncated, or left in a sealed segment by a split (split.go). It is a torn write, which is normal after a
// crash, if it was never synced. Any other invalid bytes are corruption.
//
// Invariants:
//   - Bytes that no torn write explains are saved in a .damaged file before they are truncated.
//   - findSplit and that copy fail rather than give up an unreadable block, unless another replica has the records.
type invalidTail struct {
	files logFiles
	base  id.Offset // of the segment
	file  vfs.File
	size  int64   // of the file, in bytes
	bad   scanEnd // where the tail begins, and why it is invalid

	durableTo     id.Offset // Config.DurableTo
	recoveryPoint id.Offset // of the checkpoint file, or 0 if that was not read
	holes         bool      // compaction may have left gaps between the batches
	replicated    bool      // Config.Replicated
}

// truncate removes the tail and adds that to report. It does not sync the segment.
func (t *invalidTail) truncate(report *Recovery) error {
	report.CutBytes = t.size - t.bad.position
	report.CutAt = t.bad.next
	report.CutCause = t.bad.cause
	// Corruption that was reported within the tail goes with it, and needs no repair.
	isTruncated := func(d *CorruptError) bool { return d.Segment == t.base && d.Position >= t.bad.position }
	report.Damaged = slices.DeleteFunc(report.Damaged, isTruncated)
	source := expendable(t.file, t.replicated)
	followedByValidBatch, err := validBatchFollows(source, t.size, t.bad)
	if err != nil {
		return err
	}
	// Only a tail that is unsynced, readable and followed by no valid batch counts as a torn write.
	wasSynced := t.bad.next < max(t.durableTo, t.recoveryPoint)
	isCorruption := wasSynced || followedByValidBatch || isUnreadable(t.bad.cause)
	if isCorruption {
		report.Rot = true
		name := segmentPath(t.files.dir, t.base, logSuffix) + fmt.Sprintf(".%d.damaged", t.bad.position)
		err := copyTail(t.files.fs, name, source, t.bad.position, t.size)
		if err != nil {
			return fmt.Errorf("save the truncated bytes: %w", err)
		}
	}
	return t.file.Truncate(t.bad.position)
}

// validBatchFollows reports whether a valid, later batch follows the bad one at end.
func validBatchFollows(f vfs.File, size int64, end scanEnd) (bool, error) {
	var prefix [record.HeaderSize]byte
	n, err := f.ReadAt(prefix[:], end.position)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	total, _, malformed := record.Peek(prefix[:n])
	if malformed != nil {
		return false, nil
	}
	// Only the position that the bad batch's length leads to is tried. errStop reports a valid batch.
	next, err := scan(f, end.position+total, size, end.next, true, func(record.Batch, int64) error { return errStop })
	if errors.Is(err, errStop) {
		return true, nil
	}
	if isUnreadable(next.cause) {
		return false, next.cause
	}
	return false, err
}
