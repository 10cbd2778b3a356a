package storage

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// zeroAhead is the number of bytes that are zeroed beyond the write position of a segment.
const zeroAhead = 256 << 10

// zeros is never modified.
var zeros [zeroAhead]byte

// walFS adapts vfs.FS to raft-wal, and keeps syncs cheap. Segments are preallocated and zeroed
// ahead, because the first write to a preallocated block would go through the file system's
// journal.
type walFS struct{ fs vfs.FS }

var _ types.VFS = walFS{}

// ListDir implements types.VFS.
func (w walFS) ListDir(dir string) ([]string, error) { return w.fs.ReadDir(dir) }

// Create implements types.VFS. The name becomes durable with the first sync.
func (w walFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	path := filepath.Join(dir, name)
	if _, err := w.fs.Stat(path); err == nil {
		return nil, fmt.Errorf("raftmeta: create %s: %w", path, vfs.ErrExist)
	}
	f, err := w.fs.Create(path)
	if err != nil {
		return nil, err
	}
	if err := f.Allocate(int64(size)); err != nil { // a leftover file would block the next attempt
		return nil, errors.Join(err, f.Close(), w.fs.Remove(path))
	}
	return &walFile{File: f, size: int64(size), syncName: func() error { return w.fs.SyncDir(dir) }}, nil
}

// Delete implements types.VFS.
func (w walFS) Delete(dir, name string) error {
	if err := w.fs.Remove(filepath.Join(dir, name)); err != nil {
		return err
	}
	return w.fs.SyncDir(dir)
}

// OpenReader implements types.VFS.
func (w walFS) OpenReader(dir, name string) (types.ReadableFile, error) {
	return w.fs.Open(filepath.Join(dir, name))
}

// OpenWriter implements types.VFS. The segment is durable: it is sealed, or persistTail has run.
func (w walFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := w.fs.OpenRW(filepath.Join(dir, name))
	if err != nil {
		return nil, err
	}
	size, err := f.Size()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &walFile{File: f, size: size}, nil
}

// persistTail makes the last segment durable as it reads now. The previous process may have been
// killed before a sync, or its sync may have failed. Raft will acknowledge the entries that it finds
// without writing them again.
func (w walFS) persistTail(dir string, segments []types.SegmentInfo) error {
	if len(segments) == 0 {
		return nil
	}
	f, err := w.fs.OpenRW(filepath.Join(dir, segment.FileName(segments[len(segments)-1])))
	if errors.Is(err, vfs.ErrNotExist) {
		return nil // raft-wal creates it
	} else if err != nil {
		return err
	}
	used, err := usedBytes(f)
	if err == nil {
		err = vfs.Persist(f, 0, used)
	}
	return errors.Join(err, f.Close())
}

// usedBytes returns how much of a preallocated segment was written, including the zeros ahead.
func usedBytes(f vfs.File) (int64, error) {
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	buf := make([]byte, min(size, zeroAhead))
	end := size
	for end > 0 {
		start := max(0, end-zeroAhead)
		chunk := buf[:end-start]
		if _, err := f.ReadAt(chunk, start); err != nil {
			return 0, err
		}
		if bytes.Count(chunk, []byte{0}) < len(chunk) {
			break
		}
		end = start
	}
	return min(size, end+zeroAhead), nil
}

// walFile is an append-only segment. One goroutine writes and syncs it.
type walFile struct {
	vfs.File
	size     int64        // preallocated
	written  int64        // end of the last write
	zeroed   int64        // end of the written or zeroed range
	syncName func() error // makes the file's name durable; nil once it is
}

// WriteAt implements io.WriterAt.
func (w *walFile) WriteAt(p []byte, off int64) (int, error) {
	if off < w.written { // raft-wal overwrites a failed append, whose remains must not look like entries
		if _, err := w.File.WriteAt(make([]byte, w.written-off), off); err != nil {
			return 0, err
		}
	}
	n, err := w.File.WriteAt(p, off)
	w.written = off + int64(n)
	if end := off + int64(n); err == nil && end > w.zeroed {
		w.zeroed = end
		if ahead := min(end+zeroAhead, w.size) - end; ahead > 0 {
			if _, err := w.File.WriteAt(zeros[:ahead], end); err != nil {
				return n, err
			}
			w.zeroed += ahead
		}
	}
	return n, err
}

// Sync implements types.WritableFile.
func (w *walFile) Sync() error {
	err := w.File.Sync()
	if err != nil { // zeros may not have reached the disk either, so the retry must write them again
		w.written = max(w.written, w.zeroed)
	}
	if err == nil && w.syncName != nil {
		err = w.syncName()
		if err == nil {
			w.syncName = nil
		}
	}
	return err
}
