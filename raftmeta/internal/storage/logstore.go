package storage

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

const (
	// CachedEntries is the number of recent entries that are served from memory.
	CachedEntries = 256
	// costlyAppend is the append duration above which an extra message is cheaper than waiting for a sync.
	costlyAppend = 3 * time.Millisecond
	// slowAppend is the append duration above which the disk may be faulty.
	slowAppend = 50 * time.Millisecond
)

var (
	errGap   = errors.New("raftmeta: append does not continue the log")
	errStale = errors.New("raftmeta: the log accepts no entries until Raft is reopened")
)

// Configuration is a Raft configuration and the index of its entry.
type Configuration struct {
	raft.Configuration
	Index uint64
}

// IDs returns the configuration without addresses.
func (c Configuration) IDs() recovery.Config {
	ids := recovery.Config{Index: c.Index}
	for _, s := range c.Servers {
		ids.Members = append(ids.Members, id.DirectoryID(s.ID))
		if s.Suffrage == raft.Voter {
			ids.Voters = append(ids.Voters, id.DirectoryID(s.ID))
		}
	}
	return ids
}

func configurations(entries ...*raft.Log) (configs []Configuration) {
	for _, e := range entries {
		if e.Type == raft.LogConfiguration {
			configs = append(configs, Configuration{raft.DecodeConfiguration(e.Data), e.Index})
		}
	}
	return configs
}

// LogStore is the log as Raft sees it. It keeps the log consistent with the latest snapshot, and
// detects when Raft's cached log end or configuration has become wrong. The log is then stale: it
// rejects all changes until the node has shut that Raft instance down and called reconcile.
//
// Raft deletes entries in two ways. A compaction removes a prefix that the snapshot covers. A truncation
// removes a suffix that conflicts with the leader's log. Below this type, walLog stores the entries and
// an end marker, which names the last one so that its loss is noticed at the next start.
//
// Invariants:
//   - The log has no gap, and contains or directly follows the snapshot's last entry.
//   - The voters of a configuration are durable in the StateStore before its entry is written, so that
//     corruption of the log cannot hide a voter.
//   - An entry that was applied is never truncated. The node stops instead.
//   - The latest snapshot never moves backwards.
//
// It must not implement raft.MonotonicLogStore. Raft would then delete the whole log after every
// InstallSnapshot, including later entries that this node has acknowledged.
type LogStore struct {
	opts       Options
	wal        *walLog
	cache      *raft.LogCache // over wal; deletions must go through it
	state      *StateStore
	lastAppend atomic.Int64 // its duration

	writeMu   sync.Mutex // serializes Raft's main loop and compaction
	truncated bool       // a suffix was deleted, and Raft updates its log end only after an append
	stale     bool       // OnStale was called

	mu       sync.Mutex // never held during I/O
	snapshot snapshotInfo
	last     EntryID         // stored, or being stored
	configs  []Configuration // of the entries after the snapshot
}

var _ raft.LogStore = (*LogStore)(nil)

func newLogStore(o Options, w *walLog, s *StateStore) (*LogStore, error) {
	cache, err := raft.NewLogCache(CachedEntries, w)
	return &LogStore{opts: o, wal: w, cache: cache, state: s}, err
}

// Snapshot returns the last entry of the latest durable snapshot.
func (l *LogStore) Snapshot() EntryID {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.snapshot.end
}

// End returns the last entry of log and snapshot. It includes an append in progress, whose entries a
// leader may already have sent.
func (l *LogStore) End() EntryID {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last.Index > l.snapshot.end.Index {
		return l.last
	}
	return l.snapshot.end
}

// Configuration returns the latest configuration, which may be uncommitted.
func (l *LogStore) Configuration() Configuration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.configs); n > 0 {
		return l.configs[n-1]
	}
	return l.snapshot.config
}

// Term returns the term of an entry, or 0 if it is unreadable or precedes the end of the snapshot.
func (l *LogStore) Term(index uint64) uint64 {
	switch s := l.Snapshot(); {
	case index == s.Index:
		return s.Term
	case index < s.Index:
		return 0
	}
	var e raft.Log
	err := l.GetLog(index, &e)
	if err != nil {
		return 0
	}
	return e.Term
}

// Slow reports whether the last append took longer than slowAppend.
func (l *LogStore) Slow() bool { return time.Duration(l.lastAppend.Load()) > slowAppend }

// Costly reports whether the last append took longer than costlyAppend.
func (l *LogStore) Costly() bool { return time.Duration(l.lastAppend.Load()) > costlyAppend }

// FirstIndex implements raft.LogStore.
func (l *LogStore) FirstIndex() (uint64, error) { return l.wal.FirstIndex() }

// LastIndex implements raft.LogStore.
func (l *LogStore) LastIndex() (uint64, error) { return l.wal.LastIndex() }

// GetLog implements raft.LogStore. A corrupt entry stops the node.
func (l *LogStore) GetLog(index uint64, e *raft.Log) error {
	err := l.cache.GetLog(index, e)
	if errors.Is(err, errEntryCorrupt) {
		recordErr := l.state.recordLoss(err.Error(), true)
		advice := fmt.Errorf("%w: restart this node to recover the lost entries from the other nodes", err)
		l.opts.OnFatal(errors.Join(advice, recordErr))
	}
	return err
}

// StoreLog implements raft.LogStore.
func (l *LogStore) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (l *LogStore) StoreLogs(entries []*raft.Log) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.stale {
		return errStale
	}
	if len(entries) == 0 {
		return nil
	}
	configs := configurations(entries...)
	err := l.append(entries, configs)
	switch {
	case err == nil:
	case l.truncated:
		l.invalidate() // a follower still counts the entries that it has just truncated
	case len(configs) > 0 && l.opts.LeaderTerm() != 0:
		l.invalidate() // a leader adopts the configuration that it could not store
	}
	l.truncated = false
	return err
}

