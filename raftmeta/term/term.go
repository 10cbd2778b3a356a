// Package term runs services that exist only on the Raft leader, such as the controller and the
// group coordinator. A Driver creates a Service and a Term for each term that this node leads. The
// service sees every applied entry in order, and its commands take effect only in that term.
//
// Calls into a service are serialized. The package starts no goroutines: Run and Do call the
// service on their callers' goroutines.
//
// A term is a Raft term. Its barrier is an entry of that term: once that is applied, so are the entries of all
// earlier terms. A view (state.View) is an immutable snapshot of the metadata after one entry.
package term

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Never is an infinite deadline.
const Never = time.Duration(math.MaxInt64)

// Service is the leader's logic for one term. Its methods and the callbacks of Post, Do and Propose
// never run concurrently. Every now is a reading of Clock.Boot.
type Service interface {
	// Applied receives, in order, each entry after the service's initial view.
	Applied(v *state.View, changes []state.Change, now time.Duration)
	// Due runs pending work. It is called after each batch of events, and by the time it last
	// returned.
	Due(now time.Duration) (next time.Duration)
}

// Proposer proposes commands asynchronously within one term; see raftmeta.Proposer.ProposeAllInTerm.
// Order is kept except for oversized commands. done covers each command once, in ranges
// cs[from:to]. An error means that the outcome is unknown or that the term has ended.
type Proposer interface {
	ProposeAllInTerm(term id.Term, cs []*statepb.Command, done func(from, to int, rs []state.Settled, err error))
}

// Config is what a Driver needs.
type Config struct {
	Clock    clock.Clock
	Proposer Proposer
	Views    state.Source
	Log      *slog.Logger
}

// Driver runs a service of one kind in each term of this node.
type Driver[S Service] struct {
	cfg Config

	mu   sync.Mutex
	term *Term[S]    // nil: this node does not lead
	last *state.View // newest that Applied was given; it may be ahead of Views
}

// Term is one term of a service.
//
// The lock order is Term.mu, Driver.mu, Term.in.
type Term[S Service] struct {
	Number id.Term

	cfg   *Config
	wake  chan struct{} // buffered 1: there is something to do
	ended chan struct{}

	// in is the queue of Post. It has its own lock, so that posting never waits for the service.
	in struct {
		sync.Mutex
		closed bool
		calls  []func(S, time.Duration)
	}

	mu       sync.Mutex // held during calls into the service
	service  S
	index    id.Index      // of the last entry that the service has seen
	due      time.Duration // when Run calls it next
	proposed []*statepb.Command
	settled  []func(*statepb.Result, time.Duration) // parallel to proposed
}

// New returns an idle Driver.
func New[S Service](cfg Config) *Driver[S] { return &Driver[S]{cfg: cfg} }

// Begin creates a term's service by calling start with the latest view. The term's barrier must
// have been applied, and the caller must call Run next.
func (d *Driver[S]) Begin(n id.Term, start func(t *Term[S], v *state.View, now time.Duration) S) *Term[S] {
	t := &Term[S]{Number: n, cfg: &d.cfg, wake: make(chan struct{}, 1), ended: make(chan struct{})}
	d.mu.Lock() // Applied waits, so no entry falls between the view and the term
	defer d.mu.Unlock()
	v := d.cfg.Views.View()
	if d.last != nil && d.last.Index() > v.Index() {
		v = d.last
	}
	t.index, t.service = v.Index(), start(t, v, d.cfg.Clock.Boot())
	d.term = t
	return t
}

// Run drives the service until ctx is cancelled, which ends the term.
func (d *Driver[S]) Run(ctx context.Context, t *Term[S]) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		timer.Reset(t.runOnce())
		select {
		case <-ctx.Done():
		case <-t.wake:
		case <-timer.C:
		}
	}
	d.end(t)
}

