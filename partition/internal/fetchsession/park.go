package fetchsession

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// A fetch has no goroutine. It advances in steps, each of which holds session.stepMu and ends with the fetch either
// parked or finished. The connection's reader takes the first step, and whoever appends the next records usually
// takes the last and sends the response.
//
// Such a goroutine is borrowed: it has other work, and may not wait. If stepMu is taken or a read needs the disk, it
// leaves the step to a new goroutine, which may.

// Reply receives the outcome of a fetch, and the arena of its records. It must not wait.
type Reply func(*peerwire.Response, *memory.Arena, error)

// Fetch starts to serve a follower's fetch, and does not wait. Any goroutine calls reply, exactly once: when there
// is something new for the follower, its wait is over, a later fetch has arrived or ctx has ended.
func (c *Cache) Fetch(ctx context.Context, from lease.Member, req *peerwire.Request, reply Reply) {
	f := &fetch{env: c.env, cache: c, ctx: ctx, req: req, reply: reply}
	f.FollowerFetch = replica.FollowerFetch{From: from, Sent: req.Sent, Arena: new(memory.Arena), Later: &f.later}
	if _, self := c.env.Self(); req.Stamp != nil && req.Stamp.Epoch == self {
		f.Stamp, f.Stamped = req.Stamp.At, true
	}
	f.began = f.activityTime()
	// A new session first ends its predecessor, and comparing a tail may read the log.
	hasTail := func(pos replication.Position) bool { return pos.Tail.End != 0 }
	if req.SessionEpoch <= peerwire.InitialEpoch || slices.ContainsFunc(req.Positions, hasTail) {
		go f.start(own)
	} else {
		f.start(borrowed)
	}
}

// runner is the kind of goroutine that takes a step.
type runner bool

const (
	borrowed runner = false // it may not wait
	own      runner = true  // it exists for this step
)

// lock takes stepMu, and reports whether it has.
func (s *session) lock(by runner) bool {
	if by == borrowed {
		return s.stepMu.TryLock()
	}
	s.stepMu.Lock()
	return true
}

// unlock releases stepMu, and then replies to the fetches that have finished. The follower's next fetch thus finds
// stepMu free.
func (s *session) unlock() {
	finished := s.finished
	s.finished = nil
	s.stepMu.Unlock()
	for _, f := range finished {
		f.deliver()
	}
}

// start finds the fetch's session.
func (f *fetch) start(by runner) {
	f.s, f.err = f.cache.find(f.From, f.req, f.Sent)
	if f.err != nil {
		f.deliver()
		return
	}
	f.firstStep(by)
}

// firstStep makes f the session's current fetch, and records its positions.
func (f *fetch) firstStep(by runner) {
	s := f.s
	locked := s.lock(by)
	if !locked {
		go f.firstStep(own)
		return
	}
	defer s.unlock()
	f.err = f.checkCurrent()
	if f.err != nil {
		s.finished = append(s.finished, f)
		return
	}
	s.supersede()
	s.serving, f.by = f, by
	var err error
	if f.named, err = s.update(f.cache.replicas, f.req); err != nil {
		f.finish(nil, err)
		return
	}
	now := f.env.Clock.Boot()
	swept := f.sweep(now)
	if !swept {
		for _, it := range f.named {
			f.arrive(it, now)
		}
	}
	f.cache.replicas.Beat(&s.heartbeat, &f.FollowerFetch, now)
	f.later.Run() // the producers whose records this fetch acknowledges get their responses first
	f.until = time.Now()
	if f.req.SessionEpoch != peerwire.InitialEpoch && len(s.items) > 0 { // a new session is returned immediately
		f.until = f.until.Add(f.replicaWait(f.req.MaxWait, now))
	}
	s.changes.ParkResumer(s) // before the read, so that no later change is missed
	f.respondOrPark()
}

