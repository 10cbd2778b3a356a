package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/raftlog"
)

// openWAL opens raft-wal with the workarounds listed in docs/dev/design/raft.md.
func openWAL(fs vfs.FS, dir string, segmentBytes int, log *slog.Logger) (*walLog, error) {
	return openWALWith(fs, dir, &walMeta{fs: fs}, segmentBytes, log)
}

func openWALWith(fs vfs.FS, dir string, meta types.MetaStore, segmentBytes int, log *slog.Logger) (*walLog, error) {
	filer := &walFiler{SegmentFiler: segment.NewFiler(dir, walFS{fs})}
	if err := fs.SyncDir(dir); err != nil { // the previous process may not have synced a new segment's name
		return nil, fmt.Errorf("%w %s: %w", errWrite, dir, err)
	}
	st, err := meta.Load(dir)
	if err == nil {
		err = walFS{fs}.persistTail(dir, st.Segments)
	}
	if err == nil {
		err = finishRotation(st, meta, filer.SegmentFiler, segmentBytes, log)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("raftmeta: repair log %s: %w", dir, err), meta.Close())
	}
	w, err := wal.Open(dir, wal.WithMetaStore(meta), wal.WithSegmentFiler(filer), wal.WithSegmentSize(segmentBytes),
		wal.WithLogger(raftlog.New(log, "raft-wal")))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("raftmeta: open log %s: %w", dir, err), meta.Close())
	}
	first, last, err := bounds(w)
	endsBeforeItBegins := last > 0 && first > last // the tail has lost all entries that were not compacted
	if err == nil && endsBeforeItBegins {
		err = w.DeleteRange(last, first)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("raftmeta: empty log %s: %w", dir, err), w.Close())
	}
	end, value, err := openDualCopy(fs, filepath.Join(dir, walEndFile), nil)
	l := &walLog{WAL: w, meta: meta, end: end}
	if errors.Is(err, errBothCopiesCorrupt) {
		l.endCorrupt = true
	} else if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	// The value is an index and a term. It is empty until the first end marker is written.
	if len(value) == 16 {
		l.stored = EntryID{Index: binary.BigEndian.Uint64(value), Term: binary.BigEndian.Uint64(value[8:])}
	}
	return l, nil
}

// walEndFile is the end marker, which names the last stored entry. raft-wal silently drops a last batch with a
// bad checksum. The end marker shows whether that batch was torn or had been acknowledged.
const walEndFile = "end"

// walLog adds a checksum to each entry of raft-wal, in the otherwise unused Extensions field. It also keeps the
// end marker, and hides the entries from the first corrupt one on. Those stay on disk until TruncateCorrupt.
//
// The end marker is raised after an append and lowered before a truncation. It may therefore lag, but a log
// that ends before it has lost entries (see Stores.verify). While entries are hidden, the log appears to end
// before them, and rejects appends.
type walLog struct {
	*wal.WAL
	meta types.MetaStore

	end        *DualCopyFile
	stored     EntryID // the end marker at open
	endCorrupt bool    // the end marker was unreadable

	onWriteError func(error) // may be nil
	full         atomic.Bool // a write failed for lack of space, and no append has succeeded since

	hidden atomic.Uint64 // first index withheld until truncateHidden, or 0
}

var _ raft.LogStore = (*walLog)(nil)

var errEntryCorrupt = errors.New("raftmeta: log entry is corrupt")

func entryChecksum(e *raft.Log) []byte {
	b := make([]byte, 0, 32)
	b = binary.BigEndian.AppendUint64(b, e.Index)
	b = binary.BigEndian.AppendUint64(b, e.Term)
	sum := crc32.Update(crc32.Checksum(append(b, byte(e.Type)), castagnoli), castagnoli, e.Data)
	return binary.BigEndian.AppendUint32(b[:0], sum)
}

// StoreLog implements raft.LogStore.
func (l *walLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (l *walLog) StoreLogs(es []*raft.Log) error {
	if len(es) == 0 {
		return nil
	}
	if l.hidden.Load() != 0 {
		return errEntryCorrupt
	}
	// A segment list whose commit failed may be on disk, and would hide this append after a restart.
	if m, ok := l.meta.(*walMeta); ok {
		if err := m.flush(); err != nil {
			return l.report(err)
		}
	}
	summed := make([]*raft.Log, len(es))
	copies := make([]raft.Log, len(es))
	for i, e := range es { // Raft may be sending the originals
		copies[i] = *e
		copies[i].Extensions = entryChecksum(e)
		summed[i] = &copies[i]
	}
	if err := l.WAL.StoreLogs(summed); err != nil {
		return l.report(err)
	}
	l.full.Store(false)
	last := es[len(es)-1]
	// The append has succeeded, and raft-wal would reject a retry. The end marker may lag.
	_ = l.report(l.markEnd(EntryID{Index: last.Index, Term: last.Term}, false))
	return nil
}

// report passes a write error to the node, and returns it.
func (l *walLog) report(err error) error {
	if IsNoSpace(err) || errors.Is(err, types.ErrSealed) { // sealed: a rotation failed, which raft-wal only logs
		l.full.Store(true)
	}
	if err != nil && l.onWriteError != nil {
		l.onWriteError(err)
	}
	return err
}

func (l *walLog) markEnd(r EntryID, sync bool) error {
	return l.end.write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, 16), r.Index), r.Term), sync)
}

