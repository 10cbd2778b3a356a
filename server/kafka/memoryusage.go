package kafka

import "github.com/barnabas-mq/barnabas/internal/base/memory"

// MemoryUsage returns the state of the server's memory pools.
func (s *Server) MemoryUsage() []memory.Usage {
	return []memory.Usage{
		{Pool: memory.Requests, Used: s.budget.Used(), Size: s.budget.Size()},
		{Pool: memory.DecodedRequests, Used: s.unanswered.Used(), Size: s.cfg.UnansweredMaxBytes},
		{Pool: memory.Responses, Used: s.unsent.Used(), Size: s.unsent.Size()},
		s.handlers.partitionHandlers.sessions.usage(),
		s.handlers.shareHandlers.sessions.usage(),
	}
}

// QueuedRequests counts the requests that wait for memory or behind an earlier request of their connection.
func (s *Server) QueuedRequests() int {
	n := s.budget.Waiting() + s.unsent.Waiting()
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		n += len(c.queue)
	}
	return n
}
