package raftmeta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// openWAL opens raft-wal 0.4.0 around seven faults of it, each with a test in walfix_test.go:
//
//   - A segment whose tail was truncated is marked sealed without an index; after a reopen no entry of it can be read
//     ("sealed segment has no index block"). walFiler.Open then scans the file, as for an unsealed one.
//   - A kill after a segment's last append and before its rotation leaves a tail that refuses every append for ever
//     (ErrSealed). finishRotation completes the rotation before the log is opened.
//   - DeleteRange does not wait for a rotation under way, which would then seal the new tail in place of the old one.
//     walLog waits for it.
//   - GetLog still answers for entries of the tail segment that were deleted from the front. walLog checks.
//   - Where the tail has lost all entries that were not deleted from the front, the log ends before it begins, and takes no append.
//     openWAL empties it.
//   - Close leaves the meta store open.
//   - A segment that cannot be created, on a full disk, is never tried again, and the log takes no append until it is opened anew.
//     walFiler gives it a segment that is created with its first append (lateSegment).
//
// What else it leaves open, walLog and walMeta close: it trusts what it reads.
func openWAL(fs vfs.FS, dir string, segmentBytes int, log *slog.Logger) (*walLog, error) {
	return openWALWith(fs, dir, &walMeta{fs: fs}, segmentBytes, log)
}

func openWALWith(fs vfs.FS, dir string, meta types.MetaStore, segmentBytes int, log *slog.Logger) (*walLog, error) {
	filer := &walFiler{SegmentFiler: segment.NewFiler(dir, walFS{fs})}
	filer.idle = sync.NewCond(&filer.mu)
	if err := finishRotation(dir, meta, filer.SegmentFiler, segmentBytes, log); err != nil {
		return nil, errors.Join(fmt.Errorf("raftmeta: repair log %s: %w", dir, err), meta.Close())
	}
	w, err := wal.Open(dir, wal.WithMetaStore(meta), wal.WithSegmentFiler(filer), wal.WithSegmentSize(segmentBytes),
		wal.WithLogger(newHclog(log, "raft-wal")))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("raftmeta: open log %s: %w", dir, err), meta.Close())
	}
	first, last, err := bounds(w)
	if err == nil && last > 0 && first > last {
		err = w.DeleteRange(last, first)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("raftmeta: empty log %s: %w", dir, err), w.Close(), meta.Close())
	}
	end, value, err := openTwin(fs, filepath.Join(dir, walEndFile), nil)
	l := &walLog{WAL: w, filer: filer, meta: meta, end: end}
	if errors.Is(err, errTwinDamaged) {
		l.endLost = true
	} else if err != nil {
		return nil, errors.Join(err, w.Close(), meta.Close())
	}
	if len(value) == 16 {
		l.stored = entryRef{binary.BigEndian.Uint64(value), binary.BigEndian.Uint64(value[8:])}
	}
	return l, nil
}

// walEndFile names the last entry that was stored: raft-wal cuts off a last batch that is not as it was written, whether it was torn
// while it was written, and so never acknowledged, or has changed since.
const walEndFile = "end"

// entryRef names an entry.
type entryRef struct{ index, term uint64 }

// before says that a log that ends with r is less up to date than one that ends with o, as Raft's votes compare them.
func (r entryRef) before(o entryRef) bool {
	return r.term < o.term || r.term == o.term && r.index < o.index
}

// walLog is the log store over raft-wal. It is not a raft.MonotonicLogStore to raft, see healStore. Each entry has a checksum, in
// Extensions, which raft does not use.
type walLog struct {
	*wal.WAL
	filer *walFiler
	meta  types.MetaStore

	end     *twin
	stored  entryRef // the entry that end named at open
	endLost bool     // what it named is not known

	// found is told of a damaged entry when somebody reads it; nil while the log is examined.
	found func(error)

	// refused is told why a write has failed. nil while the log is examined.
	refused func(error)
	full    atomic.Bool // the disk had no room for the last appends

	hidden atomic.Uint64 // entries from here on are not shown, and nothing is appended, until cut; 0: none
}

var _ raft.LogStore = (*walLog)(nil)

// errEntryDamaged says that an entry is not what was stored.
var errEntryDamaged = errors.New("raftmeta: log entry is corrupt")

