package logdir

import (
	"sync"
	"time"
)

const (
	// longWait is the duration from which an append or a sync counts as held up by its disk.
	longWait = 100 * time.Millisecond
	// longestWait bounds what one wait counts for. A disk that hangs is reported in another way.
	longestWait = 3 * time.Second
	// overloadSeconds is the period over which waits are added up.
	overloadSeconds = 40
)

// waits measures for how much of the recent past some write was in a long wait. Unlike a comparison
// with other brokers, that also finds disks that are all too slow. It is safe for concurrent use.
type waits struct {
	mu sync.Mutex
	// counted is the Boot time up to which waits are included, so that concurrent ones count once.
	counted time.Duration
	// seconds is a ring with the waits that ended in each recent second of Boot time.
	seconds [overloadSeconds]struct{ second, waited time.Duration }
}

func (w *waits) add(now, took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	slot := &w.seconds[now/time.Second%overloadSeconds]
	if second := now.Truncate(time.Second); slot.second != second {
		slot.second, slot.waited = second, 0
	}
	if now > w.counted {
		slot.waited += min(took, longestWait, now-w.counted)
		w.counted = now
	}
}

// prevail reports whether the waits cover most of the period before now.
func (w *waits) prevail(now time.Duration) bool {
	const period = overloadSeconds * time.Second
	w.mu.Lock()
	defer w.mu.Unlock()
	var total time.Duration
	for _, s := range w.seconds {
		if now-s.second < period {
			total += s.waited
		}
	}
	return total > period/2
}

// Waited records an append or a sync that began at that time and has just ended.
func (d *Dir) Waited(began time.Time) {
	if took := time.Since(began); took >= longWait {
		d.waits.add(d.env.Clock.Boot(), took)
	}
}

// Overloaded reports whether the disk has recently not kept up with the writes.
func (d *Dir) Overloaded() bool { return d.waits.prevail(d.env.Clock.Boot()) }
