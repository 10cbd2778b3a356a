package verify

import "sync"

// maxSuspects bounds a Suspects. Readers retry, so they report a dropped key again.
const maxSuspects = 64

// Suspects collects the keys of objects that a read has failed on. It is safe for concurrent use.
type Suspects struct {
	mu   sync.Mutex
	keys Keys
}

// Add records a key.
func (s *Suspects) Add(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys == nil {
		s.keys = Keys{}
	}
	if len(s.keys) < maxSuspects {
		s.keys[key] = true
	}
}

// Take removes and returns the keys.
func (s *Suspects) Take() Keys {
	s.mu.Lock()
	defer s.mu.Unlock()
	keys := s.keys
	s.keys = nil
	return keys
}
