package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sort"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// A mirror that forwards sends producers' writes to the source cluster, and acknowledges them once it has copied
// them back into the local log, the copy (forward.go). This file queues those writes by partition. The partition's
// sink does the copying, and an outlet sends the requests to one broker of the source.
//
// A promotion ends the mirroring, and the remaining writes are then appended here. A hold pauses the sending just
// before that.

const (
	// maxForwardingLag is how far the copy may be behind before it stops taking writes, which it could not acknowledge.
	maxForwardingLag = 3 * time.Second
	// A lane is backlogged above either limit.
	backlogWrites, backlogBytes = 1024, 4 << 20
	// problemMemory is how long a failed write shows in the status, unless a later one succeeds.
	problemMemory = time.Minute
)

// Reasons why a write has not been stored, or not been acknowledged.
var (
	errQueuesFull = errors.New("the memory for forwarded writes is used up")
	errSlowSource = errors.New("the mirror's source has not kept up")
	errNotCopying = errors.New("the mirror is paused, failing over or starting")
	errCopyLags   = errors.New("the copy is behind its source, or the source does not respond")
	errNotCopied  = errors.New("the mirror has not copied them back in time")
	errOvertaken  = errors.New("the topic was promoted before the source responded")
)

// lane holds the unfinished writes of one partition, in their order of arrival. It lasts while this broker leads the
// partition and forwards, and after the promotion for as long as it may recognize retries. Forwarder.mu guards it.
//
// A write is queued, then part of a request, then stored at the source, and finishes when the copy has committed its
// offsets. A goroutine runs while there are writes.
type lane struct {
	f       *Forwarder
	replica *replica.Replica
	wake    task.Signal

	writes  []*Write
	bytes   int64
	running bool
	hold    *hold   // nil unless it is held
	outlet  *outlet // in which it waits, or nil

	obstacle     error     // why nothing can be sent, or nil
	blockedSince time.Time // when that began
	refusedSince time.Time // since when the source has stored nothing that was sent; zero if it has
	retryAt      time.Time // after a refusal
	writableAt   time.Time // when the promotion was first seen
	problem      error
	problemAt    time.Time

	limits    formatLimits // the message formats that the source accepts
	producers sequences    // recognizes the retries of idempotent producers
	origins   origins      // tells forwarded records from those written directly to the source
}

func newLane(f *Forwarder, r *replica.Replica) *lane {
	l := &lane{f: f, replica: r, wake: task.NewSignal(), producers: sequences{}}
	l.origins = origins{since: time.Now(), explained: l.logEnd()}
	return l
}

func (l *lane) logEnd() id.Offset {
	if log := l.replica.Status().Log; log != nil {
		return log.LogEnd()
	}
	return 0
}

// leads also holds while the replica changes to a new leader epoch, as at the promotion.
func (l *lane) leads() bool {
	self, _ := l.f.env.Self()
	return l.replica.Row().Leader == self && l.replica.Status().Role != replica.Closed
}

func (l *lane) forwards() bool {
	v := l.f.env.View()
	t, exists := v.TopicByID(l.replica.TopicID)
	return exists && v.Forwards(t)
}

// isAbandoned reports whether the writes can be neither forwarded nor appended here.
func (l *lane) isAbandoned() bool {
	if !l.leads() {
		return true
	}
	v := l.f.env.View()
	t, exists := v.TopicByID(l.replica.TopicID)
	if !exists {
		return true
	}
	return t.Mirror != "" && !v.Forwards(t)
}

func (l *lane) add(w *Write) {
	w.Done, w.Outcome = make(chan struct{}), failure(nil)
	// The error should reach the client before its own timeout. Kafka ignores a short one, except with acks=all.
	w.deadline = time.Now().Add(max(w.Timeout-w.Timeout/10, outageLimit))
	w.Backlogged = len(l.writes) >= backlogWrites || l.bytes >= backlogBytes
	l.writes = append(l.writes, w)
	l.bytes += w.size()
	l.f.memory.Force(w.size())
	if !l.running {
		l.running = true
		l.f.env.Go(l.run)
	} else if l.obstacle != nil {
		l.wake.Notify()
	}
}

// finish gives a write its outcome. sweep must follow before the lock is released.
func (l *lane) finish(w *Write, o Outcome) {
	w.Outcome, w.request = o, nil
	l.bytes -= w.size()
	l.f.memory.Release(w.size())
	close(w.Done)
}

// sweep removes the finished writes.
func (l *lane) sweep() {
	l.writes = slices.DeleteFunc(l.writes, func(w *Write) bool { return task.Closed(w.Done) })
	if l.hold != nil {
		l.hold.progress.Notify()
	}
}

