package partition

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"log/slog"
	"maps"
	"path/filepath"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// logEnds remembers from where to where each log was known to reach on disk. A directory that was lost, or put back from an older copy, is told
// by it, and records that were deleted do not come back with it. The file lies with the metadata log (Config.EndsDir): that one's loss is told by
// the other nodes (Deps.RolledBack). It is written once a second, when a log start rises and at the end of a run, so it may say less than was true,
// never more.
//
// The file has a slot for each replica, written in place: a full disk does not stop it. A slot that cannot be read says nothing.
type logEnds struct {
	fs   vfs.FS
	path string

	mu    sync.Mutex
	file  vfs.File
	slots map[partitionKey]int64 // its number in the file
	spans map[partitionKey]span
	free  []int64
	count int64
}

// span is what a log holds: the offsets from start up to end. Of one that lost records it is what it should hold.
type span struct {
	start, end id.Offset
	lost       bool
}

const (
	logEndsFile = "log-ends"
	slotSize    = 40 // topic id 16, partition 4, start 8 (inverted: lost), end 8, CRC-32C of these 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func openLogEnds(fsys vfs.FS, dir string) (*logEnds, error) {
	if err := vfs.EnsureDir(fsys, dir); err != nil {
		return nil, err
	}
	e := &logEnds{fs: fsys, path: filepath.Join(dir, logEndsFile), slots: map[partitionKey]int64{}, spans: map[partitionKey]span{}}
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

func readSlot(b []byte) (k partitionKey, has span, ok bool) {
	copy(k.topic[:], b)
	k.partition = int32(binary.BigEndian.Uint32(b[16:]))
	has = span{start: id.Offset(binary.BigEndian.Uint64(b[20:])), end: id.Offset(binary.BigEndian.Uint64(b[28:]))}
	if has.start < 0 {
		has.start, has.lost = ^has.start, true
	}
	return k, has, k.topic != id.TopicID{} && binary.BigEndian.Uint32(b[36:]) == crc32.Checksum(b[:36], castagnoli)
}

func (k partitionKey) slot(has span) []byte {
	if has.lost {
		has.start = ^has.start
	}
	b := append(make([]byte, 0, slotSize), k.topic[:]...)
	b = binary.BigEndian.AppendUint32(b, uint32(k.partition))
	b = binary.BigEndian.AppendUint64(b, uint64(has.start))
	b = binary.BigEndian.AppendUint64(b, uint64(has.end))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// of is the start and the end that a log had at least, 0 if nothing is known.
func (e *logEnds) of(k partitionKey) span {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.spans[k]
}

// knows says whether a topic had records here.
func (e *logEnds) knows(t id.TopicID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	for k := range e.slots {
		if k.topic == t {
			return true
		}
	}
	return false
}

// put makes durable what is not what the file says, higher or lower. Nobody else writes while all is read.
func (e *logEnds) put(all iter.Seq2[partitionKey, span]) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	changed := map[partitionKey]span{}
	for k, has := range all {
		if e.spans[k] == has {
			continue
		}
		changed[k] = has
		if _, err := e.file.WriteAt(k.slot(has), e.place(k)*slotSize); err != nil {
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
func (e *logEnds) place(k partitionKey) int64 {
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

// forget frees the slots of deleted topics.
func (e *logEnds) forget(gone func(partitionKey) bool) error {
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

func (e *logEnds) close() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.file.Close()
}

// beginAt lets a log begin later. The file of log ends says so first, if it can: what was deleted does not come back with an older copy of the log.
func (r *replica) beginAt(l *log.Log, at id.Offset) error {
	if at > l.LogEnd() {
		return l.SetLogStart(at, r.m.logNow()) // which refuses it
	}
	if at > l.SyncedEnd() {
		if _, err := l.Sync(); err != nil {
			return err
		}
	}
	defer r.changing()()
	if had := r.m.ends.of(r.key()); had.start < at {
		had.start, had.end = at, max(had.end, l.SyncedEnd()) // where a batch ends, which at need not be
		_ = r.noteSpan(had)                                  // keepEnds tries again, and says it
	}
	return l.SetLogStart(at, r.m.logNow())
}

// noteSpan says in the file of log ends how far this log reaches.
func (r *replica) noteSpan(s span) error {
	return r.m.ends.put(func(yield func(partitionKey, span) bool) { yield(r.key(), s) })
}

// changing keeps the housekeeper from noting where a log begins and ends, until the function that it returns is called.
func (r *replica) changing() (done func()) {
	set := func(on bool) {
		r.mu.Lock()
		r.s.cutting = on
		r.mu.Unlock()
	}
	set(true)
	return func() { set(false) }
}

// cut shortens a log by its leader's word. The file of log ends says so first: else the log would be taken for one that has lost
// records. One that did stays known as such until it is whole.
func (r *replica) cut(to id.Offset, cut func() error) error {
	defer r.changing()()
	r.mu.Lock()
	lost := r.s.lostBelow > 0
	r.mu.Unlock()
	if had := r.m.ends.of(r.key()); !lost && had.end > to {
		had.start, had.end = min(had.start, to), to
		if err := r.noteSpan(had); err != nil {
			return fmt.Errorf("%w: checkpoint the log end offset of %s: %w", ErrStorage, r, err)
		}
	}
	return cut()
}

// noteLoss says in the file of log ends that the log has lost records, before any are added: else a start after a power loss would take them for
// durable up to the end that is noted.
func (r *replica) noteLoss(start, end id.Offset) error {
	had := r.m.ends.of(r.key())
	if had.end == 0 || had.lost {
		return nil
	}
	had = span{start, max(had.end, end), true}
	if err := r.noteSpan(had); err != nil {
		return fmt.Errorf("%w: checkpoint the data loss of %s: %w", ErrStorage, r, err)
	}
	return nil
}

// noteEnds writes down how far logs reach on disk; of one that lost records, how far it should.
func (m *Manager) noteEnds(of []*replica) error {
	return m.ends.put(func(yield func(partitionKey, span) bool) {
		for _, r := range of {
			r.mu.Lock()
			l, end, cutting := r.s.log, r.s.lostBelow, r.s.cutting
			r.mu.Unlock()
			if l == nil || cutting {
				continue
			}
			lost := end > 0
			if !lost {
				end = l.SyncedEnd()
			}
			if !yield(r.key(), span{l.LogStart(), end, lost}) {
				return
			}
		}
	})
}

// keepEnds notes the ends whenever the housekeeper has looked at all replicas.
func (m *Manager) keepEnds(ctx context.Context) {
	failing := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.beat:
		}
		err := m.noteEnds(m.all())
		if err != nil && !failing {
			m.log.Warn("failed to checkpoint log end offsets; a loss of recent records from disk may go undetected",
				slog.String("file", m.ends.path), slog.Any("error", err))
		}
		failing = err != nil
	}
}
