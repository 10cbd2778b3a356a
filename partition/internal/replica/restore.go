package replica

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/archive/tier"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// RestoreTarget returns what an open replica must download before it takes a role, or nil.
func (r *Replica) RestoreTarget() *state.RestoreTarget {
	if target, ok := r.env.View().RestoreTarget(r.TopicID, r.ID.Partition); ok && !r.Meta.Deleted() && r.Status().Role != Closed {
		return target
	}
	return nil
}

// Restored reports whether the log is healthy and synced up to its restore target.
func (r *Replica) Restored() bool {
	l, target := r.HealthyLog(), r.RestoreTarget()
	return l != nil && target != nil && l.SyncedEnd() == target.End && r.Meta.firstGapConflict(l) < 0
}

// Restore lets download fill the log, then checks that it is complete and syncs it.
func (r *Replica) Restore(download func(tier.RestoreSink) error) error {
	sink := restoreSink{r, r.store.currentLog()}
	if err := download(sink); err != nil {
		return err
	}
	return sink.write(func(l *log.Log, target *state.RestoreTarget) error {
		if l.LogEnd() < target.End && l.ReplacedBy() > 0 { // compaction removed the last records
			if err := l.PadTo(target.End, r.env.LogNow()); err != nil {
				return err
			}
		}
		if l.LogEnd() != target.End {
			return fmt.Errorf("the backup of %s ends at offset %d instead of %d; run barnabas backup verify, and restore an earlier point", r, l.LogEnd(), target.End)
		}
		if err := l.RollRestored(r.env.Clock.Now().UnixMilli(), r.env.LogNow()); err != nil {
			return err
		}
		_, err := l.Sync()
		if err == nil && l.LogStart() < target.LocalStart {
			err = r.store.advanceStart(l, target.LocalStart)
		}
		if err == nil {
			r.mu.Lock()
			r.repair.markComplete()
			r.mu.Unlock()
		}
		return err
	})
}

// restoreSink is the tier.RestoreSink of one download.
type restoreSink struct {
	r   *Replica
	log *log.Log // a reopened log may be shorter, and needs a new download
}

// write runs change under appendMu, unless the replica has failed or taken a role.
func (s restoreSink) write(change func(*log.Log, *state.RestoreTarget) error) error {
	r := s.r
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	st, target := r.Status(), r.RestoreTarget()
	switch {
	case st.Role == Failed:
		return fmt.Errorf("the log of %s is offline: %w", r, st.Problem)
	case st.Role != Idle || st.Log != s.log || target == nil:
		return fmt.Errorf("the download of %s was interrupted", r)
	}
	defer r.Touch()
	err := change(s.log, target)
	if s.log.Failed() != nil {
		r.fail("restore", s.log.Failed())
	}
	return err
}

func (s restoreSink) Begin(base tier.RestoreBase) (from id.Offset, err error) {
	err = s.write(func(l *log.Log, target *state.RestoreTarget) error {
		if err := s.trim(target.End); err != nil {
			return err
		}
		if l.LogEnd() < base.Start {
			if err := s.r.reset(l, base.Start); err != nil {
				return err
			}
		}
		if err := l.SeedProducers(base.Start, base.Producers, s.r.env.LogNow()); err != nil {
			return err
		}
		if err := l.SetEpochBefore(base.Start, base.EpochBefore); err != nil {
			return err
		}
		from = l.LogEnd()
		return l.FilledFrom(min(base.DeletesFrom, target.End), min(base.ReplacedBy, target.End))
	})
	return from, err
}

// trim removes corrupt records, which are downloaded again. A log that exceeds the target
// is no earlier download, and is set aside.
func (s restoreSink) trim(end id.Offset) error {
	r, l := s.r, s.log
	to, suffix := r.Status().CorruptFrom, expendable
	if gap := r.Meta.firstGapConflict(l); gap >= 0 && (to < 0 || gap < to) {
		to, suffix = gap, committed // the store may no longer have these records
	}
	if l.LogEnd() > end {
		to, suffix = 0, committed
	}
	if to < 0 {
		return nil
	}
	if err := r.store.lowerCheckpointAnd(to, func() error { return r.store.truncateAside(l, to, suffix, r.Status().Epoch) }); err != nil {
		return err
	}
	r.mu.Lock()
	r.repair.clearCorruption()
	r.store.truncatedTo(l.LogEnd())
	r.mu.Unlock()
	r.checkSkipped(l)
	if r.Status().CorruptFrom >= 0 {
		return s.trim(end) // this ends, because the corruption lies before the truncated range
	}
	return nil
}

func (s restoreSink) Append(batches []byte, modTime int64) error {
	return s.write(func(l *log.Log, target *state.RestoreTarget) error {
		wanted, err := batchesWithin(batches, l.LogEnd(), target.End)
		if err != nil || len(wanted) == 0 {
			return err
		}
		if err := s.r.Dir.Admit(len(wanted)); err != nil {
			return err
		}
		if base := record.Batch(wanted).BaseOffset(); base < l.LogEnd() && l.Size() == 0 { // the log starts inside this batch
			deletesFrom, replacedBy := l.DeletesFrom(), l.ReplacedBy()
			if err := s.r.reset(l, base); err != nil {
				return err
			}
			if err := l.FilledFrom(deletesFrom, replacedBy); err != nil {
				return err
			}
		}
		return l.AppendRestored(wanted, modTime, s.r.env.LogNow())
	})
}

// batchesWithin returns the batches whose last offset is in [from, to).
func batchesWithin(batches []byte, from, to id.Offset) ([]byte, error) {
	for rest := batches; len(rest) > 0; {
		b, after, err := record.Next(rest)
		switch {
		case err != nil:
			return nil, err
		case b.LastOffset() >= to:
			return batches[:len(batches)-len(rest)], nil
		case b.LastOffset() < from:
			batches = after
		}
		rest = after
	}
	return batches, nil
}

// A transaction that is open at the end of the restored records was undecided at the recovery
// point, and must be aborted. After a topic restore its producer may still be running with the same
// epoch, so the search for hanging transactions could mistake it for the producer's current one.

// RestoredBelow returns the end of the restored records that a leader's log still has, or 0.
func (m *Metadata) RestoredBelow(l *log.Log) id.Offset {
	writable := m.Row().WritableEpoch
	if epochs := l.Epochs(); len(epochs) == 0 || epochs[0].Epoch >= writable {
		return 0
	}
	if _, ok := m.env.View().TopicRestore(m.topicID); !ok {
		return 0
	}
	return l.EndOffsetForEpoch(writable - 1).End
}

// restoredAborts returns the markers that end the restored transactions.
func (m *Metadata) restoredAborts(l *log.Log) (markers []log.Marker) {
	below := m.RestoredBelow(l)
	if below <= 0 {
		return nil
	}
	for _, t := range l.OpenTransactions() {
		if t.First < below {
			markers = append(markers, log.Marker{ProducerID: t.ProducerID, ProducerEpoch: t.Epoch})
		}
	}
	return markers
}
