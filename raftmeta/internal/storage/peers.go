package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

const peersFile = "others"

// PeerStore records the progress of other nodes, so that they can detect a rollback of their disks. Each peer
// is sent its own record in a report, and compares it with its directory (recovery.Local.Forgotten).
type PeerStore struct {
	mu       sync.Mutex
	file     *DualCopyFile
	progress map[id.DirectoryID]recovery.Progress // ahead of file after a failed write
}

// openPeerStore treats a corrupt file as empty, since it holds none of this node's own state.
func openPeerStore(fs vfs.FS, dir string) (*PeerStore, error) {
	s := &PeerStore{progress: map[id.DirectoryID]recovery.Progress{}}
	file, value, err := openDualCopy(fs, filepath.Join(dir, peersFile), mustJSON(s.progress))
	s.file = file
	if errors.Is(err, errBothCopiesCorrupt) {
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(value, &s.progress); err != nil {
		return nil, errors.Join(fmt.Errorf("raftmeta: %s: %w", peersFile, err), s.file.close())
	}
	return s, nil
}

// Record merges a peer's progress. A new start or term is durable on return.
func (s *PeerStore) Record(peer id.DirectoryID, now recovery.Progress) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.progress[peer]
	next := before.Merge(now)
	if next == before && !s.file.failed {
		return nil
	}
	s.progress[peer] = next
	// The index changes with every report, and is not worth a sync. A failed write may have held a new
	// start or term, which s.progress no longer shows as new.
	newStart := next.Starts != before.Starts || next.Run != before.Run
	newTerm := next.Term != before.Term
	return s.file.write(mustJSON(s.progress), s.file.failed || newStart || newTerm)
}

// Reset deletes all records.
func (s *PeerStore) Reset() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.progress)
	return s.file.write(mustJSON(s.progress), true)
}

// Progress returns the record of a peer.
func (s *PeerStore) Progress(peer id.DirectoryID) recovery.Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.progress[peer]
}

// IDs returns the peers that have a record.
func (s *PeerStore) IDs() []id.DirectoryID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.progress))
}
