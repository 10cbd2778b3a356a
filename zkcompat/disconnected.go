package zkcompat

import (
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// parted are the sessions whose connection ended before the leader was told of its last frame. Their timeout counts from that frame too.
type disconnectedSessions struct {
	mu   sync.Mutex
	last []lastHeard
}

type lastHeard struct {
	session     id.SessionID
	at, timeout time.Duration
}

func (p *disconnectedSessions) add(h lastHeard) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = append(p.last, h)
}

// unreported returns those that were heard since the last answered report, and forgets the others. A node that was cut off for a third of a timeout has
// no news any more: a leader below state.SessionAgeLevel would count from now.
func (p *disconnectedSessions) unreported(since, now time.Duration) []lastHeard {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = slices.DeleteFunc(p.last, func(h lastHeard) bool { return h.at < since || now-h.at > h.timeout/3 })
	return slices.Clone(p.last)
}
