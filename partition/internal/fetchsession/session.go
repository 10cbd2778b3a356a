// Package fetchsession is the leader's side of incremental fetch sessions between brokers. A Cache
// holds one session per follower and log directory of that follower, and is safe for concurrent use.
// Only a session's newest fetch is
// served. The lock order is session.turn, the replica's lock, that of replica.Changes.
//
// A session has one item per partition. An item is active while it may have something to send, and
// otherwise idle. A periodic sweep reports the follower's unchanged position to the replicas of
// active items; idle ones read the session's replica.Heartbeat instead. A fetch is parked while it
// waits for data. Boot time is monotonic time since the machine booted.
package fetchsession

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// As in KIP-227, the leader remembers the follower's position in each partition, and both sides
// send only changes. A fetch implicitly confirms the positions that it omits. Followers of earlier
// builds get a temporary session per fetch.
//
// SessionEpoch counts the responses that the follower has received. After cancelling a fetch, it
// repeats that fetch's changes with the same epoch, so it does not matter whether the first
// arrived.

// ErrSuperseded means that a later fetch from the same follower has arrived.
var ErrSuperseded = errors.New("superseded by a later fetch from the same follower")

// errNoSession makes the follower send a full fetch.
var errNoSession = errors.New("no such fetch session")

// fetcherID identifies the sender of a session's fetches.
type fetcherID struct {
	broker    id.BrokerID
	directory int
}

// Cache holds the sessions of all followers.
type Cache struct {
	env      *env.Env
	replicas *replica.Set

	mu       sync.Mutex
	sessions map[fetcherID]*session
}

// NewCache returns a cache without sessions.
func NewCache(e *env.Env, replicas *replica.Set) *Cache {
	return &Cache{env: e, replicas: replicas, sessions: map[fetcherID]*session{}}
}

type session struct {
	fetcher fetcherID
	from    lease.Member
	id      int32         // 0: of a single fetch
	sent    time.Duration // of the newest fetch, by the follower's clock; guarded by Cache.mu

	heartbeat replica.Heartbeat

	// turn is held by the fetch that is being handled, unless it is parked. It is taken before a replica's lock, and guards what follows.
	turn        sync.Mutex
	epoch       int32
	items       map[state.TopicIDPartition]*item
	unconfirmed []*item       // sent in the last response, which may have been lost
	lastSweep   time.Duration // Boot time of the last sweep
	overdue     []overdueRead // may still be running

	changes replica.Changes // the active items; it wakes the newest fetch
}

// item is one partition of a session.
type item struct {
	sub          replica.Subscription
	key          state.TopicIDPartition
	pos          replication.Position
	r            *replica.Replica // nil if the lookup failed with err
	err          error            // why the last fetch was rejected
	hw           id.Offset        // last sent to the follower, or unknownOffset
	start        id.Offset        // likewise
	startPending bool             // start was pending
	reading      *diskRead        // an overdue read whose result has not been used
	tailCompared bool             // pos.Tail was compared with the log, and cleared if it matched
	awaitsDisk   bool             // the last pass skipped it
}

const unknownOffset id.Offset = -2

// current returns the items of those subscriptions that are still in the session. turn is held.
func (s *session) current(subs []*replica.Subscription) []*item {
	items := make([]*item, 0, len(subs))
	for _, sub := range subs {
		if it := sub.Item.(*item); s.items[it.key] == it {
			items = append(items, it)
		}
	}
	return items
}

// peek returns the active items. turn is held.
func (s *session) peek() []*item { return s.current(s.changes.Peek()) }

// take returns and clears the active items. turn is held.
func (s *session) take() []*item { return s.current(s.changes.Take()) }

// find returns a fetch's session, creating it for a full fetch.
func (ss *Cache) find(from lease.Member, req *peerwire.Request, sent time.Duration) (*session, error) {
	fetcher := fetcherID{from.Broker, req.Directory}
	var fresh *session
	if req.SessionEpoch == peerwire.NoSession || req.SessionEpoch == peerwire.InitialEpoch {
		fresh = &session{fetcher: fetcher, from: from, sent: sent, items: map[state.TopicIDPartition]*item{}}
	}
	if req.SessionEpoch == peerwire.NoSession {
		return fresh, nil
	}
	ss.mu.Lock()
	s := ss.sessions[fetcher]
	var err error
	switch {
	case s != nil && (from.Epoch < s.from.Epoch || from.Epoch == s.from.Epoch && sent <= s.sent):
		err = fmt.Errorf("%w: broker %d", ErrSuperseded, from.Broker)
	case req.SessionEpoch == peerwire.InitialEpoch:
		fresh.id = 1 + rand.Int32N(math.MaxInt32)
		ss.sessions[fetcher] = fresh
	case s == nil || s.from != from || s.id != req.SessionID:
		err = errNoSession
	default:
		s.sent = sent
	}
	ss.mu.Unlock()
	if err != nil || fresh == nil {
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
	for _, s := range ss.sessions {
		all = append(all, &s.heartbeat)
	}
	return all
}

// newest says whether no later fetch of the follower has arrived.
func (ss *Cache) newest(s *session, sent time.Duration) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return s.id == 0 || s.sent == sent && ss.sessions[s.fetcher] == s
}

// EvictDead closes the sessions of brokers that are not live any more, or have restarted.
func (ss *Cache) EvictDead() {
	var gone []*session
	ss.mu.Lock()
	for fetcher, s := range ss.sessions {
		if b := fetcher.broker; !ss.env.IsLive(b) || ss.env.BrokerEpoch(b) > s.from.Epoch {
			delete(ss.sessions, fetcher)
			gone = append(gone, s)
		}
	}
	ss.mu.Unlock()
	for _, s := range gone {
		s.end()
	}
}

// end closes a session that has been removed from the cache.
func (s *session) end() {
	s.changes.Park(nil)
	s.turn.Lock()
	defer s.turn.Unlock()
	s.close()
}

// close unsubscribes from all replicas. turn is held.
func (s *session) close() {
	for key := range s.items {
		s.drop(key)
	}
}

func (s *session) add(it *item) {
	s.items[it.key] = it
	it.sub = replica.Subscription{Changes: &s.changes, Item: it, Heartbeat: &s.heartbeat}
	if it.r != nil {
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

// update applies a request's epoch, removals and positions, and returns the items that it names.
// turn is held.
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
	named = make([]*item, 0, len(req.Positions))
	for _, pos := range req.Positions {
		it := s.items[pos.Key]
		if it == nil || it.r == nil { // retry a failed lookup
			it = &item{key: pos.Key}
			it.r, it.err = replicas.ByKey(pos.Key)
			s.add(it)
		}
		it.pos, it.hw, it.start = pos, unknownOffset, unknownOffset
		it.tailCompared = false
		it.sub.Activate()
		named = append(named, it)
	}
	return named, nil
}
