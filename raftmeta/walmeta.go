package raftmeta

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/hashicorp/raft-wal/types"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

const walSegmentsFile = "segments"

// walMeta is raft-wal's list of segments. Its own one is in bolt, which has no checksums, and takes an older list for the newest
// when a byte of that one changes: raft-wal then deletes the segments that the older one does not name.
type walMeta struct {
	fs   vfs.FS
	file *twin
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
	file, value, err := openTwin(m.fs, name, mustJSON(st))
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
	if err := m.file.write(mustJSON(st), true); err != nil {
		return err
	}
	_ = m.file.settle() // the list counts already
	return nil
}

// GetStable implements types.MetaStore; term and vote are in the ballot.
func (m *walMeta) GetStable([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }

// SetStable implements types.MetaStore.
func (m *walMeta) SetStable([]byte, []byte) error { return errors.ErrUnsupported }

// Close implements types.MetaStore.
func (m *walMeta) Close() error {
	if m.file == nil {
		return nil
	}
	return m.file.close()
}
