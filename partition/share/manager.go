// Package share delivers the records of the partitions that this broker leads to share
// groups (KIP-932), and tracks their delivery state.
//
// A Manager drives the state machine in package inflight. It reads the log like a consumer, and
// persists each share partition's whole state as one metadata row (WriteSharePartition). A row has
// one write in flight at most, and the next write covers all changes made meanwhile.
//
// A row is a record in the Raft-replicated metadata, and a view is this broker's immutable,
// possibly stale snapshot of it. An acknowledgement succeeds only once the row covers it.
//
// A Manager is safe for concurrent use, and no goroutine outlives a call. Acquisition locks expire
// lazily; a waiting fetch wakes at the next expiry.
//
// A share partition is one group's state on one partition. The row's Began is its state epoch: it changes
// when the offsets are reset, and a write that names an older one is rejected. Nothing notifies the Manager
// of metadata changes: each fetch and acknowledgement compares the state in memory with the latest view
// (loadLocked).
package share

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/partition/share/inflight"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Deps holds a Manager's dependencies. All but Date are required.
type Deps struct {
	Date     *date.Clock // for resets by duration; if nil, the clock of the process
	Self     id.BrokerID
	Views    interface{ View() *state.View }
	Proposer interface {
		Propose(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error)
	}
	Log interface {
		Fetch(ctx context.Context, req *partition.FetchRequest) []partition.FetchResult
		ListOffset(topic string, n int32, ts int64, epoch id.LeaderEpoch, level partition.Isolation) (partition.TimedOffset, error)
	}
	// Settings returns a group's current configuration.
	Settings func(group string) Settings
	// Full returns why the metadata has no space for a command, or "".
	Full func(v *state.View, cmd *statepb.Command) string
}

// Settings is a share group's configuration.
type Settings struct {
	inflight.Limits
	Reset     Reset // where a new group begins
	Isolation partition.Isolation
}

// Reset is share.auto.offset.reset: earliest, latest or by_duration.
type Reset struct {
	Earliest bool
	Since    time.Duration // 0 means latest
}

// Manager holds the share partitions that this broker leads. It is safe for concurrent use.
type Manager struct {
	deps  Deps
	begun time.Time

	mu    sync.Mutex // taken before a sharePartition's, never after it
	parts map[Key]*sharePartition
	swept int // len(parts) after the last sweep
}

// Key identifies a share partition.
type Key struct {
	Group     string
	Topic     id.TopicID
	Partition int32
}

// New returns a Manager. It starts no goroutines.
func New(deps Deps) *Manager {
	return &Manager{deps: deps, begun: time.Now(), parts: map[Key]*sharePartition{}}
}

func (m *Manager) now() time.Duration { return time.Since(m.begun) }

// ErrUnknownGroup means that the share group does not exist.
var ErrUnknownGroup = errors.New("share group not found")

// sharePartition is the in-memory state of one group on one partition. mu guards the fields below it, and the
// state behind records.
//
// Invariant: saved <= records.Changes(). A reload replaces the records pointer and resets saved, so code that
// has released mu compares that pointer to learn whether its work still applies. writing is acquired before
// mu, and is held during a proposal, which mu never is.
type sharePartition struct {
	Key
	writing chan struct{} // semaphore held while writing the row

	mu      sync.Mutex
	name    string            // of the topic
	records *inflight.Records // nil until loaded from the row
	epoch   id.LeaderEpoch    // leader epoch in which records was last valid
	began   uint64            // the row's Began when loaded
	saved   uint64            // records.Changes() as of the last persisted state
	size    int               // average bytes per record in the last read; 0 if unknown
	waiters map[*waiter]struct{}
	gone    bool // removed from Manager.parts
}

// waiter is a fetch that waits for records. woken ends its wait.
type waiter struct{ woken context.CancelFunc }

// wakeLocked wakes all waiting fetches.
func (p *sharePartition) wakeLocked() {
	for w := range p.waiters {
		w.woken()
	}
}

