package logdir

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"iter"
	"maps"
	"path/filepath"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Checkpoint remembers from where to where each log was known to reach on disk. A directory that was lost, or put back from an older copy, is told
// by it, and records that were deleted do not come back with it. The file lies with the metadata log (Config.EndsDir): that one's loss is told by
// the other nodes (Deps.RolledBack). It is written once a second, when a log start rises and at the end of a run, so it may say less than was true,
// never more.
//
// The file has a slot for each replica, written in place: a full disk does not stop it. A slot that cannot be read says nothing.
type Checkpoint struct {
	fs   vfs.FS
	path string

	mu    sync.Mutex
	file  vfs.File
	slots map[state.TopicIDPartition]int64 // its number in the file
	spans map[state.TopicIDPartition]Span
	free  []int64
	count int64
}

// Span is what a log holds: the offsets from start up to end. Of one that lost records it is what it should hold.
type Span struct {
	Start, End id.Offset
	Lost       bool
}

const (
	CheckpointFile = "log-ends"
	slotSize       = 40 // topic id 16, partition 4, start 8 (inverted: lost), end 8, CRC-32C of these 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func openCheckpoint(fsys vfs.FS, dir string) (*Checkpoint, error) {
	if err := vfs.EnsureDir(fsys, dir); err != nil {
		return nil, err
	}
	e := &Checkpoint{fs: fsys, path: filepath.Join(dir, CheckpointFile), slots: map[state.TopicIDPartition]int64{}, spans: map[state.TopicIDPartition]Span{}}
	data, err := vfs.ReadFile(fsys, e.path)
	if errors.Is(err, vfs.ErrNotExist) {
		if e.file, err = fsys.Create(e.path); err != nil {
			return nil, err
		}
		return e, fsys.SyncDir(dir)
	}
	if err != nil {
		return nil, err
	}
	if e.file, err = fsys.OpenRW(e.path); err != nil {
		return nil, err
	}
	for ; len(data) >= slotSize; data = data[slotSize:] {
		k, has, ok := readSlot(data)
		if _, twice := e.slots[k]; ok && !twice {
			e.slots[k], e.spans[k] = e.count, has
		} else {
			e.free = append(e.free, e.count)
		}
		e.count++
	}
	return e, nil
}

func readSlot(b []byte) (k state.TopicIDPartition, has Span, ok bool) {
	copy(k.Topic[:], b)
	k.Partition = int32(binary.BigEndian.Uint32(b[16:]))
	has = Span{Start: id.Offset(binary.BigEndian.Uint64(b[20:])), End: id.Offset(binary.BigEndian.Uint64(b[28:]))}
	if has.Start < 0 {
		has.Start, has.Lost = ^has.Start, true
	}
	return k, has, k.Topic != id.TopicID{} && binary.BigEndian.Uint32(b[36:]) == crc32.Checksum(b[:36], castagnoli)
}

func encodeSlot(k state.TopicIDPartition, has Span) []byte {
	if has.Lost {
		has.Start = ^has.Start
	}
	b := append(make([]byte, 0, slotSize), k.Topic[:]...)
	b = binary.BigEndian.AppendUint32(b, uint32(k.Partition))
	b = binary.BigEndian.AppendUint64(b, uint64(has.Start))
	b = binary.BigEndian.AppendUint64(b, uint64(has.End))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// Get is the start and the end that a log had at least, 0 if nothing is known.
func (e *Checkpoint) Get(k state.TopicIDPartition) Span {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.spans[k]
}

// HasTopic says whether a topic had records here.
func (e *Checkpoint) HasTopic(t id.TopicID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	for k := range e.slots {
		if k.Topic == t {
			return true
		}
	}
	return false
}

// Put makes durable what is not what the file says, higher or lower. Nobody else writes while all is read.
func (e *Checkpoint) Put(all iter.Seq2[state.TopicIDPartition, Span]) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	changed := map[state.TopicIDPartition]Span{}
	for k, has := range all {
		if e.spans[k] == has {
			continue
		}
		changed[k] = has
		if _, err := e.file.WriteAt(encodeSlot(k, has), e.place(k)*slotSize); err != nil {
			return err
		}
	}
	if len(changed) == 0 {
		return nil
	}
	if err := e.file.Sync(); err != nil {
		return err
	}
	maps.Copy(e.spans, changed)
	return nil
}

// place is the number of a replica's slot, new or not.
func (e *Checkpoint) place(k state.TopicIDPartition) int64 {
	at, ok := e.slots[k]
	if ok {
		return at
	}
	if n := len(e.free); n > 0 {
		at, e.free = e.free[n-1], e.free[:n-1]
	} else {
		at = e.count
		e.count++
	}
	e.slots[k] = at
	return at
}

// Remove frees the slots of deleted topics.
func (e *Checkpoint) Remove(gone func(state.TopicIDPartition) bool) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	for k, at := range e.slots {
		if !gone(k) {
			continue
		}
		if _, err := e.file.WriteAt(make([]byte, slotSize), at*slotSize); err != nil {
			return err
		}
		delete(e.slots, k)
		delete(e.spans, k)
		e.free = append(e.free, at)
	}
	return nil
}

func (e *Checkpoint) close() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.file.Close()
}
