// Package fetchsession is the leader's side of the fetch sessions between brokers.
package fetchsession

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A replica fetch session is KIP-227's, between brokers: the leader remembers what a follower asks of each partition. The follower then
// names only what has changed, and is told only that. Whatever a fetch does not name, it says again: the same offset is on the
// follower's disk. A follower of an earlier build has a session for each single fetch.
//
// SessionEpoch counts the replies that the follower has received. A fetch that it gives up has the same epoch as the next, which says
// all that the other did. So it does not matter which of them arrive.

// ErrSuperseded: the follower has given this fetch up, and a later one is here.
var ErrSuperseded = errors.New("superseded by a later fetch from the same follower")

// errNoSession: the follower is to name everything again.
var errNoSession = errors.New("no such fetch session")

// Cache holds the sessions of all followers, one for each broker.
type Cache struct {
	env      *env.Env
	replicas *replica.Set

	mu sync.Mutex
	of map[id.BrokerID]*session
}

// NewCache returns a cache without sessions.
func NewCache(e *env.Env, replicas *replica.Set) *Cache {
	return &Cache{env: e, replicas: replicas, of: map[id.BrokerID]*session{}}
}

type session struct {
	from lease.Member
	id   int32         // 0: of a single fetch
	sent time.Duration // of the newest fetch, by the follower's clock; guarded by the mutex of all

	heartbeat replica.Heartbeat

	// turn is held by the fetch that is being handled, unless it is parked. It is taken before a replica's lock, and guards what follows.
	turn        sync.Mutex
	epoch       int32
	items       map[state.TopicIDPartition]*item
	unconfirmed []*item       // by the last reply, which may not have been received
	swept       time.Duration // Boot time at which a fetch last counted for all active items

	mu      sync.Mutex  // taken after a replica's lock
	active  []*item     // of which the follower may not know all; the others are idle
	waiting task.Signal // of the newest fetch
}

// item is one partition of a session.
type item struct {
	sub   replica.Subscription
	key   state.TopicIDPartition
	pos   replication.Position
	r     *replica.Replica // nil: err
	err   error            // why the last fetch did not count
	hw    id.Offset        // as the follower knows it; untold: it does not
	start id.Offset        // likewise
	named bool             // start was pending

	active bool // it is in active, guarded by s.mu
}

const unknownOffset id.Offset = -2

// activate notes that an item may have news.
func (s *session) activate(it *item, wake bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !it.active {
		it.active = true
		s.active = append(s.active, it)
	}
	if wake && s.waiting != nil {
		s.waiting.Notify()
	}
}

// peek returns the active items. turn is held.
func (s *session) peek() []*item {
	s.mu.Lock()
	active := slices.Clone(s.active)
	s.mu.Unlock()
	return slices.DeleteFunc(active, func(it *item) bool { return s.items[it.key] != it })
}

// take returns the active items, which are active no more.
func (s *session) take() []*item {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.active
	s.active = nil
	for _, it := range all {
		it.active = false
	}
	return all
}

// park has w woken when there may be news. The fetch before, if it is still parked, has been given up.
func (s *session) park(w task.Signal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting != nil {
		s.waiting.Notify()
	}
	s.waiting = w
}

// find returns the session of a fetch, which may begin with it.
func (ss *Cache) find(from lease.Member, req *peerwire.Request, sent time.Duration) (*session, error) {
	fresh := &session{from: from, sent: sent, items: map[state.TopicIDPartition]*item{}}
	if req.SessionEpoch == peerwire.NoSession {
		return fresh, nil
	}
	ss.mu.Lock()
	s := ss.of[from.Broker]
	var err error
	switch {
	case s != nil && (from.Epoch < s.from.Epoch || from.Epoch == s.from.Epoch && sent <= s.sent):
		err = fmt.Errorf("%w: broker %d", ErrSuperseded, from.Broker)
	case req.SessionEpoch == peerwire.InitialEpoch:
		fresh.id = 1 + rand.Int32N(math.MaxInt32)
		ss.of[from.Broker] = fresh
	case s == nil || s.from != from || s.id != req.SessionID:
		err = errNoSession
	default:
		s.sent = sent
	}
	ss.mu.Unlock()
	if err != nil || fresh.id == 0 {
		return s, err
	}
	if s != nil {
		s.end()
	}
	return fresh, nil
}

// Heartbeats returns those of all sessions.
func (ss *Cache) Heartbeats() (all []*replica.Heartbeat) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for _, s := range ss.of {
		all = append(all, &s.heartbeat)
	}
	return all
}

// newest says whether no later fetch of the follower has arrived.
func (ss *Cache) newest(s *session, sent time.Duration) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return s.id == 0 || s.sent == sent && ss.of[s.from.Broker] == s
}

// EvictDead closes the sessions of brokers that are not live any more, or have restarted.
func (ss *Cache) EvictDead() {
	var gone []*session
	ss.mu.Lock()
	for b, s := range ss.of {
		if !ss.env.IsLive(b) || ss.env.BrokerEpoch(b) > s.from.Epoch {
			delete(ss.of, b)
			gone = append(gone, s)
		}
	}
	ss.mu.Unlock()
	for _, s := range gone {
		s.end()
	}
}

// end closes a session that no fetch finds any more.
func (s *session) end() {
	s.park(nil)
	s.turn.Lock()
	defer s.turn.Unlock()
	s.close()
}

// close lets go of all replicas; turn is held.
func (s *session) close() {
	for key := range s.items {
		s.drop(key)
	}
}

func (s *session) add(it *item) {
	s.items[it.key] = it
	if it.r != nil {
		it.sub = replica.Subscription{Heartbeat: &s.heartbeat, Wake: func() { s.activate(it, true) }}
		it.r.Subscribe(&it.sub)
	}
}

func (s *session) drop(key state.TopicIDPartition) {
	it := s.items[key]
	if it == nil {
		return
	}
	delete(s.items, key)
	if it.r != nil {
		it.r.Unsubscribe(&it.sub)
	}
}

// update takes over what a fetch acknowledges, forgets and names, and returns what it names. turn is held.
func (s *session) update(replicas *replica.Set, req *peerwire.Request) (named []*item, err error) {
	switch req.SessionEpoch {
	case s.epoch + 1:
		s.epoch++
	case s.epoch, peerwire.NoSession:
		for _, it := range s.unconfirmed { // by a reply that was not received
			it.hw, it.start = unknownOffset, unknownOffset
		}
	default:
		return nil, errNoSession
	}
	s.unconfirmed = s.unconfirmed[:0]
	for _, key := range req.Forgotten {
		s.drop(key)
	}
	for _, pos := range req.Positions {
		it := s.items[pos.Key]
		if it == nil || it.r == nil { // which may be here now
			it = &item{key: pos.Key}
			it.r, it.err = replicas.ByKey(pos.Key)
			s.add(it)
		}
		it.pos, it.hw, it.start = pos, unknownOffset, unknownOffset
		s.activate(it, false)
		named = append(named, it)
	}
	return named, nil
}