// giveUp fails a write with a retriable error, whose code says whether the source may have its records.
func (l *lane) giveUp(w *Write, why error) {
	err := errcode.FromSource(errcode.ErrNotEnoughReplicas.Code, fmt.Sprintf("%s: the mirror's source has not stored the records: %v", l.replica, why))
	if w.mayExist || !w.queued() {
		err = errcode.FromSource(errcode.ErrRequestTimedOut.Code, fmt.Sprintf("%s: the mirror's source may have the records: %v", l.replica, why))
	}
	l.producers.noteFailed(w.Batch)
	l.noteProblem(why)
	l.finish(w, failure(err))
}

func (l *lane) noteProblem(why error) {
	if time.Since(l.problemAt) > problemMemory {
		l.replica.Logger().Warn("failed to forward a write to the mirror's source", slog.Any("error", why))
	}
	l.problem, l.problemAt = why, time.Now()
}

func (l *lane) failAll(err error) {
	for _, w := range l.writes {
		l.finish(w, failure(err))
	}
	l.sweep()
}

func (l *lane) hasWritesUnderWay() bool {
	return slices.ContainsFunc(l.writes, func(w *Write) bool { return !w.queued() })
}

func (l *lane) release() {
	l.hold = nil
	l.dispatch()
}

// destination returns the outlet to which the lane may send now, or nil. It keeps obstacle up to date.
func (l *lane) destination() *outlet {
	o, err := l.findOutlet()
	if l.obstacle == nil {
		l.blockedSince = time.Now()
	}
	l.obstacle = err
	if l.hold != nil || time.Now().Before(l.retryAt) {
		return nil
	}
	return o
}

// findOutlet returns the outlet for the partition's leader at the source, or why nothing can be sent. It also notes
// the source's Produce version in l.limits.
func (l *lane) findOutlet() (*outlet, error) {
	s := l.f.sinkOf(l.replica)
	if s == nil || !l.leads() || !l.forwards() || !s.mayCopy() {
		return nil, errNotCopying
	}
	if err := s.keepsUp(); err != nil {
		return nil, err
	}
	session := s.link.session.Load()
	if session == nil {
		return nil, errCopyLags
	}
	l.limits.produceVersion, l.limits.known = session.produceVersion(), true
	route, known := session.route(s.Key())
	if !known {
		return nil, errCopyLags
	}
	return session.outlet(route.leader), nil
}

// keepsUp returns nil if the copy has lately had all of the source's records.
func (s *sink) keepsUp() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.fault != nil:
		return s.fault
	case s.sourceEnd < 0 || s.env.Clock.Boot()-s.caughtUp > maxForwardingLag:
		return errCopyLags
	}
	return nil
}

// dispatch has the queued writes sent as soon as a connection is free.
func (l *lane) dispatch() {
	if o := l.destination(); o != nil && slices.ContainsFunc(l.writes, (*Write).queued) {
		o.enlist(l)
	}
}

func (l *lane) run(ctx context.Context) {
	var changes replica.Changes
	changes.Park(l.wake)
	watch := &replica.Subscription{Changes: &changes}
	defer watch.Cancel()
	recheck := time.NewTicker(recheckInterval)
	defer recheck.Stop()
	for {
		changes.Take()
		watch.WatchReads(l.replica)
		if !l.step() {
			return
		}
		select {
		case <-l.wake:
		case <-recheck.C:
		case <-ctx.Done(): // Forwarder.Run fails the writes
			return
		}
	}
}

// step finishes the writes that it can, and reports whether any are left.
func (l *lane) step() bool {
	l.f.mu.Lock()
	defer l.f.mu.Unlock()
	for w, copied := l.settle(); w != nil; w, copied = l.settle() {
		// The write stays in the lane meanwhile, so that later ones do not overtake it.
		l.f.mu.Unlock()
		err := appendLocally(w, copied)
		l.f.mu.Lock()
		if !task.Closed(w.Done) {
			l.producers.forget(w.Batch) // the log knows its sequence now
			outcome := failure(err)
			if err == nil && copied > 0 {
				outcome = w.Outcome
			}
			l.finish(w, outcome)
			l.sweep()
		}
	}
	l.running = len(l.writes) > 0
	return l.running
}

// appendLocally appends the records of a write that follow those which were copied.
func appendLocally(w *Write, copied int) (err error) {
	records := []byte(w.Batch)
	if w.MessageSet != nil {
		records = w.MessageSet
	}
	if copied > 0 {
		if records, err = rebuild([]*Write{w}, plainHeader(w.Batch.Codec()), copied); err != nil {
			return err
		}
	}
	w.AppendLocally(bytes.Clone(records)) // which are modified, while a request may still be reading them
	return nil
}