// errUninitialized means that the group exists, but the partition has no row yet; see initialize.
var errUninitialized = errors.New("the share group has no state for the partition")

// errFull means that the metadata has no space for the row (Deps.Full).
var errFull = errors.New("failed to initialize the share partition")

// open returns a share partition, locked and loaded, initializing it on first use.
func (m *Manager) open(ctx context.Context, k Key) (*sharePartition, error) {
	for {
		p, err := m.lock(k)
		if !errors.Is(err, errUninitialized) {
			return p, err
		}
		if err := m.initialize(ctx, p); err != nil {
			return nil, err
		}
	}
}

// lock is open without initialization. With errUninitialized it returns the partition unlocked.
func (m *Manager) lock(k Key) (*sharePartition, error) {
	for {
		m.mu.Lock()
		p := m.parts[k]
		if p == nil {
			m.sweepLocked()
			p = &sharePartition{Key: k, writing: make(chan struct{}, 1), waiters: map[*waiter]struct{}{}}
			m.parts[k] = p
		}
		m.mu.Unlock()
		p.mu.Lock()
		if p.gone { // it was dropped between the two locks, so look it up again
			p.mu.Unlock()
			continue
		}
		err := m.loadLocked(p)
		if err == nil {
			return p, nil
		}
		p.mu.Unlock()
		if errors.Is(err, errUninitialized) {
			return p, err
		}
		m.forget(p)
		return nil, err
	}
}

// loadLocked loads the row, unless the in-memory state is still based on it. It reads the view
// under p.mu, so that an older view never follows a newer one.
func (m *Manager) loadLocked(p *sharePartition) error {
	v := m.deps.Views.View()
	t, ok := v.TopicByID(p.Topic)
	if !ok {
		return partition.ErrUnknownTopicID
	}
	part, ok := v.Partition(t.Name, p.Partition)
	if !ok {
		return partition.ErrUnknownTopicOrPartition
	}
	if part.Leader != m.deps.Self {
		p.records = nil
		return partition.ErrNotLeader
	}
	row, ok := v.SharePartition(p.Group, p.Topic, p.Partition)
	if !ok {
		p.records = nil
		if g, ok := v.Group(p.Group); !ok || !g.Share {
			return ErrUnknownGroup
		}
		return errUninitialized
	}
	if !p.isCurrentLocked(row, part) {
		records, err := inflight.Load(inflight.Saved{Start: row.Start, Records: row.Records, Done: row.Done})
		if err != nil {
			return fmt.Errorf("group %s in %s-%d: %w", p.Group, t.Name, p.Partition, err)
		}
		p.records, p.began, p.saved = records, row.Began, 0
	}
	p.name, p.epoch = t.Name, part.LeaderEpoch
	return nil
}

// isCurrentLocked reports whether the state in memory still continues the row. A new leader epoch alone
// does not end it, because a reassignment begins one without changing the leader.
func (p *sharePartition) isCurrentLocked(row *state.SharePartition, part *state.Partition) bool {
	switch {
	case p.records == nil:
		return false
	case row.Began != p.began:
		return false // the group's offsets were reset
	case row.LeaderEpoch > p.epoch:
		return false // another broker has led meanwhile, and has written the row
	case part.UncleanEpoch > p.epoch:
		return false // the offsets in memory may have other records now
	}
	return true
}

