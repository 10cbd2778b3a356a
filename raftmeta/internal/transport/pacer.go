package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// pacer delays heartbeats until the tick that all timers of a node share, so that an idle node
// wakes less often. The first heartbeat of a term to each follower is not delayed.
type pacer struct {
	clock clock.Clock
	every time.Duration // the interval of the ticks; 0 delays nothing

	mu   sync.Mutex
	last map[raft.ServerID]heartbeat
}

type heartbeat struct {
	term uint64
	at   time.Duration // by Clock.Boot
}

// wait returns when the next heartbeat may be sent to a follower, or when quit is closed.
func (p *pacer) wait(to raft.ServerID, term uint64, quit <-chan struct{}) {
	if p.every == 0 {
		return
	}
	p.mu.Lock()
	last := p.last[to]
	now := p.clock.Boot()
	p.mu.Unlock()
	if last.term == term && now-last.at < p.every {
		hold := time.NewTimer(clock.UntilBeat(p.clock, p.every))
		defer hold.Stop()
		select {
		case <-hold.C:
		case <-quit:
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last == nil {
		p.last = map[raft.ServerID]heartbeat{}
	}
	p.last[to] = heartbeat{term, p.clock.Boot()}
}
