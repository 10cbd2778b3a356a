package logdir

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"iter"
	"maps"
	"path/filepath"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// EndCheckpoint records each log's durable start and end offsets. It reveals a log that was lost or
// restored from an older copy, and keeps deleted records from reappearing. It is stored with the
// metadata log (Config.EndsDir), whose own rollback other nodes detect (Deps.RolledBack). It is
// written once a second, when a log start advances and at shutdown, so it may lag but never
// overstates.
//
// Each replica has a slot that is overwritten in place, which works on a full disk. Corrupt slots
// are ignored.
//
// Invariant: spans has only what was read at startup or has been synced since. mu guards the file and the slots.
type EndCheckpoint struct {
	fs   vfs.FS
	path string

	mu    sync.Mutex
	file  vfs.File
	slots map[state.TopicIDPartition]int64 // its number in the file
	spans map[state.TopicIDPartition]Span
	free  []int64 // slots that can be reused
	count int64   // slots in the file, including the free ones
	// failed means that the last Put failed, so the file may differ from spans in the page cache or on disk.
	failed bool
}

// Span is a log's offset range [Start, End). If Lost is set, it is the range the log should have.
type Span struct {
	Start, End id.Offset
	Lost       bool
}

const (
	EndsFile = "log-ends"
	slotSize = 40 // topic id 16, partition 4, start 8 (inverted: lost), end 8, CRC-32C of these 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func openEndCheckpoint(fsys vfs.FS, dir string) (*EndCheckpoint, error) {
	if err := vfs.EnsureDir(fsys, dir); err != nil {
		return nil, err
	}
	e := &EndCheckpoint{
		fs:    fsys,
		path:  filepath.Join(dir, EndsFile),
		slots: map[state.TopicIDPartition]int64{},
		spans: map[state.TopicIDPartition]Span{},
	}
	data, err := vfs.ReadFile(fsys, e.path)
	if vfs.AsUnreadable(err) != nil {
		data, err = replaceUnreadable(fsys, e.path)
	}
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
	if e.count > 0 { // the previous process may have failed to sync what was just read
		_ = e.rewrite() // Put retries, and reports the error
	}
	return e, nil
}

// replaceUnreadable replaces a file by a copy with zeros, which are invalid slots, in place of its unreadable blocks.
func replaceUnreadable(fsys vfs.FS, path string) ([]byte, error) {
	data, err := vfs.ReadFile(vfs.ZeroUnreadableIn(fsys), path)
	if err != nil {
		return nil, err
	}
	return data, vfs.WriteFileAtomic(fsys, path, data)
}

// rewrite durably writes all slots from memory. The caller holds mu, or e is not yet shared.
func (e *EndCheckpoint) rewrite() error {
	size, err := e.file.Size() // less than count slots if the disk was too full for a new one
	if err == nil {
		data := make([]byte, e.count*slotSize)
		for k, has := range e.spans {
			copy(data[e.slots[k]*slotSize:], encodeSlot(k, has))
		}
		_, err = e.file.WriteAt(data[:min(size, int64(len(data)))], 0)
	}
	if err == nil {
		err = e.file.Sync()
	}
	e.failed = err != nil
	return err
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

// Get returns lower bounds on a log's start and end offsets, or zeros if unknown.
func (e *EndCheckpoint) Get(k state.TopicIDPartition) Span {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.spans[k]
}

// HasTopic says whether a topic had records here.
func (e *EndCheckpoint) HasTopic(t id.TopicID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	for k := range e.slots {
		if k.Topic == t {
			return true
		}
	}
	return false
}

// Put durably stores the spans that have changed. It holds the lock while iterating over all.
func (e *EndCheckpoint) Put(all iter.Seq2[state.TopicIDPartition, Span]) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.failed {
		if err := e.rewrite(); err != nil {
			return err
		}
	}
	changed := map[state.TopicIDPartition]Span{}
	for k, has := range all {
		if e.spans[k] == has {
			continue
		}
		changed[k] = has
		e.failed = true // until the sync has succeeded
		if _, err := e.file.WriteAt(encodeSlot(k, has), e.slotOf(k)*slotSize); err != nil {
			return err
		}
	}
	if len(changed) == 0 {
		return nil
	}
	if err := e.file.Sync(); err != nil {
		return err
	}
	e.failed = false
	maps.Copy(e.spans, changed)
	return nil
}

// slotOf returns a replica's slot number, allocating one if necessary.
func (e *EndCheckpoint) slotOf(k state.TopicIDPartition) int64 {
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

// Remove frees the slots of the replicas that gone selects. It does not sync the file.
func (e *EndCheckpoint) Remove(gone func(state.TopicIDPartition) bool) error {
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

func (e *EndCheckpoint) close() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.file.Close()
}
