package zkcompat

import (
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// disconnectedSessions tracks sessions whose connection closed before its last activity was
// reported to the Raft leader. That activity must still renew the session.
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

// unreported returns the sessions active since the last acknowledged report, and drops the rest. It
// also drops activity older than a third of the timeout.
func (p *disconnectedSessions) unreported(since, now time.Duration) []lastHeard {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = slices.DeleteFunc(p.last, func(h lastHeard) bool { return h.at < since || now-h.at > h.timeout/3 })
	return slices.Clone(p.last)
}