func entrySum(e *raft.Log) []byte {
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
		return errEntryDamaged
	}
	summed, copies := make([]*raft.Log, len(es)), make([]raft.Log, len(es))
	for i, e := range es { // the entries are raft's, which sends them as they are
		copies[i] = *e
		copies[i].Extensions = entrySum(e)
		summed[i] = &copies[i]
	}
	if err := l.WAL.StoreLogs(summed); err != nil {
		if noRoom(err) || errors.Is(err, types.ErrSealed) { // sealed: no other file could be begun, which raft-wal only logs
			l.full.Store(true)
		}
		return l.tell(err)
	}
	l.full.Store(false)
	last := es[len(es)-1]
	// The entries are stored, and raft-wal would refuse them a second time. The file may name an earlier one, as after a power cut.
	_ = l.tell(l.endsWith(entryRef{last.Index, last.Term}, false))
	return nil
}

// tell passes on what a write came to. Raft only tries again, so the node has to know of a failure too.
func (l *walLog) tell(err error) error {
	if err != nil && l.refused != nil {
		l.refused(err)
	}
	return err
}

func noRoom(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

func (l *walLog) endsWith(r entryRef, sync bool) error {
	return l.end.write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, r.index), r.term), sync)
}

// DeleteRange implements raft.LogStore. What deletes the end of the log is raft's main goroutine, which is also the only one
// that appends, so no rotation begins while this runs; a deletion at the front does not touch the tail.
func (l *walLog) DeleteRange(lo, hi uint64) error {
	l.filer.waitRotation()
	last, err := l.WAL.LastIndex()
	if err != nil {
		return err
	}
	if hi < last {
		return l.WAL.DeleteRange(lo, hi) // nobody waits for that
	}
	var before raft.Log // none if nothing remains: then a snapshot has taken over
	if err := l.GetLog(lo-1, &before); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	if err := l.endsWith(entryRef{before.Index, before.Term}, true); err != nil {
		return l.tell(err)
	}
	return l.tell(l.WAL.DeleteRange(lo, hi))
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

// GetLog implements raft.LogStore. What it returns is what was stored.
func (l *walLog) GetLog(index uint64, e *raft.Log) error {
	first, err := l.WAL.FirstIndex()
	if err != nil {
		return err
	}
	if from := l.hidden.Load(); index < first || from != 0 && index >= from {
		return raft.ErrLogNotFound
	}
	err = l.read(index, e)
	if errors.Is(err, errEntryDamaged) && l.found != nil {
		l.found(err)
	}
	return err
}

func (l *walLog) read(index uint64, e *raft.Log) (err error) {
	defer func() {
		if r := recover(); r != nil { // raft-wal decodes what it finds
			err = fmt.Errorf("%w: %d: %v", errEntryDamaged, index, r)
		}
	}()
	switch err := l.WAL.GetLog(index, e); {
	case errors.Is(err, raft.ErrLogNotFound), errors.Is(err, wal.ErrClosed):
		return err
	case err != nil:
		return fmt.Errorf("%w: %d: %w", errEntryDamaged, index, err)
	case e.Index != index || !bytes.Equal(e.Extensions, entrySum(e)):
		return fmt.Errorf("%w: %d", errEntryDamaged, index)
	}
	e.Extensions = nil
	return nil
}

// cut deletes what is hidden, and writes the entry before anew: raft-wal then begins another file. What is left of damaged batches
// behind the end of this one could be taken for entries at the next open.
func (l *walLog) cut() error {
	from := l.hidden.Load()
	if from == 0 {
		return nil
	}
	first, _, err := bounds(l.WAL)
	if err != nil {
		return err
	}
	shown, err := l.LastIndex()
	if err != nil {
		return err
	}
	var keep []*raft.Log
	if shown > 0 {
		keep, from = []*raft.Log{{}}, shown
		if err := l.GetLog(shown, keep[0]); err != nil {
			return err
		}
	}
	l.hidden.Store(0)
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	if last == 0 {
		return l.endsWith(entryRef{}, true)
	}
	if err := l.DeleteRange(max(first, from), last); err != nil {
		return err
	}
	return l.StoreLogs(keep)
}

// Close closes the log and its meta store.
func (l *walLog) Close() error {
	l.filer.waitRotation()
	return errors.Join(l.WAL.Close(), l.meta.Close(), l.end.close())
}

// walFiler knows of rotations: one is under way from when a segment reports that it is sealed until the next is created.
type walFiler struct {
	types.SegmentFiler
	mu       sync.Mutex
	idle     *sync.Cond
	rotating bool
}

const rotationLimit = 10 * time.Second

// waitRotation waits for a rotation under way; one that failed inside raft-wal, which only logs it, ends the waiting after
// rotationLimit.
func (f *walFiler) waitRotation() {
	t := time.AfterFunc(rotationLimit, func() { f.set(false) })
	defer t.Stop()
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.rotating {
		f.idle.Wait()
	}
}

func (f *walFiler) set(rotating bool) {
	f.mu.Lock()
	f.rotating = rotating
	f.mu.Unlock()
	f.idle.Broadcast()
}

// Create implements types.SegmentFiler.
func (f *walFiler) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	late := &lateSegment{create: func() (types.SegmentWriter, error) { return f.SegmentFiler.Create(info) }}
	_ = late.make() // else its first append says why not
	f.set(false)
	return walWriter{late, f}, nil
}