// Resume implements task.Resumer.
func (s *session) Resume() {
	locked := s.lock(borrowed)
	if !locked {
		s.Wake()
		return
	}
	defer s.unlock()
	s.step(borrowed)
}

// Wake implements task.Resumer. The wakeups that arrive before the step has begun share it.
func (s *session) Wake() {
	wasWoken := s.woken.Swap(true)
	if wasWoken {
		return
	}
	go func() {
		s.lock(own)
		defer s.unlock()
		s.woken.Store(false)
		s.step(own)
	}()
}

// step continues the parked fetch, if there is one. stepMu is held.
func (s *session) step(by runner) {
	f := s.serving
	if f == nil {
		return
	}
	f.by = by
	f.parked += f.activityTime() - f.parkedAt
	if err := f.checkCurrent(); err != nil {
		f.finish(nil, err)
		return
	}
	if f.ctx.Err() != nil {
		f.endWait()
		f.finish(nil, context.Cause(f.ctx))
		return
	}
	f.sweep(f.env.Clock.Boot())
	f.later.Run()
	f.respondOrPark()
}

// respondOrPark ends a step. stepMu is held.
func (f *fetch) respondOrPark() {
	s := f.s
	// Responding without the partitions that need the disk would starve them beside a busy one.
	if f.by == borrowed && slices.ContainsFunc(s.peek(), (*item).needsDisk) {
		f.parkedAt = f.activityTime()
		s.Wake()
		return
	}
	out, news := f.read()
	f.later.Run()
	left := time.Until(f.until)
	if news || left <= 0 {
		f.endWait()
		f.finish(s.respond(out), nil)
		return
	}
	if !f.hasWaited() {
		f.stopWatching = context.AfterFunc(f.ctx, s.Wake)
	}
	f.parkedAt = f.activityTime()
	s.stepWithin(min(left, f.nextWakeup()))
}

// hasWaited reports whether the fetch has been parked for lack of news.
func (f *fetch) hasWaited() bool { return f.stopWatching != nil }

// stepWithin schedules a step after d or earlier. Changing a timer may wake a thread, so a busy session keeps the
// timer of an earlier fetch until that has fired. stepMu is held.
func (s *session) stepWithin(d time.Duration) {
	at := time.Now().Add(d)
	if isSoonEnough := !s.timerAt.IsZero() && !s.timerAt.After(at); isSoonEnough {
		return
	}
	s.timerAt = at
	if s.timer != nil {
		s.timer.Reset(d)
		return
	}
	s.timer = time.AfterFunc(d, func() {
		s.lock(own)
		defer s.unlock()
		s.timerAt = time.Time{}
		s.step(own)
	})
}

// supersede fails the parked fetch, if there is one. stepMu is held.
func (s *session) supersede() {
	if s.serving != nil {
		s.serving.finish(nil, supersededError(s.from.Broker))
	}
}

// finish gives the session's current fetch its outcome, which unlock delivers. stepMu is held.
func (f *fetch) finish(res *peerwire.Response, err error) {
	s := f.s
	f.res, f.err = res, err
	s.serving, s.finished = nil, append(s.finished, f)
	s.changes.ParkResumer(nil)
	if f.hasWaited() {
		f.stopWatching()
	}
	if s.isTemporary() {
		s.close()
	}
}

// deliver stamps the outcome and replies with it.
func (f *fetch) deliver() {
	res := f.res
	f.res = nil // the session's Heartbeat refers to the fetch, and must not retain the records
	if errors.Is(f.err, errNoSession) {
		res = &peerwire.Response{Code: kerr.FetchSessionIDNotFound.Code}
	} else if f.err != nil {
		f.reply(nil, nil, f.err)
		return
	}
	_, self := f.env.Self()
	res.Stamp = &peerwire.Stamp{Epoch: self, At: f.env.Clock.Boot()}
	f.recordActivity(res, f.began)
	f.reply(res, f.Arena, nil)
}
