package transport

import (
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
)

// termStart is when this node first had a request to send in the latest term that it led.
type termStart struct {
	mu   sync.Mutex
	term uint64
	at   time.Time
}

// remaining returns how long the read leases of the terms before term may still last.
func (s *termStart) remaining(term uint64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if term > s.term {
		s.term, s.at = term, time.Now()
	}
	return lease.ReadWait - time.Since(s.at)
}

// awaitReadLeases delays a new leader's requests until its predecessors serve no more reads (lease.Read). It returns
// false if the transport is suspended or disconnected meanwhile.
//
// It must precede the first AppendEntries of a term to each follower, which Raft never pipelines. Heartbeats wait too,
// or they would announce a leader that cannot commit yet. The feature level is irrelevant, because a new leader may
// not have applied the entry that raised it.
func (t *Transport) awaitReadLeases(term uint64) bool {
	left := t.termStart.remaining(term)
	return left <= 0 || t.sleep(left)
}
