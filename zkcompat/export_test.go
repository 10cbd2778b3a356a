package zkcompat

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// BlockLargeResponses holds the lock for building large responses until done is called.
func (s *Server) BlockLargeResponses() (done func()) {
	s.large.Lock()
	return s.large.Unlock
}

// Unsent returns the bytes of output queued for all clients.
func (s *Server) Unsent() int64 { return s.unsent.Load() }

// Pending returns the bytes of all clients' unanswered requests.
func (s *Server) Pending() int64 { return s.pending.Load() }

// All returns the sessions of both Sessions and Earlier.
func (r TouchReport) All() []id.SessionID {
	return slices.AppendSeq(slices.Clip(r.Sessions), maps.Keys(r.Earlier))
}

// Waiters returns the number of requests that wait for a later tree.
func (s *Server) Waiters() int {
	s.treeMu.RLock()
	defer s.treeMu.RUnlock()
	return len(s.waiters)
}

// GenerationLookups returns how many watches the latest update has looked up in a generation.
func (s *Server) GenerationLookups() int {
	s.treeMu.RLock()
	defer s.treeMu.RUnlock()
	return s.watchBudget.generationLookups
}