// DeleteRange implements raft.LogStore. It lowers the end marker before it deletes a suffix.
func (l *walLog) DeleteRange(lo, hi uint64) error {
	last, err := l.WAL.LastIndex()
	if err != nil {
		return err
	}
	if hi < last {
		return l.WAL.DeleteRange(lo, hi) // the next compaction retries a failure
	}
	var before raft.Log // zero if no entry remains
	if err := l.GetLog(lo-1, &before); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	// An end marker beyond the log would look like a loss, so this one must be durable.
	err = l.markEnd(EntryID{Index: before.Index, Term: before.Term}, true)
	if err != nil {
		return l.report(err)
	}
	return l.report(l.WAL.DeleteRange(lo, hi))
}

// LastIndex implements raft.LogStore.
func (l *walLog) LastIndex() (uint64, error) {
	last, err := l.WAL.LastIndex()
	if from := l.hidden.Load(); err == nil && from != 0 {
		first, err := l.WAL.FirstIndex()
		if err != nil || from <= first {
			return 0, err
		}
		return min(last, from-1), nil
	}
	return last, err
}

// FirstIndex implements raft.LogStore.
func (l *walLog) FirstIndex() (uint64, error) {
	first, err := l.WAL.FirstIndex()
	if from := l.hidden.Load(); from != 0 && from <= first {
		return 0, err
	}
	return first, err
}

// GetLog implements raft.LogStore, and verifies the entry.
func (l *walLog) GetLog(index uint64, e *raft.Log) error {
	first, err := l.WAL.FirstIndex()
	if err != nil {
		return err
	}
	compacted := index < first // raft-wal still returns such entries of its last segment
	hiddenFrom := l.hidden.Load()
	isHidden := hiddenFrom != 0 && index >= hiddenFrom
	if compacted || isHidden {
		return raft.ErrLogNotFound
	}
	err = l.read(index, e)
	if errors.Is(err, errEntryCorrupt) {
		return l.read(index, e) // a concurrent deletion may have closed the segment
	}
	return err
}

func (l *walLog) read(index uint64, e *raft.Log) (err error) {
	defer func() {
		if r := recover(); r != nil { // raft-wal can panic on corrupt input
			err = fmt.Errorf("%w: %d: %v", errEntryCorrupt, index, r)
		}
	}()
	switch err := l.WAL.GetLog(index, e); {
	case errors.Is(err, raft.ErrLogNotFound), errors.Is(err, wal.ErrClosed):
		return err
	case err != nil:
		return fmt.Errorf("%w: %d: %w", errEntryCorrupt, index, err)
	case e.Index != index || !bytes.Equal(e.Extensions, entryChecksum(e)):
		return fmt.Errorf("%w: %d", errEntryCorrupt, index)
	}
	e.Extensions = nil
	return nil
}

// Close closes the log and its meta store.
func (l *walLog) Close() error {
	return errors.Join(l.WAL.Close(), l.end.close())
}

// truncateHidden deletes the hidden entries. It also rewrites the last intact one, which forces a new
// segment: remains of corrupt batches in the old one could be read as entries at the next open.
func (l *walLog) truncateHidden() error {
	if l.hidden.Load() == 0 {
		return nil
	}
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	var keep []*raft.Log
	if last > 0 {
		keep = []*raft.Log{{}}
		if err := l.GetLog(last, keep[0]); err != nil {
			return err
		}
	}
	end, err := l.WAL.LastIndex()
	if err != nil {
		return err
	}
	if err := l.DeleteRange(last, end); err != nil {
		return err
	}
	l.hidden.Store(0)
	return l.StoreLogs(keep)
}

// bounds returns a log's first and last index. last is 0 if the log is empty.
func bounds(l raft.LogStore) (first, last uint64, err error) {
	first, err = l.FirstIndex()
	if err != nil {
		return 0, 0, fmt.Errorf("raftmeta: first log index: %w", err)
	}
	last, err = l.LastIndex()
	if err != nil {
		return 0, 0, fmt.Errorf("raftmeta: last log index: %w", err)
	}
	return first, last, nil
}
