package cluster

import (
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// The fetch registry told the Raft leader which client connections fetch which partitions. No node
// fills or reads it: each broker decides its fetch gates locally (groupcoord/fetchgate). This file
// only keeps the released Go API working, for programs that set ReporterConfig.Fetches.

const (
	registryRefresh  = 5 * time.Second // maximum staleness of an active fetch's Age at the leader
	registryBytes    = 4 << 20         // registry entries per report; far below MaxPayload
	registryMinBytes = 32 << 10        // the least that registryState.budget shrinks to
	registryIdle     = 2 * time.Second // the leader's Age is exact for fetches idle this long
)

// Fetch is an entry in a broker's fetch registry: a client connection and a partition that it
// fetches, or fetched before it closed.
//
// Deprecated: no node maintains the fetch registry.
type Fetch struct {
	Conn     uint64 // unique within the broker process; 0: no particular connection
	ClientID string
	Host     string // client host; "" with Closed: all clients not tracked individually
	id.TopicPartition
	Age    time.Duration // since the last fetch, when the report was made
	Closed bool          // the connection ended, and received no record at or after End
	End    id.Offset
}

// FetchKey identifies an entry in one broker's fetch registry.
//
// Deprecated: no node maintains the fetch registry.
type FetchKey struct {
	Conn uint64
	id.TopicPartition
}

// size returns the entry's encoded length.
func (f *Fetch) size() int {
	return fetchKeyMin + len(f.Topic) + 2 + len(f.ClientID) + 2 + len(f.Host) + 4 + 1 + 8
}

// registryState tracks what one Raft leader has received of the fetch registry.
type registryState struct {
	leader   id.DirectoryID
	seq      uint64 // of the last delta sent
	acked    uint64
	budget   int  // bytes of fetches in one report
	inFlight bool // only one delta may be outstanding
	known    map[FetchKey]reportedFetch
	pending  map[FetchKey]reportedFetch // replaces known once the delta is acknowledged
}

type reportedFetch struct {
	at     time.Duration // Boot time when last reported
	closed bool
	end    id.Offset
}

func (s *registryState) reset(leader id.DirectoryID) {
	if s.leader != leader || s.budget == 0 {
		s.budget = registryBytes
	}
	*s = registryState{leader: leader, budget: s.budget, known: map[FetchKey]reportedFetch{}}
}

// adapt sizes reports to the link. The lease fixes their timeout, so a report that was too large
// for it would fail again on every attempt.
func (s *registryState) adapt(leader id.DirectoryID, size int, took time.Duration, err error) {
	switch {
	case s.leader != leader:
	case errors.Is(err, ErrTimeout) && size > registryMinBytes:
		s.budget = max(size/4, registryMinBytes)
	case err == nil && took < reportTimeout/4:
		s.budget = min(max(s.budget, 2*size), registryBytes)
	}
}

func (s *registryState) settle(leader id.DirectoryID, seq uint64, taken bool) {
	if !s.inFlight || s.leader != leader || s.seq != seq {
		return
	}
	s.inFlight = false
	if !taken {
		s.reset(s.leader) // delivery is uncertain: resend everything
		return
	}
	s.known, s.acked = s.pending, s.seq
}

// registryDelta adds the fetch registry's changes to rep, unless a delta is in flight.
func (r *Reporter) registryDelta(leader id.DirectoryID, rep *Report, now time.Duration) {
	if r.cfg.Fetches == nil {
		return
	}
	r.registryMu.Lock()
	defer r.registryMu.Unlock()
	s := &r.registry
	if s.leader != leader || s.known == nil {
		s.reset(leader)
	}
	if s.inFlight {
		return
	}
	size := 0
	next := make(map[FetchKey]reportedFetch, len(s.known))
	for _, f := range r.cfg.Fetches() {
		k := FetchKey{f.Conn, f.TopicPartition}
		reported, known := s.known[k]
		moved := f.Age <= now-reported.at && (now-reported.at > registryRefresh || f.Age > registryIdle)
		if !known || moved || f.Closed != reported.closed || f.End != reported.end {
			if size += f.size(); size > s.budget && len(rep.Fetches) > 0 { // defer to a later report
				if known {
					next[k] = reported
				}
				continue
			}
			rep.Fetches = append(rep.Fetches, f)
			reported = reportedFetch{now, f.Closed, f.End}
		}
		next[k] = reported
	}
	for k := range s.known {
		if _, ok := next[k]; !ok {
			rep.Gone = append(rep.Gone, k)
		}
	}
	if s.seq > 0 && len(rep.Fetches) == 0 && len(rep.Gone) == 0 {
		return
	}
	s.seq++
	s.inFlight, s.pending = true, next
	rep.RegistrySeq = s.seq
}

// registrySettle records the outcome of a report of size bytes.
func (r *Reporter) registrySettle(leader id.DirectoryID, rep *Report, size int, sent time.Duration, reply ReportReply, err error) {
	if r.cfg.Fetches == nil {
		return
	}
	r.registryMu.Lock()
	if rep.RegistrySeq != 0 {
		r.registry.adapt(leader, size, r.cfg.Clock.Boot()-sent, err)
		r.registry.settle(leader, rep.RegistrySeq, err == nil && reply.RegistrySeq == rep.RegistrySeq)
	} else if err == nil && reply.RegistrySeq != r.registry.acked && !r.registry.inFlight && r.registry.leader == leader {
		r.registry.reset(leader)
	}
	r.registryMu.Unlock()
}

type brokerFetches struct {
	epoch   id.BrokerEpoch
	seq     uint64
	entries map[id.TopicPartition]map[uint64]Fetching // by connection
}

// Fetching is an entry in the Raft leader's copy of the fetch registry.
//
// Deprecated: no node maintains the fetch registry.
type Fetching struct {
	Broker id.BrokerID
	Epoch  id.BrokerEpoch
	Fetch
	Last time.Duration // this node's Boot time of the last known fetch; Age is not kept
}

// register applies a report's fetch registry delta, and returns the last sequence number applied.
func (c *Collector) register(term id.Term, r *Report) uint64 {
	now := c.cfg.Clock.Boot()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.term != term || c.registry == nil {
		return 0
	}
	b := c.registry[r.Broker]
	if b == nil || b.epoch != r.Epoch || r.RegistrySeq == 1 {
		b = &brokerFetches{epoch: r.Epoch, entries: map[id.TopicPartition]map[uint64]Fetching{}}
		c.registry[r.Broker] = b
	}
	if r.RegistrySeq == 0 || r.RegistrySeq != b.seq+1 {
		return b.seq
	}
	for _, f := range r.Fetches {
		of := b.entries[f.TopicPartition]
		if of == nil {
			of = map[uint64]Fetching{}
			b.entries[f.TopicPartition] = of
		}
		of[f.Conn] = Fetching{Broker: r.Broker, Epoch: r.Epoch, Fetch: f, Last: now - f.Age}
	}
	for _, k := range r.Gone {
		if of := b.entries[k.TopicPartition]; of != nil {
			if delete(of, k.Conn); len(of) == 0 {
				delete(b.entries, k.TopicPartition)
			}
		}
	}
	b.seq = r.RegistrySeq
	return b.seq
}

// Fetching lists a partition's current and former fetchers, unordered. It is empty except on the
// Raft leader. A stopped broker's entries remain until it reports with a new epoch.
//
// Deprecated: no node maintains the fetch registry.
func (c *Collector) Fetching(tp id.TopicPartition) []Fetching {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []Fetching
	for _, b := range c.registry {
		for _, f := range b.entries[tp] {
			out = append(out, f)
		}
	}
	return out
}
