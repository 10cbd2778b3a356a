package verify

import (
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// ledger holds a run's live counters, produce latencies and faults. It is safe for concurrent use.
type ledger struct {
	tracer func(event string, detail any) // Options.Trace

	mu       sync.Mutex
	begun    time.Time
	waiting  map[*wait]struct{}
	last     time.Duration // longest wait since Numbers was called
	longest  time.Duration
	acked    int
	failed   int
	received int // by all groups
	writes   int // of znodes
	events   int // of watches
	moves    int // of partitions
	faults   []check.Fault
	byRule   map[string]int // faults by rule
}

// wait is a record that is not acknowledged yet.
type wait struct{ since time.Time }

func (l *ledger) begin() {
	l.begun, l.waiting, l.byRule = time.Now(), map[*wait]struct{}{}, map[string]int{}
}

func (l *ledger) trace(event string, detail any) {
	if l.tracer != nil {
		l.tracer(event, detail)
	}
}

func (l *ledger) sent() *wait {
	w := &wait{time.Now()}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting[w] = struct{}{}
	return w
}

func (l *ledger) answered(w *wait, err error) {
	took := time.Since(w.since)
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.waiting, w)
	if err != nil {
		l.failed++
		return
	}
	l.acked++
	l.last, l.longest = max(l.last, took), max(l.longest, took)
}

func (l *ledger) got(n int)   { l.mu.Lock(); l.received += n; l.mu.Unlock() }
func (l *ledger) countEvent() { l.mu.Lock(); l.events++; l.mu.Unlock() }
func (l *ledger) moved()      { l.mu.Lock(); l.moves++; l.mu.Unlock() }
func (l *ledger) wroteNode()  { l.mu.Lock(); l.writes++; l.mu.Unlock() }

// maxFaultsPerRule limits the faults kept during a run. The earliest are the most informative.
const maxFaultsPerRule = 100

func (l *ledger) fault(f check.Fault) {
	l.trace("violation", f)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byRule[f.Rule]++; l.byRule[f.Rule] <= maxFaultsPerRule {
		l.faults = append(l.faults, f)
	}
}

// Numbers is a snapshot of a run's progress.
type Numbers struct {
	Acked      int           // records, since the start
	Failed     int           // records whose producer gave up
	Received   int           // records, by all groups together
	Unread     int           // acknowledged records that the slowest group has not received
	Znodes     int           // writes
	Stall      time.Duration // longest produce latency since the last call, including pending records
	Faults     int
	Rebalances int // maximum over the groups, including initial rebalances
}

// numbers returns a snapshot and resets Stall. slowest is the record count of the slowest group.
func (l *ledger) numbers(slowest int) Numbers {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := Numbers{
		Acked:    l.acked,
		Failed:   l.failed,
		Received: l.received,
		Unread:   max(0, l.acked-slowest),
		Znodes:   l.writes,
		Stall:    l.last,
		Faults:   len(l.faults),
	}
	for w := range l.waiting {
		n.Stall = max(n.Stall, time.Since(w.since))
	}
	l.last = 0
	return n
}

func (l *ledger) verdict() Verdict {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Verdict{
		Faults:      l.faults,
		Acked:       l.acked,
		Failed:      l.failed,
		ZnodeWrites: l.writes,
		Events:      l.events,
		Moves:       l.moves,
		Stall:       l.longest,
	}
}
