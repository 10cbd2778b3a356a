package kerberos

import (
	"crypto/sha256"
	"sync"
	"time"
)

// replayCache holds the authenticators seen on any port. A repeated one is a replay.
var replayCache replays

// replays keeps digests in two generations, which mu guards. An authenticator is valid from skew before its
// timestamp to skew after it, so a generation lasts at least twice the skew.
type replays struct {
	mu             sync.Mutex
	recent, before map[[sha256.Size]byte]bool
	since          time.Time // when recent was started
}

// first records an authenticator and reports whether it is new. Entries are kept at least as long
// as the clock skew allows them to be valid.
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
