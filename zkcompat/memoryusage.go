package zkcompat

import "github.com/barnabas-mq/barnabas/internal/base/memory"

// MemoryUsage returns the state of the server's memory pools.
func (s *Server) MemoryUsage() []memory.Usage {
	s.unfinished.mu.Lock()
	partial := s.unfinished.bytes
	s.unfinished.mu.Unlock()
	s.watches.mu.Lock()
	watches := s.watches.bytes
	s.watches.mu.Unlock()
	return []memory.Usage{
		{Pool: memory.ZKPartialRequests, Used: int64(partial), Size: int64(s.cfg.MaxUnfinished)},
		{Pool: memory.ZKRequests, Used: s.pending.Load(), Size: int64(s.cfg.MaxPending)},
		{Pool: memory.ZKReadAhead, Used: s.borrowed.Load(), Size: int64(s.cfg.MaxBorrowed)},
		{Pool: memory.ZKResponses, Used: s.unsent.Load(), Size: int64(s.cfg.MaxUnsent)},
		{Pool: memory.ZKWatches, Used: int64(watches), Size: int64(s.cfg.MaxWatchBytes)},
	}
}
