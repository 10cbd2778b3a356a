package kafka

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// A fetch session (KIP-227) caches a client's partitions, so that requests and responses carry only
// changes. Clients without one send full fetches. A session is tied to a principal and host, not a
// connection, and is invisible to other clients.
//
// Each partition of a session is either pending or idle. A fetch lists the pending ones. Package partition
// watches the idle ones, and adds those that change. A partition becomes idle when a read finds the consumer
// at the high watermark.
const (
	maxFetchSessions   = 1000            // max.incremental.fetch.session.cache.slots
	sessionEvictionAge = 2 * time.Minute // idle time after which a session may be evicted
)

// Special session epochs.
const (
	beginSession = 0  // full fetch that opens a session
	noSession    = -1 // full fetch without a session
)

// fetchSessions is the session cache of a broker.
type fetchSessions struct {
	limit memory.Limit // of the node

	mu   sync.Mutex
	all  map[int32]*fetchSession
	held int // bytes of memory, including what sessionless connections use (fetchlisting.go)
}

func (fs *fetchSessions) maxBytes() int { return int(fs.limit.Size(memory.FetchSessions)) }

func (fs *fetchSessions) usage() memory.Usage {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return memory.Usage{Pool: memory.FetchSessions, Used: int64(fs.held), Size: int64(fs.maxBytes())}
}

// fetchSession is guarded by fetchSessions.mu, which is held briefly before and after a fetch.
//
// index has all of its partitions. Between fetches, each is either marked idle or listed once, in pending
// or in served. begin lends idle to the fetch, and end takes it back. If the session is closed or
// fetched again in between, it gets a new idle, and the earlier fetch clears the one that it borrowed.
type fetchSession struct {
	id      int32
	owner   acl.Client
	byID    bool  // the client names topics by id, as from v13 on
	epoch   int32 // of the next request
	used    time.Time
	index   map[sessionKey]*cachedPartition
	deleted int // from index since it was built
	held    int // bytes of memory

	pending []*cachedPartition // in the order in which they are read
	served  []*cachedPartition // also pending; they had records in the last response, and are read last to prevent starvation
	idle    *partition.FetchSession
	lent    bool     // a running fetch owns idle
	acls    id.Index // the version of the ACLs that the idle partitions were authorized with
}

// sessionFetch is one fetch in a session.
type sessionFetch struct {
	*fetchSession
	watch   *partition.FetchSession // on loan from the session, which may have replaced it since
	hasIdle bool
}

type sessionKey struct {
	topic     topicKey
	partition int32
}

// cachedPartition holds a session partition's fetch parameters and the offsets last sent.
type cachedPartition struct {
	topic                   topicKey
	request                 kmsg.FetchRequestTopicPartition
	highWatermark, logStart int64 // -1 if they must be sent
	idle                    bool
}

// size estimates the memory in bytes, including the name, whose length the client controls.
func (p *cachedPartition) size() int { return len(p.topic.name) + partitionWeight }

// Estimates of the bytes per partition.
const (
	partitionWeight = pendingWeight + listedWeight // in a session, with its subscription
	pendingWeight   = 192                          // in a request
)

// weightOf estimates the bytes that an expanded session request holds while it waits.
func weightOf(topics []kmsg.FetchRequestTopic) (n int64) {
	for i := range topics {
		n += pendingWeight * int64(len(topics[i].Partitions))
	}
	return n
}