// end closes the term atomically, so a caller sees either all applied entries or an ended term.
func (d *Driver[S]) end(t *Term[S]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.term = nil // the next term begins when this one has ended
	t.in.Lock()
	t.in.closed, t.in.calls = true, nil
	t.in.Unlock()
	close(t.ended)
}

// Term returns the present term, nil when this node does not lead.
func (d *Driver[S]) Term() *Term[S] {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.term
}

// Applied feeds an applied entry to the service. The node calls it for each, in order, whether or
// not it leads. It does not wait.
func (d *Driver[S]) Applied(v *state.View, changes []state.Change) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.last = v
	if t := d.term; t != nil {
		t.Post(func(s S, now time.Duration) {
			if v.Index() > t.index {
				t.index = v.Index()
				s.Applied(v, changes, now)
			}
		})
	}
}

// Ended returns a channel that is closed after the last call into the service.
func (t *Term[S]) Ended() <-chan struct{} { return t.ended }

// Post queues fn behind all earlier posts and entries, or returns false if the term has ended.
// Queued functions are dropped when the term ends, so a waiter must also select on Ended.
func (t *Term[S]) Post(fn func(s S, now time.Duration)) bool {
	t.in.Lock()
	open := !t.in.closed
	if open {
		t.in.calls = append(t.in.calls, fn)
	}
	t.in.Unlock()
	t.poke()
	return open
}

// Do calls fn synchronously after all earlier posts and entries, or returns false if the term has
// ended. The service itself must not call Do.
func (t *Term[S]) Do(fn func(s S, now time.Duration)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	select {
	case <-t.ended:
		return false
	default:
	}
	now := t.runPosted()
	fn(t.service, now)
	if before := t.due; t.decide(now) < before { // avoid waking Run for every broker heartbeat
		t.poke()
	}
	return true
}

// Propose adds a command to the current batch. Only the service may call it. settled receives the
// result after the entry is applied, or nil if the outcome is unknown or the term has ended.
func (t *Term[S]) Propose(c *statepb.Command, settled func(res *statepb.Result, now time.Duration)) {
	t.proposed, t.settled = append(t.proposed, c), append(t.settled, settled)
}

func (t *Term[S]) poke() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// runOnce runs all pending work and returns how long to sleep.
func (t *Term[S]) runOnce() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.runPosted() // first, so that a queued heartbeat prevents an expiry
	return min(max(t.decide(now)-now, time.Millisecond), time.Hour)
}

// decide calls Due, proposes the batch and returns the next deadline.
func (t *Term[S]) decide(now time.Duration) time.Duration {
	t.due = t.service.Due(now)
	t.propose()
	return t.due
}

// runPosted calls the queued functions.
func (t *Term[S]) runPosted() (now time.Duration) {
	now = t.cfg.Clock.Boot() // a system call, so read once per batch
	t.in.Lock()
	calls := t.in.calls
	t.in.calls = nil
	t.in.Unlock()
	for _, fn := range calls {
		fn(t.service, now)
	}
	return now
}

func (t *Term[S]) propose() {
	cs, settled := t.proposed, t.settled
	if len(cs) == 0 {
		return
	}
	t.proposed, t.settled = nil, nil
	t.cfg.Proposer.ProposeAllInTerm(t.Number, cs, func(from, to int, rs []state.Settled, err error) {
		if err != nil {
			t.cfg.Log.Debug("the outcome of commands is unknown, or the term has ended",
				"term", t.Number, "commands", to-from, "error", err)
		}
		t.Post(func(_ S, now time.Duration) {
			for i, fn := range settled[from:to] {
				switch {
				case errors.Is(err, state.ErrTooLarge):
					fn(&statepb.Result{Code: statepb.Code_TOO_LARGE, Text: err.Error()}, now)
				case err != nil || rs[i].Result.Code == statepb.Code_STALE_TERM:
					fn(nil, now)
				default:
					fn(rs[i].Result, now)
				}
			}
		})
	})
}