func (l *LogStore) append(entries []*raft.Log, configs []Configuration) error {
	prev := l.End()
	if entries[0].Index != prev.Index+1 {
		return fmt.Errorf("%w: entry %d after %d", errGap, entries[0].Index, prev.Index)
	}
	for _, c := range configs {
		err := l.state.recordVoters(c.IDs())
		if err != nil {
			return l.wal.report(err)
		}
	}
	// BeforeAppend lets a leader send the entries, so End must include them from here on.
	last := entries[len(entries)-1]
	l.mu.Lock()
	l.last = EntryID{Index: last.Index, Term: last.Term}
	l.configs = append(l.configs, configs...)
	l.mu.Unlock()
	if l.opts.BeforeAppend != nil {
		l.opts.BeforeAppend(entries)
	}
	start := time.Now()
	err := l.cache.StoreLogs(entries)
	l.lastAppend.Store(int64(time.Since(start)))
	if err != nil {
		return errors.Join(err, l.refresh()) // takes back the end and the configurations
	}
	return nil
}

// DeleteRange implements raft.LogStore. Raft either compacts a prefix or truncates a suffix.
func (l *LogStore) DeleteRange(lo, hi uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	first, last, err := bounds(l.wal)
	if err != nil {
		return err
	}
	outsideLog := hi < first || lo > last
	switch {
	case last == 0 || outsideLog:
		return nil
	case l.stale:
		return errStale
	case lo <= first && hi <= l.Snapshot().Index:
		// A compaction keeps the last entry, because the end marker names it.
		return l.cache.DeleteRange(first, min(hi, last-1))
	case lo <= l.opts.Applied():
		return l.refuseTruncation(lo)
	}
	err = l.cache.DeleteRange(lo, hi)
	if err != nil {
		return err
	}
	l.truncated = true
	return l.refresh()
}

// refuseTruncation stops the node, whose state includes an entry that the leader lacks. The state cannot
// be undone in memory, so the truncation has to wait for a restart.
func (l *LogStore) refuseTruncation(index uint64) error {
	err := fmt.Errorf("raftmeta: the leader does not have entry %d, which was committed: "+
		"the disks of other nodes were rolled back and later metadata changes are lost: "+
		"restart this node to adopt the cluster's metadata", index)
	recordErr := l.state.Update(func(r *Record) { r.Diverged = true })
	l.opts.OnFatal(errors.Join(err, recordErr))
	return err
}

// invalidate marks the log as stale, and asks the node to reopen Raft. The caller holds writeMu.
func (l *LogStore) invalidate() {
	l.stale = true
	l.opts.OnStale()
}

// snapshotStored is called when a snapshot has become durable. received means that it is the leader's.
func (l *LogStore) snapshotStored(s snapshotInfo, received bool) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if latest := l.Snapshot(); s.end.Index < latest.Index {
		// On success Raft would cache this one as the latest, and vote as if it lacked the other.
		return fmt.Errorf("%w: it ends at %d, another at %d", errSnapshotStale, s.end.Index, latest.Index)
	}
	logReachedSnapshot := l.End().Index >= s.end.Index
	l.mu.Lock()
	l.snapshot = s
	l.mu.Unlock()
	if !received {
		return l.refresh()
	}
	// Raft keeps its cached log end and adopts the snapshot's configuration. If the log reached the
	// snapshot, the former is wrong when the log is deleted, and the latter may be when it is kept.
	err := l.reconcileLocked()
	if err != nil || logReachedSnapshot {
		l.invalidate()
	}
	return err
}

// reconcile prepares the log for a new Raft instance.
func (l *LogStore) reconcile() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	err := l.reconcileLocked()
	l.stale = err != nil
	l.truncated = false
	return err
}

// reconcileLocked deletes the log unless it contains or directly follows the snapshot's last entry
// (Raft paper, figure 13, steps 6 and 7). It then updates the records that expose a later loss.
func (l *LogStore) reconcileLocked() error {
	first, last, err := bounds(l.wal)
	if err != nil {
		return err
	}
	snapshot := l.Snapshot()
	beginsWithinSnapshot := last > 0 && first <= snapshot.Index
	if beginsWithinSnapshot {
		var e raft.Log // its term stays 0 if the log ends before the snapshot does
		err = l.GetLog(snapshot.Index, &e)
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			return err
		}
		if e.Term != snapshot.Term {
			err = l.cache.DeleteRange(first, last)
			if err != nil {
				return fmt.Errorf("raftmeta: delete log %d..%d that conflicts with snapshot %d: %w",
					first, last, snapshot.Index, err)
			}
		}
	}
	err = l.refresh()
	if err != nil {
		return err
	}
	markErr := l.wal.markEnd(l.End(), false)
	votersErr := l.state.recordVoters(l.Configuration().IDs())
	return l.wal.report(errors.Join(markErr, votersErr))
}

// refresh rereads the last entry, and forgets configurations that are no longer in the log.
func (l *LogStore) refresh() error {
	var e raft.Log
	last, err := l.LastIndex()
	if err == nil && last > 0 {
		err = l.GetLog(last, &e)
	}
	if err != nil {
		return fmt.Errorf("raftmeta: last log entry: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = EntryID{Index: e.Index, Term: e.Term}
	l.configs = slices.DeleteFunc(l.configs, func(c Configuration) bool {
		inSnapshot := c.Index <= l.snapshot.end.Index
		return inSnapshot || c.Index > last
	})
	return nil
}
