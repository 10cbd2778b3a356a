package broker

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/internal/memory"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A fetch session (KIP-227) caches a client's partitions, so that requests and responses carry only
// changes. Clients without one send full fetches. A session is tied to a principal and host, not a
// connection, and is invisible to other clients.
const (
	maxFetchSessions   = 1000            // max.incremental.fetch.session.cache.slots
	sessionEvictionAge = 2 * time.Minute // idle time after which a session may be evicted
)

// Special session epochs.
const (
	beginSession = 0  // full fetch that opens a session
	noSession    = -1 // full fetch without a session
)

type fetchSessions struct {
	limit memory.Limit // of the node

	mu   sync.Mutex
	all  map[int32]*fetchSession
	held int // bytes of memory
}

func (fs *fetchSessions) maxBytes() int { return int(fs.limit.Size(memory.FetchSessions)) }

func (fs *fetchSessions) usage() memory.Usage {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return memory.Usage{Pool: memory.FetchSessions, Used: int64(fs.held), Size: int64(fs.maxBytes())}
}

// fetchSession is guarded by fetchSessions.mu, which is held briefly before and after a fetch.
type fetchSession struct {
	id    int32
	owner acl.Client
	byID  bool  // the client names topics by id, as from v13 on
	epoch int32 // of the next request
	used  time.Time
	parts []*cachedPartition // in the order in which they are read
	index map[sessionKey]*cachedPartition
	held  int // bytes of memory
}

type sessionKey struct {
	topic     topicKey
	partition int32
}

// cachedPartition holds a session partition's fetch parameters and the offsets last sent.
type cachedPartition struct {
	topic     topicKey
	ask       kmsg.FetchRequestTopicPartition
	hw, start int64
	sent      bool // the last response had records
}

// size estimates the memory in bytes, including the name, whose length the client controls.
func (p *cachedPartition) size() int { return len(p.topic.name) + partitionWeight }

const partitionWeight = 192

// weightOf estimates the bytes that an expanded session request holds while it waits.
func weightOf(topics []kmsg.FetchRequestTopic) (n int64) {
	for i := range topics {
		n += partitionWeight * int64(len(topics[i].Partitions))
	}
	return n
}

// begin finds or creates the request's session, and expands req to all its partitions. A nil
// session with code 0 means a sessionless fetch. Sessions require feature level
// state.FetchSessionsLevel (docs/design/replication.md).
func (fs *fetchSessions) begin(who acl.Client, req *kmsg.FetchRequest, level uint32, now time.Time) (*fetchSession, int16) {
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
		if req.SessionEpoch == noSession || len(req.Topics) == 0 || level < state.FetchSessionsLevel {
			return nil, 0
		}
		s = &fetchSession{owner: who, epoch: 1, used: now, byID: req.Version >= 13}
		s.update(req)
		if !fs.makeSpaceLocked(s.held, now) {
			return nil, 0
		}
		fs.addLocked(s)
		return s, 0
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
	if s.epoch++; s.epoch < 0 {
		s.epoch = 1
	}
	fs.held -= s.held
	s.update(req)
	fs.held += s.held
	switch {
	case len(s.parts) == 0:
		fs.dropLocked(s)
		return nil, 0
	case fs.held > fs.maxBytes(): // force a full fetch
		fs.dropLocked(s)
		return nil, kerr.FetchSessionIDNotFound.Code
	}
	req.Topics = s.topics()
	return s, 0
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
		if size > fs.maxBytes() || now.Sub(oldest.used) < sessionEvictionAge {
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
	}
}

// update applies the request's added, changed and forgotten partitions.
func (s *fetchSession) update(req *kmsg.FetchRequest) {
	if len(req.Topics) == 0 && len(req.ForgottenTopics) == 0 {
		return
	}
	if s.index == nil {
		s.index = map[sessionKey]*cachedPartition{}
	}
	for i := range req.Topics {
		t := &req.Topics[i]
		topic := topicKey{name: t.Topic, id: t.TopicID}
		for _, ask := range t.Partitions {
			if p := s.index[sessionKey{topic, ask.Partition}]; p != nil {
				p.ask = ask
				continue
			}
			p := &cachedPartition{topic: topic, ask: ask, hw: -1, start: -1}
			s.parts, s.index[sessionKey{topic, ask.Partition}] = append(s.parts, p), p
			s.held += p.size()
		}
	}
	gone := map[*cachedPartition]bool{}
	for _, t := range req.ForgottenTopics {
		for _, n := range t.Partitions {
			if p := s.index[sessionKey{topicKey{name: t.Topic, id: t.TopicID}, n}]; p != nil && !gone[p] {
				gone[p] = true
				s.held -= p.size()
			}
		}
	}
	if len(gone) > 0 {
		s.parts = slices.DeleteFunc(s.parts, func(p *cachedPartition) bool { return gone[p] })
		s.index = make(map[sessionKey]*cachedPartition, len(s.parts)) // a map does not shrink
		for _, p := range s.parts {
			s.index[sessionKey{p.topic, p.ask.Partition}] = p
		}
	}
}

// topics returns all partitions in read order, grouping adjacent ones of the same topic.
func (s *fetchSession) topics() (all []kmsg.FetchRequestTopic) {
	var last topicKey
	asks := make([]kmsg.FetchRequestTopicPartition, len(s.parts))
	for i, p := range s.parts {
		if len(all) == 0 || last != p.topic {
			t := kmsg.NewFetchRequestTopic()
			t.Topic, t.TopicID, last = p.topic.name, p.topic.id, p.topic
			all = append(all, t)
		}
		t := &all[len(all)-1]
		asks[i], t.Partitions = p.ask, asks[i-len(t.Partitions):i+1:i+1]
	}
	return all
}

// end records the offsets in resp and, unless full is set, removes unchanged partitions from it.
// Partitions that returned records move to the back, to prevent starvation.
func (fs *fetchSessions) end(s *fetchSession, full bool, resp *fetchResponse) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	resp.SessionID = s.id
	topics, files, next := resp.Topics[:0], resp.files[:0], 0
	for _, t := range resp.Topics {
		reported := t.Partitions[:0]
		for _, r := range t.Partitions {
			file := resp.files[next]
			next++
			news := full
			if p := s.index[sessionKey{topicKey{name: t.Topic, id: t.TopicID}, r.Partition}]; p != nil {
				p.sent = file != nil || len(r.RecordBatches) > 0
				redirects := r.PreferredReadReplica >= 0 || r.DivergingEpoch.Epoch >= 0
				news = news || p.sent || r.ErrorCode != 0 || redirects || r.HighWatermark != p.hw || r.LogStartOffset != p.start
				if p.hw, p.start = r.HighWatermark, r.LogStartOffset; r.ErrorCode != 0 {
					p.hw = -1 // resend the partition once the error clears
				}
			}
			if news {
				reported, files = append(reported, r), append(files, file)
			}
		}
		if t.Partitions = reported; len(reported) > 0 {
			topics = append(topics, t)
		}
	}
	resp.Topics, resp.files = topics, files
	var sent []*cachedPartition
	s.parts = slices.DeleteFunc(s.parts, func(p *cachedPartition) bool {
		if p.sent {
			sent = append(sent, p)
		}
		return p.sent
	})
	s.parts = append(s.parts, sent...)
}