// begin finds or creates the request's session, and expands req to its pending partitions. A nil fetch with
// code 0 means a sessionless fetch. Otherwise the caller must call end. acls is the version of the ACLs in the
// caller's view.
func (fs *fetchSessions) begin(who acl.Client, req *kmsg.FetchRequest, acls id.Index, now time.Time) (*sessionFetch, int16) {
	if req.Version < 7 || req.SessionEpoch == noSession && req.SessionID == 0 {
		return nil, 0
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	s := fs.all[req.SessionID]
	if s != nil && s.owner != who {
		s = nil
	}
	if req.SessionEpoch == beginSession || req.SessionEpoch == noSession {
		fs.dropLocked(s) // closed by the client
		if req.SessionEpoch == noSession || len(req.Topics) == 0 {
			return nil, 0
		}
		s = &fetchSession{owner: who, epoch: 1, used: now, byID: req.Version >= 13, idle: &partition.FetchSession{}, acls: acls}
		s.update(req)
		if !fs.makeSpaceLocked(s.held, now) {
			return nil, 0
		}
		fs.addLocked(s)
		return s.lend(), 0
	}
	switch {
	case s == nil:
		return nil, kerr.FetchSessionIDNotFound.Code
	case s.epoch != req.SessionEpoch:
		return nil, kerr.InvalidFetchSessionEpoch.Code
	case s.byID != (req.Version >= 13):
		return nil, kerr.FetchSessionTopicIDError.Code
	}
	s.used = now
	s.epoch++
	if s.epoch < 0 { // overflow
		s.epoch = 1
	}
	// No partition can stay idle if an earlier fetch still has the idle set, as after a reconnection, or if
	// the ACLs have changed, because only the partitions that a fetch lists are authorized again.
	if s.lent || s.acls != acls {
		s.acls = acls
		s.revisitAll()
	}
	for _, item := range s.idle.RemoveChanged() {
		topic := topicKey{id: item.TopicID}
		if !s.byID {
			topic.name = item.Topic
		}
		s.makePending(s.index[sessionKey{topic, item.Partition}])
	}
	fs.held -= s.held
	s.update(req)
	fs.held += s.held
	switch {
	case len(s.index) == 0:
		fs.dropLocked(s)
		return nil, 0
	case fs.held > fs.maxBytes(): // force a full fetch
		fs.dropLocked(s)
		return nil, kerr.FetchSessionIDNotFound.Code
	}
	req.Topics = s.topics()
	return s.lend(), 0
}

// lend starts a fetch, which owns the idle set until end or abandon.
func (s *fetchSession) lend() *sessionFetch {
	s.lent = true
	return &sessionFetch{fetchSession: s, watch: s.idle, hasIdle: len(s.pending) < len(s.index)}
}

// releaseIdle stops watching the idle partitions. If a fetch is running, its end does that.
func (s *fetchSession) releaseIdle() {
	if !s.lent {
		s.idle.Clear()
	}
	s.idle, s.lent = &partition.FetchSession{}, false
}

// revisitAll makes every partition pending.
func (s *fetchSession) revisitAll() {
	s.releaseIdle()
	for _, p := range s.index {
		s.makePending(p)
	}
}

func (s *fetchSession) makePending(p *cachedPartition) {
	if p != nil && p.idle {
		s.idle.Remove(p.topic.name, p.topic.id, p.request.Partition)
		p.idle = false
		s.pending = append(s.pending, p)
	}
}

// makeSpaceLocked reports whether a new session of size bytes fits, evicting idle sessions as needed.
func (fs *fetchSessions) makeSpaceLocked(size int, now time.Time) bool {
	for len(fs.all) >= maxFetchSessions || fs.held+size > fs.maxBytes() {
		var oldest *fetchSession
		for _, s := range fs.all {
			if oldest == nil || s.used.Before(oldest.used) {
				oldest = s
			}
		}
		if oldest == nil || size > fs.maxBytes() || now.Sub(oldest.used) < sessionEvictionAge {
			return false
		}
		fs.dropLocked(oldest)
	}
	return true
}

func (fs *fetchSessions) addLocked(s *fetchSession) {
	for s.id == 0 || fs.all[s.id] != nil {
		s.id = 1 + rand.Int32N(math.MaxInt32)
	}
	if fs.all == nil {
		fs.all = map[int32]*fetchSession{}
	}
	fs.all[s.id] = s
	fs.held += s.held
}

// dropLocked removes s, which may be nil.
func (fs *fetchSessions) dropLocked(s *fetchSession) {
	if s != nil {
		delete(fs.all, s.id)
		fs.held -= s.held
		s.releaseIdle()
	}
}

// update applies the request's added, changed and forgotten partitions, and moves the served ones to the end of pending.
func (s *fetchSession) update(req *kmsg.FetchRequest) {
	if s.index == nil {
		s.index = map[sessionKey]*cachedPartition{}
	}
	for i := range req.Topics {
		t := &req.Topics[i]
		topic := topicKey{name: t.Topic, id: t.TopicID}
		for _, ask := range t.Partitions {
			if p := s.index[sessionKey{topic, ask.Partition}]; p != nil {
				p.request = ask
				s.makePending(p)
				continue
			}
			p := &cachedPartition{topic: topic, request: ask, highWatermark: -1, logStart: -1}
			s.index[sessionKey{topic, ask.Partition}] = p
			s.pending = append(s.pending, p)
			s.held += p.size()
		}
	}
	for _, t := range req.ForgottenTopics {
		for _, n := range t.Partitions {
			key := sessionKey{topicKey{name: t.Topic, id: t.TopicID}, n}
			if p := s.index[key]; p != nil {
				s.makePending(p)
				delete(s.index, key)
				s.held -= p.size()
				s.deleted++
			}
		}
	}
	s.pending = append(s.pending, s.served...)
	s.served = nil
	if len(req.ForgottenTopics) > 0 {
		forgotten := func(p *cachedPartition) bool { return s.index[sessionKey{p.topic, p.request.Partition}] != p }
		s.pending = slices.DeleteFunc(s.pending, forgotten)
	}
	if s.deleted > len(s.index) { // neither a map nor a slice shrinks
		s.revisitAll()
		s.index = maps.Collect(maps.All(s.index))
		s.pending = slices.Clone(s.pending)
		s.deleted = 0
	}
}

// topics returns the pending partitions in read order, grouping adjacent ones of the same topic.
func (s *fetchSession) topics() (all []kmsg.FetchRequestTopic) {
	var last topicKey
	asks := make([]kmsg.FetchRequestTopicPartition, len(s.pending))
	for i, p := range s.pending {
		if len(all) == 0 || last != p.topic {
			t := kmsg.NewFetchRequestTopic()
			t.Topic, t.TopicID = p.topic.name, p.topic.id
			last = p.topic
			all = append(all, t)
		}
		t := &all[len(all)-1]
		asks[i] = p.request
		first := i - len(t.Partitions)
		t.Partitions = asks[first : i+1 : i+1] // all topics share one allocation
	}
	return all
}

// abandon ends a fetch that has read nothing, and closes its session.
func (fs *fetchSessions) abandon(inSession *sessionFetch) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if inSession.idle == inSession.watch { // otherwise the session was closed, or serves a later fetch
		fs.dropLocked(inSession.fetchSession)
	}
	inSession.watch.Clear()
}

