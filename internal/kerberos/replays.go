package kerberos

import (
	"crypto/sha256"
	"sync"
	"time"
)

// taken has what clients of any port have shown beside their tickets. Who shows it again has heard it.
var replayCache replays

type replays struct {
	mu             sync.Mutex
	recent, before map[[sha256.Size]byte]bool
	since          time.Time // of recent
}

// first says whether it was not shown before. It is kept for as long as a client's clock lets it count.
func (r *replays) first(shown []byte, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.recent == nil || now.Sub(r.since) > 2*skew {
		r.before, r.recent, r.since = r.recent, map[[sha256.Size]byte]bool{}, now
	}
	sum := sha256.Sum256(shown)
	if r.recent[sum] || r.before[sum] {
		return false
	}
	r.recent[sum] = true
	return true
}
