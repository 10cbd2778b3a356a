package replica

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Fetchers replicate from leaders. They are called without Replica.mu.
type Fetchers interface {
	Follow(r *Replica, leader id.BrokerID)
	// Unfollow returns, by leader, the Boot time of the last fetch that may have extended its lease.
	Unfollow(r *Replica) map[id.BrokerID]time.Duration
	Refresh(r *Replica)
	RefreshAll()
}

// Host is what replicas ask of the rest of the broker. None of its functions may block or lock a replica.
type Host struct {
	Fetchers        Fetchers
	Reconcile       func(id.TopicPartition)
	WriteMarkers    func(*Replica) // those that the metadata lists as missing
	AbortHanging    func(id.TopicPartition)
	FoundCorruption func()
	SetAside        func(path string) // a directory was renamed, and is left to the operator
}

// shared is the state that all replicas of a broker have in common.
type shared struct {
	env       *env.Env
	host      Host
	dirs      *logdir.Set
	began     time.Duration // Boot time since which the cluster port has been open
	lag       lagClock
	counts    counts
	proposals chan struct{} // semaphore of maxProposals
	active    activeList
	updates   atomic.Uint64
	copyOut   *env.Throttle
	elector   elector
	syncers   []*syncer // by Dir.Number

	shuttingDown  atomic.Bool // a controlled shutdown has begun
	stoppingPeers sync.Map    // id.BrokerID -> the id.BrokerEpoch that announced its shutdown
}

// Set is the open replicas of a broker. Only one goroutine at a time may open, update or close the
// replica of a partition.
type Set struct {
	*shared
	mu       sync.RWMutex
	replicas map[id.TopicPartition]*Replica
}

// NewSet returns an empty set.
func NewSet(e *env.Env, dirs *logdir.Set) *Set {
	var syncers []*syncer
	for _, d := range dirs.All {
		syncers = append(syncers, newSyncer(e, d))
	}
	return &Set{replicas: map[id.TopicPartition]*Replica{}, shared: &shared{
		env: e, elector: elector{e}, dirs: dirs, syncers: syncers, proposals: make(chan struct{}, maxProposals),
		lag:     newLagClock(e.Clock.Boot(), 2*e.CheckEvery()),
		copyOut: e.Throttle(setting.LeaderReplicationThrottledRate.Name),
	}}
}

// Start must be called before the first replica is opened.
func (s *Set) Start(host Host) {
	s.host = host
	s.began = s.env.Clock.Boot()
	for _, dir := range s.syncers {
		s.env.Go(dir.run)
	}
}

// ByKey finds the replica that another broker asks for.
func (s *Set) ByKey(key state.TopicIDPartition) (*Replica, error) {
	topic, ok := s.env.View().TopicByID(key.Topic)
	if !ok {
		return nil, fmt.Errorf("%w: topic id %s", errcode.ErrUnknownTopicOrPartition, key.Topic)
	}
	return s.LookupID(topic.Name, key.Topic, key.Partition)
}

// All returns the replicas in no order.
func (s *Set) All() []*Replica {
	s.mu.RLock()
	defer s.mu.RUnlock()
	out := make([]*Replica, 0, len(s.replicas))
	for _, r := range s.replicas {
		out = append(out, r)
	}
	return out
}

// Find returns the replica or nil.
func (s *Set) Find(tp id.TopicPartition) *Replica {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.replicas[tp]
}

// Lookup finds the replica of a partition, or says which error a client is to see.
func (s *Set) Lookup(topic string, partition int32) (*Replica, error) {
	if r := s.Find(id.TopicPartition{Topic: topic, Partition: partition}); r != nil {
		return r, nil
	}
	if _, ok := s.env.View().Partition(topic, partition); ok {
		return nil, fmt.Errorf("%w: %s-%d has no open replica on this broker", errcode.ErrNotLeader, topic, partition)
	}
	return nil, fmt.Errorf("%w: %s-%d", errcode.ErrUnknownTopicOrPartition, topic, partition)
}

// LookupID is Lookup with a check of the topic ID, unless that is zero, to detect recreated topics.
func (s *Set) LookupID(topic string, tid id.TopicID, partition int32) (*Replica, error) {
	if tid == (id.TopicID{}) {
		return s.Lookup(topic, partition)
	}
	if topic == "" {
		return nil, fmt.Errorf("%w: %s", errcode.ErrUnknownTopicID, tid)
	}
	r, err := s.Lookup(topic, partition)
	if err == nil && r.TopicID != tid {
		return nil, fmt.Errorf("%w: %s (topic %s has ID %s)", errcode.ErrUnknownTopicID, tid, topic, r.TopicID)
	}
	return r, err
}

// UpdateRow gives a replica its latest metadata, which immediately stops requests in older epochs. The
// role changes later.
func (s *Set) UpdateRow(v *state.View, tp id.TopicPartition, topic id.TopicID) {
	r := s.Find(tp)
	if r == nil || r.TopicID != topic {
		return
	}
	defer r.watch.hw.wake()
	if row, ok := v.Partition(tp.Topic, tp.Partition); ok {
		if t, ok := v.Topic(tp.Topic); ok && t.ID == topic {
			r.Meta.updateRow(row)
			return
		}
	}
	r.Meta.updateRow(deletedRow)
}

// MarkTopicDeleted stops the replicas of a deleted topic from serving.
func (s *Set) MarkTopicDeleted(c *state.Change) {
	for p := range c.Partition { // for a topic deletion, Partition is the partition count
		if r := s.Find(id.TopicPartition{Topic: c.Topic, Partition: p}); r != nil && r.TopicID == c.TopicID {
			r.Meta.updateRow(deletedRow)
			r.watch.hw.wake()
		}
	}
}

// TierChanged wakes the consumers of a partition whose log start offset in object storage may have changed.
func (s *Set) TierChanged(r *Replica) { r.watch.hw.wake() }

// Updates counts the calls of Update. While it stays the same, no replica was added or reassigned.
func (s *Set) Updates() uint64 { return s.updates.Load() }