// initialize creates a share partition's row. The start offset is persisted before any read, or
// else a new leader would start at a later log end.
func (m *Manager) initialize(ctx context.Context, p *sharePartition) (err error) {
	defer func() {
		if err != nil {
			m.forget(p)
		}
	}()
	if err := p.lockWrites(ctx); err != nil {
		return err
	}
	defer p.unlockWrites()
	v := m.deps.Views.View()
	if _, ok := v.SharePartition(p.Group, p.Topic, p.Partition); ok {
		return nil // initialized concurrently
	}
	t, ok := v.TopicByID(p.Topic)
	if !ok {
		return partition.ErrUnknownTopicID
	}
	part, ok := v.Partition(t.Name, p.Partition)
	if !ok || part.Leader != m.deps.Self {
		return partition.ErrNotLeader
	}
	set := m.deps.Settings(p.Group)
	if had, ok := v.ShareTopicHad(p.Group, p.Topic); ok && p.Partition >= had {
		set.Reset = Reset{Earliest: true} // a partition added later is consumed from its start
	}
	start, err := m.startAt(t.Name, p.Partition, set)
	if err != nil {
		return err
	}
	return m.propose(ctx, &statepb.WriteSharePartition{
		Group:       p.Group,
		TopicId:     p.Topic[:],
		Partition:   p.Partition,
		LeaderEpoch: int32(part.LeaderEpoch),
		Start:       int64(start),
	})
}

// startAt returns the offset at which the reset policy starts a new share partition.
func (m *Manager) startAt(topic string, n int32, set Settings) (id.Offset, error) {
	ts := int64(partition.TimestampLatest)
	switch {
	case set.Reset.Earliest:
		ts = partition.TimestampEarliest
	case set.Reset.Since > 0:
		ts = m.deps.Date.Now().Add(-set.Reset.Since).UnixMilli()
	}
	found, err := m.deps.Log.ListOffset(topic, n, ts, -1, set.Isolation)
	if err == nil && found.Offset < 0 { // no record is that recent
		found, err = m.deps.Log.ListOffset(topic, n, partition.TimestampLatest, -1, set.Isolation)
	}
	return found.Offset, err
}