// end records the offsets in resp and, unless full is set, removes unchanged partitions from it.
func (fs *fetchSessions) end(inSession *sessionFetch, full bool, resp *fetchResponse) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	s := inSession.fetchSession
	resp.SessionID = s.id
	if superseded := s.idle != inSession.watch; superseded { // the session was closed, or has served a later fetch
		inSession.watch.Clear()
		return
	}
	s.lent = false
	s.pending = s.pending[:0]
	topics, files := resp.Topics[:0], resp.files[:0] // filtered in place
	next := 0                                        // index into resp.files and resp.idle, which have one entry per partition
	for _, t := range resp.Topics {
		reported := t.Partitions[:0]
		for _, r := range t.Partitions {
			p := s.index[sessionKey{topicKey{name: t.Topic, id: t.TopicID}, r.Partition}]
			file := resp.files[next]
			hasRecords := file != nil || len(r.RecordBatches) > 0
			if p == nil { // a full fetch both named and forgot it
				inSession.watch.Remove(t.Topic, t.TopicID, r.Partition)
			} else {
				p.idle = resp.idle[next]
				if hasRecords {
					s.served = append(s.served, p)
				} else if !p.idle {
					s.pending = append(s.pending, p)
				}
			}
			next++
			changed := p != nil && p.noteResponse(&r)
			if changed || hasRecords || full {
				reported, files = append(reported, r), append(files, file)
			}
		}
		t.Partitions = reported
		if len(reported) > 0 {
			topics = append(topics, t)
		}
	}
	resp.Topics, resp.files = topics, files
	if resp.revisit {
		s.revisitAll()
	}
}

// noteResponse remembers the offsets of a response, and reports whether the client needs it even without records.
func (p *cachedPartition) noteResponse(r *kmsg.FetchResponseTopicPartition) bool {
	redirects := r.PreferredReadReplica >= 0 || r.DivergingEpoch.Epoch >= 0
	news := r.ErrorCode != 0 || redirects || r.HighWatermark != p.highWatermark || r.LogStartOffset != p.logStart
	p.highWatermark, p.logStart = r.HighWatermark, r.LogStartOffset
	if r.ErrorCode != 0 {
		p.highWatermark = -1 // resend the partition once the error clears
	}
	return news
}
