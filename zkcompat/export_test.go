package zkcompat

// AnswerMuch has the server be busy with a large answer, until done is called.
func (s *Server) AnswerMuch() (done func()) {
	s.large.Lock()
	return s.large.Unlock
}

// Unsent is what all clients have still to take, in bytes.
func (s *Server) Unsent() int64 { return s.unsent.Load() }

// Pending is how many bytes of requests of all clients are not answered.
func (s *Server) Pending() int64 { return s.pending.Load() }
