package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft-wal/types"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

const walSegmentsFile = "segments"

// walMeta stores raft-wal's segment list. The library's own store uses bbolt, which silently falls
// back to an older list after corruption. raft-wal would then delete the newer segments.
type walMeta struct {
	fs   vfs.FS
	mu   sync.Mutex // raft-wal rotates segments in the background
	file *DualCopyFile
}

var _ types.MetaStore = (*walMeta)(nil)

// Load implements types.MetaStore.
func (m *walMeta) Load(dir string) (st types.PersistentState, err error) {
	if m.file != nil {
		if err := m.file.close(); err != nil {
			return st, err
		}
		m.file = nil
	}
	// The list is created before the first segment. An empty one in its place would make raft-wal delete them.
	name := filepath.Join(dir, walSegmentsFile)
	if _, err := m.fs.Stat(name); errors.Is(err, vfs.ErrNotExist) {
		files, err := m.fs.ReadDir(dir)
		if err != nil {
			return st, err
		}
		if len(segmentFiles(files)) > 0 {
			return st, fmt.Errorf("%w: the list of segments is missing", types.ErrCorrupt)
		}
	}
	file, value, err := openDualCopy(m.fs, name, mustJSON(st))
	if err != nil {
		if file != nil {
			err = errors.Join(err, file.close())
		}
		return st, err
	}
	m.file = file
	if err := json.Unmarshal(value, &st); err != nil {
		return st, fmt.Errorf("raftmeta: list of log segments: %w", err)
	}
	return st, nil
}

func segmentFiles(names []string) (segments []string) {
	for _, n := range names {
		if filepath.Ext(n) == ".wal" {
			segments = append(segments, n)
		}
	}
	return segments
}

// CommitState implements types.MetaStore.
func (m *walMeta) CommitState(st types.PersistentState) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.file.write(mustJSON(st), true); err != nil {
		return err
	}
	_ = m.file.flush() // the list is committed; the next append retries
	return nil
}

// GetStable implements types.MetaStore. Term and vote are in StateStore instead.
func (m *walMeta) GetStable([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }

// SetStable implements types.MetaStore.
func (m *walMeta) SetStable([]byte, []byte) error { return errors.ErrUnsupported }

// Close implements types.MetaStore.
func (m *walMeta) Close() error {
	if m.file == nil {
		return nil
	}
	file := m.file
	m.file = nil
	return file.close()
}

// flush undoes a failed commit. If that reached the disk, it would hide later appends after a restart.
func (m *walMeta) flush() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.file.flush()
}
