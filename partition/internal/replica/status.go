package replica

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Status is a consistent copy of a replica's state, for reports and estimates. Clients are served from a Snapshot.
type Status struct {
	Role          Role
	Epoch         id.LeaderEpoch
	Log           *log.Log // nil: not open
	HighWatermark id.Offset
	CorruptFrom   id.Offset // -1: no known corruption
	LostRecords   bool
	CaughtUp      bool          // it follows, and had reached the high watermark at its last fetch
	Problem       error         // why it is offline, or cannot read or write
	Awaited       []id.BrokerID // brokers that must return after a metadata recovery
	Waiters       int           // parked consumer fetches and idle fetch sessions

	// The rest is set on leaders only.
	UnderMinISR bool
	ProposedISR []id.BrokerID
	FollowerLag int64 // records that the slowest live follower is behind
	NoRecords   bool  // after a metadata recovery, no replica has the partition's records
}

// Status does not access the disk.
func (r *Replica) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	st := Status{
		Role:          r.lead.role,
		Epoch:         r.lead.epoch,
		Log:           r.store.log,
		HighWatermark: r.store.hw,
		CorruptFrom:   r.integrity.corruptFrom,
		CaughtUp:      r.lead.caughtUp,
		LostRecords:   r.integrity.lostBelow > 0,
		Problem:       cmp.Or(r.Faults.failure, r.Faults.writeErr),
		Awaited:       r.lead.awaited(r.env.View()),
		Waiters:       r.watch.hw.count(),
		UnderMinISR:   r.lead.role == Leading && len(r.lead.isr.members) < r.Meta.minISR(),
		NoRecords:     r.lead.tenure.compare != nil && r.lead.tenure.compare.recordsMissing,
	}
	if r.Faults.failure == nil && r.integrity.corrupt() {
		st.Problem = errors.New(r.Repair.describe())
	}
	st.ProposedISR = r.lead.isr.proposed()
	for b, f := range r.lead.followers.progress {
		if f.End >= 0 && r.env.IsLive(b) {
			st.FollowerLag = max(st.FollowerLag, int64(r.store.log.LogEnd()-f.End))
		}
	}
	return st
}

// counts holds metrics since startup.
type counts struct {
	topics       sync.Map     // id.TopicID -> *Traffic
	left, joined atomic.Int64 // ISR shrinks and expansions
	truncated    atomic.Int64 // records removed to match a leader
}

// Traffic holds a topic's counters. Its replicas share them, so they survive a reassignment.
type Traffic struct{ Written, Read, Records, Rejected, Stored atomic.Int64 }

func (c *counts) of(topic id.TopicID) *Traffic {
	t, _ := c.topics.LoadOrStore(topic, new(Traffic))
	return t.(*Traffic)
}

// isrChanged counts shrinks and expansions on the leader. before is empty for a newly opened
// replica.
func (c *counts) isrChanged(before, now []id.BrokerID) {
	if len(before) == 0 {
		return
	}
	stayed := 0
	for _, b := range now {
		if slices.Contains(before, b) {
			stayed++
		}
	}
	c.left.Add(int64(len(before) - stayed))
	c.joined.Add(int64(len(now) - stayed))
}

// Traffic returns each topic's counters since startup, and drops those of deleted topics.
func (s *Set) Traffic() map[string]*Traffic {
	out := map[string]*Traffic{}
	for key, value := range s.counts.topics.Range {
		if topic, ok := s.env.View().TopicByID(key.(id.TopicID)); ok {
			out[topic.Name] = value.(*Traffic)
		} else {
			s.counts.topics.Delete(key)
		}
	}
	return out
}

// TruncatedRecords counts the offsets removed from replicas on this broker because the leader does not have them.
func (s *Set) TruncatedRecords() int64 { return s.counts.truncated.Load() }

// ISRChanges is how often a replica has left, and has joined, the ISR of a partition that this broker led or took over.
func (s *Set) ISRChanges() (left, joined int64) {
	return s.counts.left.Load(), s.counts.joined.Load()
}
