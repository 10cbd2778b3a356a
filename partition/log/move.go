package log

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// movingSuffix ends the name of a directory to which a log is being copied.
const movingSuffix = "-future"

// Move copies a log to another disk while it is in use. Only the final step needs it closed.
//
// BeginMove creates a temporary directory on the other disk. Ahead fills it with the sealed segments. End
// copies whatever is new or has changed since, and then renames the directory. Until then the copy is not a
// log, and ForgetMoves removes it after a crash. Only Bytes may be called concurrently with other methods.
type Move struct {
	fs       vfs.FS
	from, to string
	copy     string              // where the copy is made
	have     map[string]vfs.Info // source metadata of the files copied so far
	bytes    atomic.Int64
}

// BeginMove prepares the move of a log's directory into root. unique distinguishes topics of the
// same name.
func BeginMove(fsys vfs.FS, from, root, unique string) (*Move, error) {
	m := &Move{fs: fsys, from: from, to: filepath.Join(root, filepath.Base(from)), have: map[string]vfs.Info{}}
	m.copy = suffixedPath(m.to, unique, movingSuffix)
	err := vfs.RemoveAll(fsys, m.copy)
	if err == nil {
		err = vfs.EnsureDir(fsys, m.copy)
	}
	if err != nil {
		return nil, fmt.Errorf("move log %s to %s: %w", from, root, err)
	}
	return m, nil
}

// ForgetMoves removes the partial copies that interrupted moves left in root.
func ForgetMoves(fsys vfs.FS, root string) error {
	names, err := fsys.ReadDir(root)
	for _, n := range names {
		if strings.HasSuffix(n, movingSuffix) {
			err = errors.Join(err, vfs.RemoveAll(fsys, filepath.Join(root, n)))
		}
	}
	return err
}

// Bytes is how much was copied.
func (m *Move) Bytes() int64 { return m.bytes.Load() }

// Ahead copies the sealed segments of an open log. work may block to throttle it.
func (m *Move) Ahead(l *Log, work func(bytes int) error) error {
	segments, err := l.Segments()
	if err != nil {
		return err
	}
	names, err := m.fs.ReadDir(m.from)
	if err != nil {
		return err
	}
	newest := filepath.Base(segmentPath("", segments[len(segments)-1].Base, ""))
	for _, name := range names {
		isSegmentFile := len(name) > len(newest) && name[len(newest)] == '.'
		if !isSegmentFile || name >= newest { // the names have equally many digits
			continue
		}
		err := m.file(name, work)
		changedMeanwhile := errors.Is(err, vfs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !changedMeanwhile { // End handles deleted and truncated files
			return err
		}
	}
	return nil
}

// End completes the copy and gives it the log's name. The log must be closed. The source stays.
func (m *Move) End(work func(bytes int) error) error {
	names, err := m.fs.ReadDir(m.from)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, isLeftover)
	for _, name := range names {
		if err := m.file(name, work); err != nil {
			return err
		}
	}
	copied, err := m.fs.ReadDir(m.copy) // includes files since deleted from the source
	if err != nil {
		return err
	}
	for _, name := range copied {
		if _, inSource := slices.BinarySearch(names, name); !inSource {
			if err := m.fs.Remove(filepath.Join(m.copy, name)); err != nil {
				return err
			}
		}
	}
	if err := m.fs.SyncDir(m.copy); err != nil {
		return err
	}
	if err := m.fs.Rename(m.copy, m.to); err != nil {
		return err
	}
	return m.fs.SyncDir(filepath.Dir(m.to))
}

// GiveUp removes the copy.
func (m *Move) GiveUp() error { return vfs.RemoveAll(m.fs, m.copy) }

// file copies a file unless its copy is up to date.
func (m *Move) file(name string, work func(int) error) (err error) {
	info, err := m.fs.Stat(filepath.Join(m.from, name))
	if err != nil || m.have[name] == info {
		return err
	}
	from, err := m.fs.Open(filepath.Join(m.from, name))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	to, err := m.fs.Create(filepath.Join(m.copy, name))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	piece := make([]byte, min(info.Size, 1<<20))
	for at := int64(0); at < info.Size; {
		if err := work(len(piece)); err != nil {
			return err
		}
		n, err := from.ReadAt(piece[:min(int64(len(piece)), info.Size-at)], at)
		failed := err != nil && !errors.Is(err, io.EOF)
		if failed || n == 0 {
			return fmt.Errorf("copy %s: %w", from.Name(), errors.Join(err, io.ErrUnexpectedEOF))
		}
		if err := writeBulk(to, piece[:n], at); err != nil {
			return err
		}
		at += int64(n)
		m.bytes.Add(int64(n))
	}
	if err := to.Sync(); err != nil {
		return err
	}
	m.have[name] = info
	return nil
}
