package zkcompat

// AnswerMuch has the server be busy with a large answer, until done is called.
func (s *Server) AnswerMuch() (done func()) {
	s.large.Lock()
	return s.large.Unlock
}
