package main

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// recordID identifies the record of a probe.
type recordID uint32

const markerPrefix = "\xfeprobe"

// marker returns the value by which a record is recognized in writes to a disk.
func (id recordID) marker() []byte {
	return binary.BigEndian.AppendUint32([]byte(markerPrefix), uint32(id))
}

// syncTracker watches the disks, and knows which nodes have synced a record. It needs no knowledge
// of file formats, and does not notice when a record is truncated or lost later.
type syncTracker struct {
	last atomic.Uint32

	mu     sync.Mutex
	synced map[recordID][]int
}

func newSyncTracker() *syncTracker { return &syncTracker{synced: map[recordID][]int{}} }

func (s *syncTracker) newID() recordID { return recordID(s.last.Add(1)) }

func (s *syncTracker) holders(id recordID) []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(slices.Values(s.synced[id]))
}

// observer returns the virtual.Machine.Observe of a node. A sync covers the writes that were
// complete when it began.
func (s *syncTracker) observer(node int) func(vfs.Op) func() {
	written := map[string]map[recordID]bool{} // by file, and not yet synced there
	// The outer function runs before an operation, and the one that it returns runs afterwards.
	return func(op vfs.Op) func() {
		var covered []recordID
		switch op.Kind {
		case vfs.OpWriteAt:
			ids := markersIn(op.Data)
			if ids == nil {
				return nil
			}
			return func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				if written[op.Name] == nil {
					written[op.Name] = map[recordID]bool{}
				}
				for _, id := range ids {
					written[op.Name][id] = true
				}
			}
		case vfs.OpSync: // of a file, or of the volume of a directory
			s.mu.Lock()
			defer s.mu.Unlock()
			for name, ids := range written {
				if strings.HasPrefix(name, op.Name) {
					covered = slices.AppendSeq(covered, maps.Keys(ids))
				}
			}
		}
		if covered == nil {
			return nil
		}
		return func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			for _, id := range covered {
				if !slices.Contains(s.synced[id], node) {
					s.synced[id] = append(s.synced[id], node)
				}
			}
			maps.DeleteFunc(written, func(_ string, ids map[recordID]bool) bool {
				maps.DeleteFunc(ids, func(id recordID, _ bool) bool { return slices.Contains(s.synced[id], node) })
				return len(ids) == 0
			})
		}
	}
}

func markersIn(data []byte) (ids []recordID) {
	for {
		_, rest, found := bytes.Cut(data, []byte(markerPrefix))
		if !found || len(rest) < 4 {
			return ids
		}
		ids, data = append(ids, recordID(binary.BigEndian.Uint32(rest))), rest
	}
}