// lateSegment is an empty segment that may not have a file yet. Each append tries to create it.
type lateSegment struct {
	create func() (types.SegmentWriter, error)
	file   atomic.Pointer[types.SegmentWriter] // nil until it is created
}

func (s *lateSegment) make() error {
	if s.file.Load() != nil {
		return nil
	}
	w, err := s.create()
	if err != nil {
		return fmt.Errorf("raftmeta: start a new log segment: %w", err)
	}
	s.file.Store(&w)
	return nil
}

// Append implements types.SegmentWriter.
func (s *lateSegment) Append(entries []types.LogEntry) error {
	if err := s.make(); err != nil {
		return err
	}
	return (*s.file.Load()).Append(entries)
}

// Sealed implements types.SegmentWriter.
func (s *lateSegment) Sealed() (bool, uint64, error) {
	if w := s.file.Load(); w != nil {
		return (*w).Sealed()
	}
	return false, 0, nil
}

// LastIndex implements types.SegmentWriter.
func (s *lateSegment) LastIndex() uint64 {
	if w := s.file.Load(); w != nil {
		return (*w).LastIndex()
	}
	return 0
}

// GetLog implements types.SegmentReader.
func (s *lateSegment) GetLog(index uint64) (*types.PooledBuffer, error) {
	if w := s.file.Load(); w != nil {
		return (*w).GetLog(index)
	}
	return nil, types.ErrNotFound
}

// Close implements io.Closer.
func (s *lateSegment) Close() error {
	if w := s.file.Load(); w != nil {
		return (*w).Close()
	}
	return nil
}

// RecoverTail implements types.SegmentFiler.
func (f *walFiler) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.SegmentFiler.RecoverTail(info)
	if err != nil {
		return nil, err
	}
	return walWriter{w, f}, nil
}

// Open implements types.SegmentFiler.
func (f *walFiler) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	if info.IndexStart == 0 {
		return f.SegmentFiler.RecoverTail(info)
	}
	return f.SegmentFiler.Open(info)
}

type walWriter struct {
	types.SegmentWriter
	f *walFiler
}

// Sealed implements types.SegmentWriter; raft-wal asks after every append and rotates when it is true.
func (w walWriter) Sealed() (bool, uint64, error) {
	sealed, index, err := w.SegmentWriter.Sealed()
	if sealed && err == nil {
		w.f.set(true)
	}
	return sealed, index, err
}

// finishRotation seals a tail segment that is full in its file but not in the meta store, and begins the next one.
func finishRotation(dir string, meta types.MetaStore, filer types.SegmentFiler, segmentBytes int, log *slog.Logger) error {
	st, err := meta.Load(dir)
	if err != nil || len(st.Segments) == 0 {
		return err
	}
	tail := &st.Segments[len(st.Segments)-1]
	if !tail.SealTime.IsZero() {
		return nil
	}
	w, err := filer.RecoverTail(*tail)
	if errors.Is(err, os.ErrNotExist) {
		return nil // raft-wal makes it
	}
	if err != nil {
		return err
	}
	sealed, _, err := w.Sealed()
	last := w.LastIndex()
	if err = errors.Join(err, w.Close()); err != nil || !sealed {
		return err
	}
	log.Info("completing an interrupted log segment rotation", "base", tail.BaseIndex, "last", last)
	next := types.SegmentInfo{
		ID: st.NextSegmentID, BaseIndex: tail.BaseIndex, MinIndex: tail.BaseIndex, SizeLimit: uint32(segmentBytes),
		Codec: tail.Codec, CreateTime: time.Now(),
	}
	if last == 0 { // nothing in it was committed: the new one takes its place, the file is removed at open
		st.Segments = st.Segments[:len(st.Segments)-1]
	} else {
		// IndexStart stays 0: the index block itself may not be whole, and Open scans.
		tail.SealTime, tail.MaxIndex = time.Now(), last
		next.BaseIndex, next.MinIndex = last+1, last+1
	}
	st.NextSegmentID++
	st.Segments = append(st.Segments, next)
	return meta.CommitState(st)
}
