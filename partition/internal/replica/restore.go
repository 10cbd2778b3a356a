package replica

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Restorer fills a replica's log from a backup. While the metadata has a restore target for its partition, a replica
// takes no role. It downloads the target's offsets [LocalStart, End) from object storage, through a restoreSink,
// which writes under Replica.appendMu. A download may be interrupted at any point, and the next one continues at
// the log end.
//
// Each download begins with a RestoreBase. Its Start is the target's LocalStart, and the rest describes what
// precedes that offset: the producer state, the leader epoch and the compaction bounds. The offset may lie
// inside a batch. The log then starts with the whole batch, and Run raises its start offset at the end.
//
// A gap is a range of offsets that some replica could not read from the backup. It is committed to the
// metadata, and all replicas then skip it (restoregap.go).
//
// Invariant: a replica counts as restored only if its log is synced up to the target's end, has no known
// corruption, and has no record in a gap.
type Restorer struct{ r *Replica }

// Target returns what an open replica must download before it takes a role, or nil.
func (rs *Restorer) Target() *state.RestoreTarget {
	r := rs.r
	target, ok := r.env.View().RestoreTarget(r.TopicID, r.ID.Partition)
	switch {
	case !ok:
		return nil
	case r.Meta.Deleted() || r.Status().Role == Closed:
		return nil // nothing may be written to its log any more
	}
	return target
}

// Done reports whether the log is healthy and synced up to its restore target.
func (rs *Restorer) Done() bool {
	l := rs.r.HealthyLog()
	target := rs.Target()
	if l == nil || target == nil {
		return false
	}
	return l.SyncedEnd() == target.End && rs.r.Meta.firstGapConflict(l) < 0
}

// Run lets download fill the log, then checks that it is complete and syncs it.
func (rs *Restorer) Run(download func(tier.RestoreSink) error) error {
	r := rs.r
	sink := restoreSink{r, r.store.currentLog()}
	err := download(sink)
	if err != nil {
		return err
	}
	return sink.write(func(l *log.Log, target *state.RestoreTarget) error {
		if l.LogEnd() < target.End && l.ReplacedBy() > 0 { // compaction removed the last records
			err := l.Restorer().PadTo(target.End, r.env.LogNow())
			if err != nil {
				return err
			}
		}
		if l.LogEnd() != target.End {
			return fmt.Errorf("the backup of %s ends at offset %d instead of %d; "+
				"run barnabas backup verify, and restore an earlier point", r, l.LogEnd(), target.End)
		}
		// Later writes change the active segment's file time, by which records without timestamps age. File
		// times follow this machine's clock, whereas the log's other times are cluster time.
		err := l.Restorer().RollBefore(r.env.Clock.Now().UnixMilli(), r.env.LogNow())
		if err != nil {
			return err
		}
		_, err = l.Sync()
		if err == nil && l.LogStart() < target.LocalStart {
			err = r.store.advanceStart(l, target.LocalStart)
		}
		if err == nil {
			r.mu.Lock()
			r.integrity.markComplete()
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
	st := r.Status()
	target := r.Restore.Target()
	restoreIsOver := target == nil || st.Role != Idle
	logWasReopened := st.Log != s.log
	switch {
	case st.Role == Failed:
		return fmt.Errorf("the log of %s is offline: %w", r, st.Problem)
	case restoreIsOver || logWasReopened:
		return fmt.Errorf("the download of %s was interrupted", r)
	}
	defer r.Touch()
	err := change(s.log, target)
	if s.log.Failed() != nil {
		r.Faults.fail("restore", s.log.Failed())
	}
	return err
}

// Begin prepares the log for a download, and returns the offset at which that continues.
func (s restoreSink) Begin(base tier.RestoreBase) (from id.Offset, err error) {
	err = s.write(func(l *log.Log, target *state.RestoreTarget) error {
		err := s.trim(target.End)
		if err == nil && l.LogEnd() < base.Start {
			err = s.r.reset(l, base.Start)
		}
		if err == nil {
			err = l.Producers().Seed(base.Start, base.Producers, s.r.env.LogNow())
		}
		if err == nil {
			err = l.SetEpochBefore(base.Start, base.EpochBefore)
		}
		if err != nil {
			return err
		}
		from = l.LogEnd()
		return l.FilledFrom(min(base.DeletesFrom, target.End), min(base.ReplacedBy, target.End))
	})
	return from, err
}

// trim removes what an earlier download has left that cannot stay. end is that of the target.
// truncateLog sets a committed suffix aside for the operator, and erases an expendable one (aside.go).
func (s restoreSink) trim(end id.Offset) error {
	r := s.r
	l := s.log
	corruptFrom := r.Status().CorruptFrom
	gap := r.Meta.firstGapConflict(l)
	gapComesFirst := gap >= 0 && (corruptFrom < 0 || gap < corruptFrom)
	var err error
	switch {
	case l.LogEnd() > end: // this log is no earlier download, so all of it is set aside
		err = r.truncateLog(l, 0, committed)
	case gapComesFirst: // object storage may no longer have these records
		err = r.truncateLog(l, gap, committed)
	case corruptFrom >= 0: // they are downloaded again
		err = r.truncateLog(l, corruptFrom, expendable)
	default:
		return nil
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.integrity.clearCorruption()
	r.store.truncatedTo(l.LogEnd())
	r.mu.Unlock()
	// The truncation has rebuilt the producer state from the remaining batches, and may have found some
	// corrupt.
	r.Faults.checkSkipped(l)
	if r.Status().CorruptFrom >= 0 {
		return s.trim(end) // this ends, because that corruption lies in the remaining log, which each call shortens
	}
	return nil
}

// Append writes the batches that the log lacks, up to the target's end.
func (s restoreSink) Append(batches []byte, modTime int64) error {
	return s.write(func(l *log.Log, target *state.RestoreTarget) error {
		wanted, err := batchesWithin(batches, l.LogEnd(), target.End)
		if err != nil || len(wanted) == 0 {
			return err
		}
		err = s.r.Dir.Admit(len(wanted))
		if err != nil {
			return err
		}
		base := record.Batch(wanted).BaseOffset()
		if startsInsideBatch := base < l.LogEnd() && l.Size() == 0; startsInsideBatch {
			// The empty log restarts at the batch, and keeps what Begin has recorded about compaction.
			deletesFrom := l.DeletesFrom()
			replacedBy := l.ReplacedBy()
			err = s.r.reset(l, base)
			if err == nil {
				err = l.FilledFrom(deletesFrom, replacedBy)
			}
			if err != nil {
				return err
			}
		}
		return l.Restorer().Append(wanted, modTime, s.r.env.LogNow())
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
