// Package sharepartition gives the records of the partitions that this broker leads to the members of share groups (KIP-932), and keeps what becomes of
// them.
//
// Package inflight decides; a Manager drives it. It reads the log as a consumer does, and writes what has to outlive this leader into the metadata, a whole
// partition at a time (WriteSharePartition). What comes while a write is under way is in the next one, whoever waits for it.
//
// Goroutines: none that outlive a call. What the end of a lock changes is seen by the next who looks, and who waits for records looks in time.
package sharepartition

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/sharepartition/inflight"
)

// Deps are what a Manager asks; all are required.
type Deps struct {
	Self     id.BrokerID
	Views    interface{ View() *state.View }
	Proposer interface {
		Propose(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error)
	}
	Log interface {
		Fetch(ctx context.Context, req *partition.FetchRequest) []partition.FetchResult
		ListOffset(topic string, n int32, ts int64, epoch id.LeaderEpoch, level partition.Isolation) (partition.TimedOffset, error)
	}
	// Settings are those of a group now.
	Settings func(group string) Settings
	// Full is why the metadata has no room for a command; "" if it has.
	Full func(v *state.View, cmd *statepb.Command) string
}

// Settings are a group's.
type Settings struct {
	inflight.Limits
	Reset     Reset // where a new group begins
	Isolation partition.Isolation
}

// Reset is share.auto.offset.reset: the log's start, its end, or what is at most so old.
type Reset struct {
	Earliest bool
	Since    time.Duration // 0: the end
}

// Manager knows the share groups of the partitions that this broker leads. Any goroutine may call it.
type Manager struct {
	deps  Deps
	begun time.Time

	mu    sync.Mutex // taken before a sharePartition's, never after it
	parts map[Key]*sharePartition
}

// Key names a share group's part in a partition.
type Key struct {
	Group     string
	Topic     id.TopicID
	Partition int32
}

// New starts nothing.
func New(deps Deps) *Manager {
	return &Manager{deps: deps, begun: time.Now(), parts: map[Key]*sharePartition{}}
}

func (m *Manager) now() time.Duration { return time.Since(m.begun) }

// ErrUnknownGroup: there is no such share group.
var ErrUnknownGroup = errors.New("share group not found")

// sharePartition is the memory of one. What is saved of it is the row of the metadata.
type sharePartition struct {
	Key
	writing chan struct{} // who writes the row has it

	mu      sync.Mutex
	name    string            // of the topic
	records *inflight.Records // nil: the row is to be read
	epoch   id.LeaderEpoch    // in which they were true last
	began   uint64            // as the row had it
	saved   uint64            // changes of records that the row has
	size    int               // of a record in the log, as the last ones were; 0: not known
	waiters map[*waiter]struct{}
	gone    bool // the Manager has forgotten it
}

// waiter is a fetch that waits for records. woken ends its wait.
type waiter struct{ woken context.CancelFunc }

// wakeLocked has all look again who wait for records.
func (p *sharePartition) wakeLocked() {
	for w := range p.waiters {
		w.woken()
	}
}

// errBegins: the group has not begun with the partition.
var errUninitialized = errors.New("the share group has no state for the partition")

// errFull: the metadata has no room for another row.
var errFull = errors.New("failed to initialize the share partition")

// open returns a partition that this broker leads, locked, with its records as they are now. A group that comes first begins there.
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

// lock is open without waiting for the metadata log. With errBegins the partition is not locked, and is to begin first.
func (m *Manager) lock(k Key) (*sharePartition, error) {
	for {
		m.mu.Lock()
		p := m.parts[k]
		if p == nil {
			p = &sharePartition{Key: k, writing: make(chan struct{}, 1), waiters: map[*waiter]struct{}{}}
			m.parts[k] = p
		}
		m.mu.Unlock()
		p.mu.Lock()
		if p.gone {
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

// loadLocked reads the row, unless what is in memory goes on from it. The view is read under the lock: an older one must not come after it.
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
	if p.records == nil || row.Began != p.began || part.LeaderEpoch != p.epoch { // what was refused in another epoch is not to come true in this one
		records, err := inflight.Load(inflight.Saved{Start: row.Start, Records: row.Records, Done: row.Done})
		if err != nil {
			return fmt.Errorf("group %s in %s-%d: %w", p.Group, t.Name, p.Partition, err)
		}
		p.records, p.began, p.saved = records, row.Began, 0
	}
	p.name, p.epoch = t.Name, part.LeaderEpoch
	return nil
}

// begin makes the row of a group that is new to a partition. Where it begins is written before anything is read: else a new leader would begin at a later end.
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
		return nil // somebody else was faster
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
		set.Reset = Reset{Earliest: true} // nothing was to be missed that came into a new partition
	}
	start, err := m.startAt(t.Name, p.Partition, set)
	if err != nil {
		return err
	}
	return m.propose(ctx, &statepb.WriteSharePartition{Group: p.Group, TopicId: p.Topic[:], Partition: p.Partition, LeaderEpoch: int32(part.LeaderEpoch), Start: int64(start)})
}

