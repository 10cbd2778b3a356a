package log

import (
	"errors"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Truncating the newest segment at a corrupt header would cost all later records. If those were
// synced, recovery moves them into a segment of their own instead. The corruption is then at the end
// of a sealed segment, where it is reported and repaired like any other.

// errSplit makes Open start again, on the new segments.
var errSplit = errors.New("the newest segment was split after a corrupt batch")

// findSplit returns the corrupt range behind which the log continues. It returns nil if the tail may be truncated.
// It changes nothing.
// t is the bytes of the newest segment from its first invalid batch (t.bad) on. t.durableTo, the checkpointed end,
// is the offset known to have been synced. The result has the corrupt bytes [position, end) and offsets [from, to).
func (t *invalidTail) findSplit() (*damage, error) {
	d, err := t.findUnreadableRange()
	if d != nil || err != nil {
		return d, err
	}
	return t.findCorruptRange()
}

// findUnreadableRange is findSplit for a range that includes all unreadable blocks of the tail. It fails if the log
// does not continue behind them, unless another replica has the records.
func (t *invalidTail) findUnreadableRange() (*damage, error) {
	blocks, err := unreadableIn(t.file, t.bad.position, t.size)
	if err != nil {
		return nil, err
	}
	if len(blocks) == 0 {
		if isUnreadable(t.bad.cause) { // the error has passed, so the next Open gets further
			return nil, t.bad.cause
		}
		return nil, nil
	}
	// nextIntact searches from here for a valid batch. It returns that batch's position and offset, or the file's
	// size if there is none.
	behind := scanEnd{position: blocks[len(blocks)-1].End() - 1, next: t.bad.next}
	// An offset is confirmed by the batch that follows. For the last batch, only the checkpointed end can do that.
	for _, end := range []id.Offset{All, t.durableTo} {
		r := &segmentReader{log: t.file, size: t.size, base: t.base, next: end, holes: t.holes}
		position, offset, err := r.nextIntact(behind)
		if err != nil {
			return nil, err
		}
		if position < t.size && r.continuesLog(position, offset, t.durableTo) {
			return &damage{position: t.bad.position, end: position, from: t.bad.next, to: offset}, nil
		}
	}
	if t.replicated {
		return nil, nil
	}
	return nil, vfs.OnlyCopy(blocks[0]) // the log end offset is unknown
}

// continuesLog reports whether the valid batches from a position on reach the checkpointed end or the end of the
// file. Batches that are stored in the value of a record do neither.
func (r *segmentReader) continuesLog(position int64, offset, durable id.Offset) bool {
	end, err := scan(r.log, position, r.size, offset, r.holes, func(b record.Batch, _ int64) error {
		if b.LastOffset()+1 == durable {
			return errStop
		}
		return nil
	})
	return errors.Is(err, errStop) || end.position == r.size
}

// findCorruptRange is findSplit for the first corruption among the synced batches.
func (t *invalidTail) findCorruptRange() (*damage, error) {
	if t.bad.next >= t.durableTo { // it may be a torn write
		return nil, nil
	}
	if t.holes { // gaps are legal, so nothing proves the offset at which the log resumes
		return nil, nil
	}
	r := &segmentReader{log: t.file, size: t.size, base: t.base, next: t.durableTo}
	var found []damage
	err := r.salvage(func(b record.Batch) error {
		if b.LastOffset()+1 == t.durableTo {
			return errStop
		}
		return nil
	}, func(d damage) error {
		found = append(found, d)
		return nil
	})
	// Only a valid batch at the checkpointed end shows that this is the file that was synced.
	if !errors.Is(err, errStop) {
		return nil, err
	}
	if len(found) == 0 {
		return nil, nil
	}
	return &found[0], nil
}

// split moves what follows d into a new segment. The copy is durable before the original is
// truncated. A crash in between leaves surplus bytes behind the corruption, which are never served.
func (t *invalidTail) split(d damage) error {
	fsys := t.files.fs
	name := segmentPath(t.files.dir, d.to, logSuffix)
	err := copyTail(fsys, name+".tmp", t.file, d.end, t.size)
	if err != nil {
		return errors.Join(err, fsys.Remove(name+".tmp"))
	}
	err = fsys.Rename(name+".tmp", name)
	if err != nil {
		return err
	}
	err = fsys.SyncDir(t.files.dir)
	if err != nil {
		return err
	}
	return errors.Join(t.file.Truncate(d.end), t.file.Sync())
}
