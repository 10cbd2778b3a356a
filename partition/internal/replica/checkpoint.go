package replica

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The log end checkpoint (dirs.Ends) stores each log's durable range, its span, outside the log
// directory. A log that is opened with less than its span has lost records.
//
// Invariants:
//   - A span never exceeds the synced log, unless it is marked Lost. It is then the range that the log
//     should have.
//   - A span is lowered before a truncation, and marked before a loss.
//   - The periodic checkpoint skips a log during such a change, because it could undo the first step.

// advanceStart raises the log start offset. It first tries to checkpoint the offset, so that
// restoring an older copy of the log does not bring deleted records back.
func (st *storage) advanceStart(l *log.Log, at id.Offset) error {
	if at > l.LogEnd() {
		return l.Retention().SetLogStart(at, st.env.LogNow()) // returns the out-of-range error
	}
	if at > l.SyncedEnd() {
		_, err := l.Sync()
		if err != nil {
			return err
		}
	}
	defer st.suspendCheckpoint()()
	if span := st.dirs.Ends.Get(st.meta.key()); span.Start < at {
		span.Start = at
		span.End = max(span.End, l.SyncedEnd()) // it must be a batch boundary
		_ = st.checkpointSpan(span)             // Manager.checkpointEnds retries and logs
	}
	first := l.FirstBase()
	err := l.Retention().SetLogStart(at, st.env.LogNow())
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
	lost := st.integrity.lostBelow > 0
	st.mu.Unlock()
	if span := st.dirs.Ends.Get(st.meta.key()); !lost && span.End > to {
		span.Start = min(span.Start, to)
		span.End = to
		err := st.checkpointSpan(span)
		if err != nil {
			return fmt.Errorf("%w: record the log end offset of %s: %w", errcode.ErrStorage, st.meta, err)
		}
	}
	return truncate()
}

// checkpointLoss marks the log as having lost records. This must precede new appends, which
// recovery would otherwise assume durable up to the checkpointed end.
func (st *storage) checkpointLoss(start, end id.Offset) error {
	span := st.dirs.Ends.Get(st.meta.key())
	switch {
	case span.End == 0:
		return nil // recovery assumes nothing about this log
	case span.Lost:
		return nil // it is marked already
	}
	span = logdir.Span{Start: start, End: max(span.End, end), Lost: true}
	err := st.checkpointSpan(span)
	if err != nil {
		return fmt.Errorf("%w: record the data loss of %s: %w", errcode.ErrStorage, st.meta, err)
	}
	return nil
}

// CheckpointEnds stores the logs' durable ranges, or for a log that lost records the expected range.
func (s *Set) CheckpointEnds(replicas []*Replica) error {
	return s.dirs.Ends.Put(func(yield func(state.TopicIDPartition, logdir.Span) bool) {
		for _, r := range replicas {
			r.mu.Lock()
			l := r.store.log
			end := r.integrity.lostBelow
			suspended := r.store.checkpointSuspended
			r.mu.Unlock()
			switch {
			case l == nil:
				continue // the span must outlast a failure, to show what the reopened log lacks
			case suspended:
				continue
			case s.Find(r.ID) != r:
				continue // a deleted replica must not get its slot back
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