func (m *Manager) startAt(topic string, n int32, set Settings) (id.Offset, error) {
	ts := int64(partition.TimestampLatest)
	switch {
	case set.Reset.Earliest:
		ts = partition.TimestampEarliest
	case set.Reset.Since > 0:
		ts = time.Now().Add(-set.Reset.Since).UnixMilli()
	}
	found, err := m.deps.Log.ListOffset(topic, n, ts, -1, set.Isolation)
	if err == nil && found.Offset < 0 { // nothing is so new
		found, err = m.deps.Log.ListOffset(topic, n, partition.TimestampLatest, -1, set.Isolation)
	}
	return found.Offset, err
}

// write waits until nobody else writes the row.
func (p *sharePartition) lockWrites(ctx context.Context) error {
	select {
	case p.writing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *sharePartition) unlockWrites() { <-p.writing }

// save returns when the row has some changes of the records. Who waits for a write has the next one carry all that has come meanwhile.
func (m *Manager) save(ctx context.Context, p *sharePartition, records *inflight.Records, changes uint64) error {
	if err := p.lockWrites(ctx); err != nil {
		return err
	}
	defer p.unlockWrites()
	p.mu.Lock()
	if p.records != records {
		p.mu.Unlock()
		return fmt.Errorf("%w: leadership changed during the request", partition.ErrNotLeader)
	}
	if p.saved >= changes {
		p.mu.Unlock()
		return nil
	}
	changes = records.Changes()
	s := records.Save()
	row := &statepb.WriteSharePartition{Group: p.Group, TopicId: p.Topic[:], Partition: p.Partition, LeaderEpoch: int32(p.epoch), Began: p.began,
		Start: int64(s.Start), Records: s.Records, Done: s.Done}
	p.mu.Unlock()
	if err := m.propose(ctx, row); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.records == records {
		p.saved = changes
	}
	return nil
}

// proposeWithin bounds a write. When the cluster does not answer for so long, clients are told to ask again.
const proposeTimeout = 15 * time.Second

func (m *Manager) propose(ctx context.Context, row *statepb.WriteSharePartition) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	cmd := &statepb.Command{Level: state.ShareLevel, Body: &statepb.Command_WriteSharePartition{WriteSharePartition: row}}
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

// Acknowledge carries out what a member says of records that it was given, all or nothing, and returns when it will outlive this broker. Errors:
// inflight.ErrNotAcquired, inflight.ErrNeverGiven, ErrUnknownGroup, and those of package partition.
func (m *Manager) Acknowledge(ctx context.Context, k Key, member string, said []inflight.Acknowledgement) error {
	p, err := m.open(ctx, k)
	if err != nil {
		return err
	}
	records, limits := p.records, m.deps.Settings(k.Group).Limits
	_, free := records.Next(limits)
	given, err := records.Acknowledge(member, said, limits, m.now())
	changes, saved := records.Changes(), p.saved
	if _, now := records.Next(limits); given || now && !free {
		p.wakeLocked()
	}
	p.mu.Unlock()
	if err != nil || saved >= changes { // what is said again may still have to be written
		return err
	}
	return m.save(ctx, p, records, changes)
}

// Release takes back what a member has of a partition, whose session has ended.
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

// Leave is told when a member gives a partition up.
func (m *Manager) Leave(k Key) {
	m.mu.Lock()
	p := m.parts[k]
	m.mu.Unlock()
	if p != nil {
		m.forget(p)
	}
}

// forget drops a partition of which memory has no more than its row.
func (m *Manager) forget(p *sharePartition) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gone || len(p.waiters) > 0 || len(p.writing) > 0 || m.loadLocked(p) == nil && (!p.records.Idle() || p.saved < p.records.Changes()) {
		return
	}
	p.gone = true
	delete(m.parts, p.Key)
}