// lockWrites acquires the exclusive right to write the row.
func (p *sharePartition) lockWrites(ctx context.Context) error {
	select {
	case p.writing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *sharePartition) unlockWrites() { <-p.writing }

// save returns once the row covers records up to the given value of Changes. A write persists all
// changes so far, so concurrent callers share it.
func (m *Manager) save(ctx context.Context, p *sharePartition, records *inflight.Records, changes uint64) error {
	if err := p.lockWrites(ctx); err != nil {
		return err
	}
	defer p.unlockWrites()
	for {
		epoch, err := m.writeRow(ctx, p, records, changes)
		if err == nil || !m.leadsInLaterEpoch(p, epoch) {
			return err
		}
	}
}

// leadsInLaterEpoch reports whether a write may have failed only because its leader epoch had just ended. It
// updates p from the latest view, so that the next attempt uses the new epoch.
func (m *Manager) leadsInLaterEpoch(p *sharePartition, than id.LeaderEpoch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	err := m.loadLocked(p)
	return err == nil && p.epoch > than
}

// writeRow is one attempt of save, in the leader epoch that it returns.
func (m *Manager) writeRow(
	ctx context.Context, p *sharePartition, records *inflight.Records, changes uint64,
) (id.LeaderEpoch, error) {
	p.mu.Lock()
	epoch := p.epoch
	if p.records != records {
		p.mu.Unlock()
		return epoch, fmt.Errorf("%w: leadership changed during the request", partition.ErrNotLeader)
	}
	if p.saved >= changes {
		p.mu.Unlock()
		return epoch, nil
	}
	changes = records.Changes()
	s := records.Save()
	row := &statepb.WriteSharePartition{
		Group:       p.Group,
		TopicId:     p.Topic[:],
		Partition:   p.Partition,
		LeaderEpoch: int32(epoch),
		Began:       p.began,
		Start:       int64(s.Start),
		Records:     s.Records,
		Done:        s.Done,
	}
	p.mu.Unlock()
	if err := m.propose(ctx, row); err != nil {
		return epoch, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.records == records {
		p.saved = changes
	}
	return epoch, nil
}

// proposeTimeout limits a state write. After it, clients get a retriable error.
const proposeTimeout = 15 * time.Second

// propose writes a row. An unknown outcome and most rejections become partition.ErrNotLeader, which clients
// retry.
func (m *Manager) propose(ctx context.Context, row *statepb.WriteSharePartition) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	cmd := &statepb.Command{Body: &statepb.Command_WriteSharePartition{WriteSharePartition: row}}
	if why := m.deps.Full(m.deps.Views.View(), cmd); why != "" {
		return fmt.Errorf("%w: %s", errFull, why)
	}
	res, err := m.deps.Proposer.Propose(ctx, cmd)
	if err != nil {
		return fmt.Errorf("%w: the state update of share group %s was not confirmed: %w", partition.ErrNotLeader, row.Group, err)
	}
	switch res.Code {
	case statepb.Code_OK:
		return nil
	case statepb.Code_UNKNOWN_GROUP:
		return fmt.Errorf("%w: %s", ErrUnknownGroup, res.Text)
	case statepb.Code_UNKNOWN_TOPIC:
		return fmt.Errorf("%w: %s", partition.ErrUnknownTopicID, res.Text)
	}
	return fmt.Errorf("%w: %s", partition.ErrNotLeader, res.Text)
}

// Acknowledge applies a member's acknowledgements atomically, and returns once they are persisted.
// Errors: inflight.ErrNotAcquired, inflight.ErrNeverGiven, ErrUnknownGroup, and those of package
// partition.
func (m *Manager) Acknowledge(ctx context.Context, k Key, member string, acks []inflight.Acknowledgement) error {
	p, err := m.open(ctx, k)
	if err != nil {
		return err
	}
	records := p.records
	limits := m.deps.Settings(k.Group).Limits
	_, couldAcquire := records.Next(limits)
	released, err := records.Acknowledge(member, acks, limits, m.now())
	changes, saved := records.Changes(), p.saved
	_, canAcquire := records.Next(limits)
	// Waiting fetches can proceed if records were released, or if the partition has fallen below its lock
	// limit.
	if released || canAcquire && !couldAcquire {
		p.wakeLocked()
	}
	p.mu.Unlock()
	if err != nil || saved >= changes { // a retry that changed nothing may still need the write
		return err
	}
	return m.save(ctx, p, records, changes)
}

// Release releases the records acquired by a member whose share session has ended.
func (m *Manager) Release(k Key, member string) {
	m.mu.Lock()
	p := m.parts[k]
	m.mu.Unlock()
	if p == nil {
		return
	}
	p.mu.Lock()
	if p.records != nil && p.records.Release(member, m.deps.Settings(k.Group).Limits) {
		p.wakeLocked()
	}
	p.mu.Unlock()
	m.forget(p)
}

// Leave is called when a member stops fetching a partition. It frees the state if idle.
func (m *Manager) Leave(k Key) {
	m.mu.Lock()
	p := m.parts[k]
	m.mu.Unlock()
	if p != nil {
		m.forget(p)
	}
}

// inUseLocked reports whether a fetch or a state write is in progress.
func (p *sharePartition) inUseLocked() bool { return len(p.waiters) > 0 || len(p.writing) > 0 }

// minSweep is the number of share partitions below which none are swept.
const minSweep = 16

// sweepLocked drops the partitions whose group or topic was deleted, or whose leader moved, after their
// last member left unsaved state. No later request would drop those. It runs whenever the number of
// partitions has doubled, so its amortized cost is constant.
func (m *Manager) sweepLocked() {
	if len(m.parts) < max(minSweep, 2*m.swept) {
		return
	}
	for _, p := range m.parts {
		p.mu.Lock()
		if !p.inUseLocked() {
			err := m.loadLocked(p)
			if obsolete := err != nil && !errors.Is(err, errUninitialized); obsolete {
				p.gone = true
				delete(m.parts, p.Key)
			}
		}
		p.mu.Unlock()
	}
	m.swept = len(m.parts)
}

// forget drops a partition from memory unless it is in use or has state that its row lacks.
func (m *Manager) forget(p *sharePartition) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gone || p.inUseLocked() {
		return
	}
	stillServed := m.loadLocked(p) == nil
	if stillServed && (!p.records.Idle() || p.saved < p.records.Changes()) {
		return
	}
	p.gone = true
	delete(m.parts, p.Key)
}
