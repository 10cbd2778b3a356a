package replica

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// advanceStart raises the log start offset. It first tries to checkpoint the offset, so that
// restoring an older copy of the log does not bring deleted records back.
func (st *storage) advanceStart(l *log.Log, at id.Offset) error {
	if at > l.LogEnd() {
		return l.SetLogStart(at, st.env.LogNow()) // returns the out-of-range error
	}
	if at > l.SyncedEnd() {
		if _, err := l.Sync(); err != nil {
			return err
		}
	}
	defer st.suspendCheckpoint()()
	if span := st.dirs.Ends.Get(st.meta.key()); span.Start < at {
		span.Start, span.End = at, max(span.End, l.SyncedEnd()) // End must be a batch boundary
		_ = st.checkpointSpan(span)                             // Manager.checkpointEnds retries and logs
	}
	first := l.FirstBase()
	err := l.SetLogStart(at, st.env.LogNow())
	if l.FirstBase() > first {
		st.removeDeleted(l, l.FirstBase())
	}
	return err
}

// checkpointSpan stores this log's range in the log end checkpoint.
func (st *storage) checkpointSpan(s logdir.Span) error {
	return st.dirs.Ends.Put(func(yield func(state.TopicIDPartition, logdir.Span) bool) { yield(st.meta.key(), s) })
}

// suspendCheckpoint excludes the log from periodic checkpoints until done is called.
func (st *storage) suspendCheckpoint() (done func()) {
	set := func(on bool) {
		st.mu.Lock()
		st.checkpointSuspended = on
		st.watch.touch()
		st.mu.Unlock()
	}
	set(true)
	return func() { set(false) }
}

// lowerCheckpointAnd lowers the checkpointed log end and then runs the truncation, which would otherwise look like
// data loss. A log already marked as having lost records keeps its checkpoint.
func (st *storage) lowerCheckpointAnd(to id.Offset, truncate func() error) error {
	defer st.suspendCheckpoint()()
	st.mu.Lock()
	lost := st.repair.lostBelow > 0
	st.mu.Unlock()
	if span := st.dirs.Ends.Get(st.meta.key()); !lost && span.End > to {
		span.Start, span.End = min(span.Start, to), to
		if err := st.checkpointSpan(span); err != nil {
			return fmt.Errorf("%w: checkpoint the log end offset of %s: %w", errcode.ErrStorage, st.meta, err)
		}
	}
	return truncate()
}

// checkpointLoss marks the log as having lost records. This must precede new appends, which
// recovery would otherwise assume durable up to the checkpointed end.
func (st *storage) checkpointLoss(start, end id.Offset) error {
	span := st.dirs.Ends.Get(st.meta.key())
	if span.End == 0 || span.Lost {
		return nil
	}
	span = logdir.Span{Start: start, End: max(span.End, end), Lost: true}
	if err := st.checkpointSpan(span); err != nil {
		return fmt.Errorf("%w: checkpoint the data loss of %s: %w", errcode.ErrStorage, st.meta, err)
	}
	return nil
}

// Checkpoint stores the logs' durable ranges, or for a log that lost records the expected range.
func (s *Set) Checkpoint(replicas []*Replica) error {
	return s.dirs.Ends.Put(func(yield func(state.TopicIDPartition, logdir.Span) bool) {
		for _, r := range replicas {
			r.mu.Lock()
			l, end, suspended := r.store.log, r.repair.lostBelow, r.store.checkpointSuspended
			r.mu.Unlock()
			if l == nil || suspended || s.Find(r.ID) != r { // a deleted replica must not get its slot back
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
