package fetcher

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// A replica below its leader's high watermark is not in sync, so no producer waits for it. It catches up
// in a second fetcher, the backlog fetcher, whose large responses use a connection of their own. The
// first is the live fetcher, and goes first on a full link (priority.go).
//
// Invariants:
//   - A partition moves only between two fetches of its fetcher, and after its last response was applied.
//   - It returns before it acknowledges the high watermark, so it never joins the ISR in the backlog fetcher.
//   - It does not leave again until it has been in sync, because each return interrupts a fetch.

const unknownWatermark id.Offset = -1

// lag is what decides which of the two fetchers a partition belongs to.
type lag struct {
	highWatermark id.Offset // in the last response of this fetcher that had one
	returned      bool      // it has caught up in the backlog fetcher, and has not been in sync since
}

// observe records the response to a fetch from pos.
func (l *lag) observe(pos replication.Position, res *replication.Response) {
	if res.HighWatermark < 0 {
		return
	}
	l.highWatermark = res.HighWatermark
	if pos.Offset >= res.HighWatermark {
		l.returned = false
	}
}

// belongsElsewhere reports whether the other fetcher should make the fetch from pos.
func (f *fetcher[S]) belongsElsewhere(p *partition[S], pos replication.Position) bool {
	isBehind := max(pos.Offset, pos.Received) < p.lag.highWatermark
	if f.backlog {
		return !isBehind
	}
	return isBehind && !p.lag.returned && f.cfg.BacklogSource != nil
}

// giveUpBacklog makes the next round return all partitions, so that they advance even if only the
// backlog fetcher's connection fails.
func (f *fetcher[S]) giveUpBacklog() {
	for _, p := range f.members {
		p.lag.highWatermark = unknownWatermark
	}
}

// move passes partitions to the other fetcher of their leader and directory. Only from's goroutine calls it.
func (p *Pool[S]) move(from *fetcher[S], parts []*partition[S]) {
	if len(parts) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	to := p.fetcherLocked(route{from.leader, from.directory, !from.backlog})
	from.mu.Lock() // p.mu keeps others from holding two fetchers' locks
	defer from.mu.Unlock()
	to.mu.Lock()
	defer to.mu.Unlock()
	to.sent = max(to.sent, from.sent) // Unfollow reports it as the partitions' last fetch
	for _, old := range parts {
		wasUnfollowed := from.parts[old.sink] != old
		if wasUnfollowed {
			continue
		}
		moved := &partition[S]{sink: old.sink, progress: old.progress, lag: old.lag}
		if from.backlog {
			moved.lag = lag{highWatermark: unknownWatermark, returned: old.lag.highWatermark != unknownWatermark}
		}
		moved.requested.Store(true)
		delete(from.parts, old.sink)
		to.parts[moved.sink] = moved
		to.dirty.Add(moved)
	}
	if to.backlog {
		to.wake.Notify() // its fetches do not wait for new records, and an interruption would discard a response
	} else {
		to.interruptLocked()
	}
}
