package partition

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// A replica fetch session is KIP-227's, between brokers: the leader remembers what a follower asks of each partition. The follower then
// names only what has changed, and is told only that. Whatever a fetch does not name, it says again: the same offset is on the
// follower's disk. A follower of an earlier build has a session for each single fetch.
//
// SessionEpoch counts the replies that the follower has received. A fetch that it gives up has the same epoch as the next, which says
// all that the other did. So it does not matter which of them arrive.

// Epochs of a request that are none of a session's, as in KIP-227.
const (
	beginReplicaSession = 0
	noReplicaSession    = -1
)

// errOvertaken: the follower has given this fetch up, and a later one is here.
var errOvertaken = errors.New("superseded by a later fetch from the same follower")

// errNoReplicaSession: the follower is to name everything again.
var errNoReplicaSession = errors.New("no such fetch session")

// replicaSessions are those of all followers, one for each broker.
type replicaSessions struct {
	mu sync.Mutex
	of map[id.BrokerID]*replicaSession
}

type replicaSession struct {
	from lease.Member
	id   int32         // 0: of a single fetch
	sent time.Duration // of the newest fetch, by the follower's clock; guarded by the mutex of all

	// turn is held by the fetch that is being handled, unless it is parked. It is taken before a replica's lock, and guards what follows.
	turn  sync.Mutex
	epoch int32
	items map[partitionKey]*replicaItem
	told  []*replicaItem // by the last reply, which may not have been received
	swept time.Duration  // Boot time at which a fetch last counted for all items

	mu     sync.Mutex     // taken after a replica's lock
	active []*replicaItem // of which the follower may not know all; the others need no look
	parked watcher        // of the newest fetch
}

// replicaItem is one partition of a session.
type replicaItem struct {
	s     *replicaSession
	key   partitionKey
	ask   replicaAsk
	r     *replica  // nil: err
	err   error     // why the last fetch did not count
	hw    id.Offset // as the follower knows it; untold: it does not
	start id.Offset // likewise
	named bool      // start went with tagStartNamed

	active bool // it is in active, guarded by s.mu
}

// replicaAsk is what a follower says of one partition.
type replicaAsk struct {
	epoch    id.LeaderEpoch
	offset   id.Offset      // it has all below on disk; -1: it has no log
	last     id.LeaderEpoch // of the record before
	start    id.Offset
	tail     log.Tail // tagTail
	maxBytes int32
	leave    bool // tagLeave
	fit      bool // tagFit
}

const untold id.Offset = -2

// replicaItems are the sessions that have a replica, guarded by its lock.
type replicaItems []*replicaItem

// wake has the sessions look at the replica again.
func (is replicaItems) wake() {
	for _, it := range is {
		it.s.activate(it, true)
	}
}

// activate notes that an item may have news.
func (s *replicaSession) activate(it *replicaItem, wake bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !it.active {
		it.active = true
		s.active = append(s.active, it)
	}
	if wake && s.parked != nil {
		s.parked.wake()
	}
}

