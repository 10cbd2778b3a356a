package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft-wal/types"
)

// walFiler works around raft-wal's handling of full disks.
//
// raft-wal appends to its last segment, the tail. A rotation seals a full tail, by writing an index into its
// file, and then commits a segment list (walMeta) with a new tail. A truncation forces a seal. A sealed segment
// whose IndexStart is 0 has no usable index.
type walFiler struct{ types.SegmentFiler }

// Create implements types.SegmentFiler.
func (f *walFiler) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	s := &lazySegment{create: func() (types.SegmentWriter, error) { return f.SegmentFiler.Create(info) }}
	_ = s.ensureFile() // the first append retries, and reports the error
	return s, nil
}

// RecoverTail implements types.SegmentFiler.
func (f *walFiler) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	s := &lazySegment{create: func() (types.SegmentWriter, error) { return f.SegmentFiler.RecoverTail(info) }}
	return s, s.ensureFile()
}

// lazySegment is a tail segment whose file may not exist yet. raft-wal never retries a failed
// creation, as on a full disk, so each append does.
type lazySegment struct {
	create func() (types.SegmentWriter, error)
	file   atomic.Pointer[types.SegmentWriter] // nil until it is created
}

func (s *lazySegment) ensureFile() error {
	if s.file.Load() != nil {
		return nil
	}
	w, err := s.create()
	if err != nil {
		return fmt.Errorf("raftmeta: open a log segment: %w", err)
	}
	s.file.Store(&w)
	return nil
}

// Append implements types.SegmentWriter.
func (s *lazySegment) Append(entries []types.LogEntry) error {
	if err := s.ensureFile(); err != nil {
		return err
	}
	return (*s.file.Load()).Append(entries)
}

// ForceSeal implements types.SegmentWriter. It writes no index, because raft-wal does not roll back
// a failure to do so: a retry would record an index that is not on disk.
func (s *lazySegment) ForceSeal() (indexStart uint64, err error) { return 0, nil }

// Sealed implements types.SegmentWriter.
func (s *lazySegment) Sealed() (bool, uint64, error) {
	if w := s.file.Load(); w != nil {
		return (*w).Sealed()
	}
	return false, 0, nil
}

// LastIndex implements types.SegmentWriter.
func (s *lazySegment) LastIndex() uint64 {
	if w := s.file.Load(); w != nil {
		return (*w).LastIndex()
	}
	return 0
}

// GetLog implements types.SegmentReader.
func (s *lazySegment) GetLog(index uint64) (*types.PooledBuffer, error) {
	if w := s.file.Load(); w != nil {
		return (*w).GetLog(index)
	}
	return nil, types.ErrNotFound
}

// Close implements io.Closer.
func (s *lazySegment) Close() error {
	if w := s.file.Load(); w != nil {
		return (*w).Close()
	}
	return nil
}

// Open implements types.SegmentFiler. A segment that was sealed without an index is scanned.
func (f *walFiler) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	if info.IndexStart == 0 {
		return f.SegmentFiler.RecoverTail(info)
	}
	return f.SegmentFiler.Open(info)
}

// finishRotation completes a rotation that a crash interrupted. raft-wal would reject all appends
// to a tail that is sealed in its file but not in the segment list.
func finishRotation(
	st types.PersistentState, meta types.MetaStore, filer types.SegmentFiler, segmentBytes int, log *slog.Logger,
) error {
	if len(st.Segments) == 0 {
		return nil
	}
	tail := &st.Segments[len(st.Segments)-1]
	if !tail.SealTime.IsZero() {
		return nil
	}
	w, err := filer.RecoverTail(*tail)
	if errors.Is(err, os.ErrNotExist) {
		return nil // raft-wal creates it
	}
	if err != nil {
		return err
	}
	sealed, _, err := w.Sealed()
	last := w.LastIndex()
	err = errors.Join(err, w.Close())
	if err != nil || !sealed {
		return err
	}
	log.Info("completing an interrupted log segment rotation", "base", tail.BaseIndex, "last", last)
	next := types.SegmentInfo{
		ID: st.NextSegmentID, BaseIndex: tail.BaseIndex, MinIndex: tail.BaseIndex, SizeLimit: uint32(segmentBytes),
		Codec: tail.Codec, CreateTime: time.Now(),
	}
	if last == 0 { // empty: replace it, and raft-wal removes the file
		st.Segments = st.Segments[:len(st.Segments)-1]
	} else {
		// IndexStart stays 0, because the index block may be torn.
		tail.SealTime = time.Now()
		tail.MaxIndex = last
		next.BaseIndex, next.MinIndex = last+1, last+1
	}
	st.NextSegmentID++
	st.Segments = append(st.Segments, next)
	return meta.CommitState(st)
}
