// Package term runs the services of the Raft leader, such as the controller and the group coordinator. A service decides during one
// term, from the entries that are applied, what it is asked, and the time. What it decides becomes commands of that term.
//
// Goroutines: Run has none of its own. It calls the service in the goroutine that called it, and Do in that of its caller.
package term

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Never is a time that does not come.
const Never = time.Duration(math.MaxInt64)

// Service decides in one term. Its methods, and the functions given to Post, Do and Propose, are called one at a time. Every now is
// the clock's Boot.
type Service interface {
	// Applied takes in an entry: each, in order, from the view on that the service began with.
	Applied(v *state.View, changes []state.Change, now time.Duration)
	// Due does what is due. It is called after everything that happened, and at the latest at the time that it returned.
	Due(now time.Duration) (next time.Duration)
}

// Proposer proposes commands of the leader's own: only in that term, never forwarded; and in order, but for large ones, which others overtake. It
// does not wait. done is told once of each command, in runs, what cs[from:to] came to; an error means that the outcome is unknown, or that the term has ended.
type Proposer interface {
	ProposeAllInTerm(term id.Term, cs []*statepb.Command, done func(from, to int, rs []state.Settled, err error))
}

// Views reads the local state.
type Views interface{ View() *state.View }

// Config is what a Driver needs.
type Config struct {
	Clock    clock.Clock
	Proposer Proposer
	Views    Views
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
type Term[S Service] struct {
	Number id.Term

	cfg   *Config
	wake  chan struct{} // buffered 1: there is something to do
	ended chan struct{}

	in struct {
		sync.Mutex
		closed bool
		calls  []func(S, time.Duration)
	}

	mu       sync.Mutex // whoever calls the service has it
	service  S
	index    id.Index      // of the last entry that the service has seen
	due      time.Duration // when Run calls it next
	proposed []*statepb.Command
	settled  []func(*statepb.Result, time.Duration) // of proposed
}

// New starts nothing.
func New[S Service](cfg Config) *Driver[S] { return &Driver[S]{cfg: cfg} }

// Begin makes the service of a term whose barrier has been applied. start gets the newest view. Run has to follow.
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

// Run has the service decide until the term, ctx, has ended.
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

// end is one step: who asks the service learns everything that was applied, or that the term has ended.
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

// Applied feeds an applied entry to the service. The node calls it for each, in order, whether or not it leads. It does not wait.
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

// Ended is closed when the service is called no more.
func (t *Term[S]) Ended() <-chan struct{} { return t.ended }

// Post has fn called after everything that was posted or applied before, and does not wait for it. It is false when the term has
// ended. A function that was posted may still never be called: who waits for it has to wait for Ended too.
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

// Do calls fn after everything that was posted or applied before, and returns when it has. It is false, and fn was not called, when the
// term has ended. The service must not call it.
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
	if before := t.due; t.decide(now) < before { // else Run need not wake: this is called for each report of a broker
		t.poke()
	}
	return true
}

// Propose proposes a command together with the others of this turn, so that they share an entry. Only the service calls it. settled is
// told what the command came to, after the entry was applied: nil when the outcome is unknown, or the term has ended.
func (t *Term[S]) Propose(c *statepb.Command, settled func(res *statepb.Result, now time.Duration)) {
	t.proposed, t.settled = append(t.proposed, c), append(t.settled, settled)
}

func (t *Term[S]) poke() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// turn does all that there is to do, and returns how long there is nothing more.
func (t *Term[S]) runOnce() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.runPosted() // before what is due: who was heard from in time has not expired
	return min(max(t.decide(now)-now, time.Millisecond), time.Hour)
}

// decide has the service do what is due, and returns when there is more.
func (t *Term[S]) decide(now time.Duration) time.Duration {
	t.due = t.service.Due(now)
	t.propose()
	return t.due
}

// take makes the calls that were posted.
func (t *Term[S]) runPosted() (now time.Duration) {
	now = t.cfg.Clock.Boot() // a system call: once a turn is enough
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
			t.cfg.Log.Debug("the outcome of commands is unknown, or the term has ended", "term", t.Number, "commands", to-from, "error", err)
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