// take returns the active items, which are active no more.
func (s *replicaSession) take() []*replicaItem {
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
func (s *replicaSession) park(w watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.parked != nil {
		s.parked.wake()
	}
	s.parked = w
}

// find returns the session of a fetch, which may begin with it.
func (ss *replicaSessions) find(from lease.Member, req *kmsg.FetchRequest, sent time.Duration) (*replicaSession, error) {
	fresh := &replicaSession{from: from, sent: sent, items: map[partitionKey]*replicaItem{}}
	if req.SessionEpoch == noReplicaSession {
		return fresh, nil
	}
	ss.mu.Lock()
	s := ss.of[from.Broker]
	var err error
	switch {
	case s != nil && (from.Epoch < s.from.Epoch || from.Epoch == s.from.Epoch && sent <= s.sent):
		err = fmt.Errorf("%w: broker %d", errOvertaken, from.Broker)
	case req.SessionEpoch == beginReplicaSession:
		fresh.id = 1 + rand.Int32N(math.MaxInt32)
		ss.of[from.Broker] = fresh
	case s == nil || s.from != from || s.id != req.SessionID:
		err = errNoReplicaSession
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

// newest says whether no later fetch of the follower has arrived.
func (ss *replicaSessions) newest(s *replicaSession, sent time.Duration) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return s.id == 0 || s.sent == sent && ss.of[s.from.Broker] == s
}

// forgetReplicaSessions closes the sessions of brokers that are not live any more, or have restarted.
func (m *Manager) forgetReplicaSessions() {
	var gone []*replicaSession
	m.sessions.mu.Lock()
	for b, s := range m.sessions.of {
		if !m.isLive(b) || m.brokerEpoch(b) > s.from.Epoch {
			delete(m.sessions.of, b)
			gone = append(gone, s)
		}
	}
	m.sessions.mu.Unlock()
	for _, s := range gone {
		s.end()
	}
}

// end closes a session that no fetch finds any more.
func (s *replicaSession) end() {
	s.park(nil)
	s.turn.Lock()
	defer s.turn.Unlock()
	s.close()
}

// close lets go of all replicas; turn is held.
func (s *replicaSession) close() {
	for key := range s.items {
		s.drop(key)
	}
}

func (s *replicaSession) add(it *replicaItem) {
	s.items[it.key] = it
	if it.r != nil {
		it.r.mu.Lock()
		it.r.s.endWatch = append(it.r.s.endWatch, it)
		it.r.mu.Unlock()
	}
}

func (s *replicaSession) drop(key partitionKey) {
	it := s.items[key]
	if it == nil {
		return
	}
	delete(s.items, key)
	if it.r != nil {
		it.r.mu.Lock()
		if i := slices.Index(it.r.s.endWatch, it); i >= 0 {
			it.r.s.endWatch = slices.Delete(it.r.s.endWatch, i, i+1)
		}
		it.r.mu.Unlock()
	}
}

// update takes over what a fetch acknowledges, forgets and names, and returns what it names. turn is held.
func (s *replicaSession) update(m *Manager, req *kmsg.FetchRequest) (named []*replicaItem, err error) {
	switch req.SessionEpoch {
	case s.epoch + 1:
		s.epoch++
	case s.epoch, noReplicaSession:
		for _, it := range s.told { // by a reply that was not received
			it.hw, it.start = untold, untold
		}
	default:
		return nil, errNoReplicaSession
	}
	s.told = s.told[:0]
	for _, t := range req.ForgottenTopics {
		for _, p := range t.Partitions {
			s.drop(partitionKey{t.TopicID, p})
		}
	}
	v := m.view()
	for t := range req.Topics {
		topic, known := v.TopicByID(req.Topics[t].TopicID)
		for i := range req.Topics[t].Partitions {
			part := &req.Topics[t].Partitions[i]
			key := partitionKey{req.Topics[t].TopicID, part.Partition}
			it := s.items[key]
			if it == nil || it.r == nil { // which may be here now
				it = &replicaItem{s: s, key: key}
				if !known {
					it.err = fmt.Errorf("%w: topic id %s", ErrUnknownTopicOrPartition, key.topic)
				} else {
					it.r, it.err = m.replicaByID(topic.Name, key.topic, key.partition)
				}
				s.add(it)
			}
			it.hear(part)
			s.activate(it, false)
			named = append(named, it)
		}
	}
	return named, nil
}

// hear takes over what a fetch says of a partition.
func (it *replicaItem) hear(part *kmsg.FetchRequestTopicPartition) {
	it.hw, it.start = untold, untold
	it.ask = readAsk(part)
}

// readAsk is the inverse of replicaAsk.name.
func readAsk(part *kmsg.FetchRequestTopicPartition) replicaAsk {
	ask := replicaAsk{
		epoch: id.LeaderEpoch(part.CurrentLeaderEpoch), offset: id.Offset(part.FetchOffset), last: id.LeaderEpoch(part.LastFetchedEpoch),
		start: id.Offset(part.LogStartOffset), maxBytes: part.PartitionMaxBytes,
		leave: hasTag(&part.UnknownTags, tagLeave), fit: hasTag(&part.UnknownTags, tagFit),
	}
	if sum := readNumber(&part.UnknownTags, tagTail); sum >= 0 {
		ask.tail = log.Tail{End: ask.offset, Sum: uint32(sum)}
	}
	return ask
}