// settle finishes the writes that are committed or overdue. After the promotion, it returns the next one to append
// here, with the number of its records that the copy has already.
func (l *lane) settle() (next *Write, copied int) {
	if l.isAbandoned() {
		l.failAll(fmt.Errorf("%w: %s no longer takes writes here", errcode.ErrNotLeader, l.replica))
		return nil, 0
	}
	defer l.sweep()
	progress, _ := l.replica.Mirror.Progress() // with an error, nothing is committed or writable
	if progress.Writable {
		return l.settlePromoted(progress)
	}
	l.dispatch()
	now := time.Now()
	isOutage := l.obstacle != nil && now.Sub(l.blockedSince) >= outageLimit && !l.awaitsSource()
	for _, w := range l.writes {
		switch {
		case w.stored() && w.end <= progress.Committed:
			l.finish(w, w.Outcome)
		case isOutage && w.failsInOutage():
			l.giveUp(w, l.obstacle)
		case now.Before(w.deadline):
		case w.stored():
			l.giveUp(w, errNotCopied)
		default:
			l.giveUp(w, errSlowSource)
		}
	}
	return nil, 0
}

// awaitsSource reports whether a request to the mirror's source is under way. The errors of later writes may then
// be stuck behind its response, and their retries would be overtaken if the source only hangs.
func (l *lane) awaitsSource() bool {
	s := l.f.sinkOf(l.replica)
	return s != nil && s.link.forwarding > 0
}

// settlePromoted is settle once the copy has ended.
func (l *lane) settlePromoted(progress replica.CopyProgress) (next *Write, copied int) {
	if l.writableAt.IsZero() {
		l.writableAt = time.Now()
	}
	wasCopied := func(offset id.Offset) bool {
		return offset < progress.Log.LogEnd() && progress.Log.EpochAt(offset) < l.replica.Row().WritableEpoch
	}
	for _, w := range l.writes {
		if w.queued() {
			l.checkSequence(w)
		}
		switch {
		case task.Closed(w.Done):
		case w.stored() && !wasCopied(w.end-1):
			return w, sort.Search(w.Batch.Count(), func(i int) bool { return !wasCopied(w.Outcome.BaseOffset + id.Offset(i)) })
		case w.stored() && w.end <= progress.Committed:
			l.finish(w, w.Outcome)
		case w.stored() && time.Now().After(w.deadline):
			l.giveUp(w, errNotCopied)
		case w.stored():
		// The copy cannot have the records, or the log recognizes them by their sequence.
		case w.queued(), !wasCopied(w.floor), w.request.keepsProducer(w):
			w.request = nil
			return w, 0
		case time.Since(l.writableAt) > MaxHold:
			l.giveUp(w, errOvertaken)
		default:
			return nil, 0 // the source's response decides, and later writes must follow this one
		}
	}
	return nil, 0
}

// checkSequence precedes the sending or appending of a queued write. A retry of a stored batch becomes stored
// itself, and a write that would overtake an earlier one's retry fails.
func (l *lane) checkSequence(w *Write) {
	l.producers.noteArrival(w.Batch)
	if original, repeats := l.producers.find(w.Batch); repeats {
		w.Outcome, w.end = original, original.BaseOffset+id.Offset(w.Batch.Count())
		l.wake.Notify()
	} else if l.producers.overtakes(w.Batch) {
		l.finish(w, failure(errcode.FromSource(errcode.ErrNotEnoughReplicas.Code,
			fmt.Sprintf("%s: an earlier batch of the producer has failed, and must be sent first", l.replica))))
	}
}

// tend does the periodic work, and reports whether the lane is still needed.
func (l *lane) tend() bool {
	l.producers.expire()
	switch {
	case l.isAbandoned():
		return l.running
	case l.forwards():
		l.destination() // an outage counts from its beginning, not from the next write
		l.noteOrigins()
		return true
	}
	progress, _ := l.replica.Mirror.Progress()
	return l.running || !progress.Writable || len(l.producers) > 0
}

// noteOrigins accounts for the copied offsets that no request under way can have written.
func (l *lane) noteOrigins() {
	end := l.logEnd()
	decided := end
	for _, w := range l.writes {
		if w.request != nil {
			decided = min(decided, w.floor)
		}
	}
	l.origins.account(decided, end, time.Now())
}

func (l *lane) status() ForwardStatus {
	l.noteOrigins()
	age := func(t time.Time) time.Duration {
		if t.IsZero() {
			return -1
		}
		return time.Since(t)
	}
	st := ForwardStatus{Watched: age(l.origins.since), SinceDirect: age(l.origins.direct), SinceForwarded: age(l.origins.forwarded),
		Unsequenced: l.limits.lacksSequences() || l.producers.checksAny()}
	if l.problem != nil && time.Since(l.problemAt) < problemMemory {
		st.Problem = l.problem.Error()
	}
	return st
}
