package replica

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// beginAt lets a log begin later. The file of log ends says so first, if it can: what was deleted does not come back with an older copy of the log.
func (r *Replica) beginAt(l *log.Log, at id.Offset) error {
	if at > l.LogEnd() {
		return l.SetLogStart(at, r.env.LogNow()) // which refuses it
	}
	if at > l.SyncedEnd() {
		if _, err := l.Sync(); err != nil {
			return err
		}
	}
	defer r.changing()()
	if had := r.dirs.Ends.Get(r.Key()); had.Start < at {
		had.Start, had.End = at, max(had.End, l.SyncedEnd()) // where a batch ends, which at need not be
		_ = r.noteSpan(had)                                  // keepEnds tries again, and says it
	}
	return l.SetLogStart(at, r.env.LogNow())
}

// noteSpan says in the file of log ends how far this log reaches.
func (r *Replica) noteSpan(s logdir.Span) error {
	return r.dirs.Ends.Put(func(yield func(state.TopicIDPartition, logdir.Span) bool) { yield(r.Key(), s) })
}

// changing keeps the housekeeper from noting where a log begins and ends, until the function that it returns is called.
func (r *Replica) changing() (done func()) {
	set := func(on bool) {
		r.mu.Lock()
		r.s.cutting = on
		r.touchLocked()
		r.mu.Unlock()
	}
	set(true)
	return func() { set(false) }
}

// cut shortens a log by its leader's word. The file of log ends says so first: else the log would be taken for one that has lost
// records. One that did stays known as such until it is whole.
func (r *Replica) cut(to id.Offset, cut func() error) error {
	defer r.changing()()
	r.mu.Lock()
	lost := r.s.lostBelow > 0
	r.mu.Unlock()
	if had := r.dirs.Ends.Get(r.Key()); !lost && had.End > to {
		had.Start, had.End = min(had.Start, to), to
		if err := r.noteSpan(had); err != nil {
			return fmt.Errorf("%w: checkpoint the log end offset of %s: %w", errcode.ErrStorage, r, err)
		}
	}
	return cut()
}

// noteLoss says in the file of log ends that the log has lost records, before any are added: else a start after a power loss would take them for
// durable up to the end that is noted.
func (r *Replica) noteLoss(start, end id.Offset) error {
	had := r.dirs.Ends.Get(r.Key())
	if had.End == 0 || had.Lost {
		return nil
	}
	had = logdir.Span{Start: start, End: max(had.End, end), Lost: true}
	if err := r.noteSpan(had); err != nil {
		return fmt.Errorf("%w: checkpoint the data loss of %s: %w", errcode.ErrStorage, r, err)
	}
	return nil
}

// Checkpoint writes down how far logs reach on disk; of one that lost records, how far it should.
func (s *Set) Checkpoint(of []*Replica) error {
	return s.dirs.Ends.Put(func(yield func(state.TopicIDPartition, logdir.Span) bool) {
		for _, r := range of {
			r.mu.Lock()
			l, end, cutting := r.s.log, r.s.lostBelow, r.s.cutting
			r.mu.Unlock()
			if l == nil || cutting || s.Find(r.ID) != r { // a deleted replica must not get its slot back
				continue
			}
			lost := end > 0
			if !lost {
				end = l.SyncedEnd()
			}
			if !yield(r.Key(), logdir.Span{Start: l.LogStart(), End: end, Lost: lost}) {
				return
			}
		}
	})
}
