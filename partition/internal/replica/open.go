package replica

import (
	"errors"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file opens replicas. A log that cannot be opened from its saved state is recovered. If its topic was deleted
// and has been undeleted, the log that was kept for that first gets its name back. claimDir (dirowner.go) then makes
// sure that the directory is not another topic's.
//
// Opening also finds out whether the log has lost records. The log end checkpoint (dirs.Ends) is stored outside the
// log's directory, and has the range that was durable. A loss is described by the offset below which the log should
// have records, or by lostAll if that is unknown. Such a replica leads only after it has compared its log with the
// other replicas' (compare.go).
//
// The row is the partition's entry in the cluster metadata: its leader, replicas and ISR.
//
// Invariants:
//   - Opening deletes no directory that has records.
//   - A loss is checkpointed before the log is used.

// Open opens or creates a replica. rolledBack says that its directory was restored from an older copy.
func (s *Set) Open(
	tp id.TopicPartition, topic id.TopicID, row *state.Partition, conf *TopicConfig, dir *logdir.Dir, rolledBack bool,
) *Replica {
	r := newReplica(s.shared, tp, topic, row, conf, dir)
	r.appendMu.Lock()
	r.open(conf, rolledBack)
	r.appendMu.Unlock()
	s.mu.Lock()
	s.replicas[tp] = r
	s.mu.Unlock()
	// Pick up metadata that was applied before the replica was added to the map.
	s.UpdateRow(s.env.View(), tp, topic)
	return r
}

// open opens the log; appendMu is held. On an error the replica has failed and is tried again.
func (r *Replica) open(conf *TopicConfig, rolledBack bool) {
	found, err := r.openLog(conf, rolledBack)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		// An offline directory is logged once for all its replicas.
		if !errors.Is(err, logdir.ErrOffline) && !r.Faults.hasFailedWith(err) {
			r.Logger().Error("failed to open log", slog.Any("error", err), slog.Duration("retry", r.env.RetryFailed))
		}
		r.Faults.failLocked(err)
		return
	}
	r.store.opened(found.log)
	r.lead.logOpened()
	r.Faults.reopened()
	r.integrity.opened(found.lostBelow)
	for _, c := range found.corruption {
		r.integrity.found(c.Offset)
	}
	if found.missing {
		r.Logger().Warn("the log of an assigned replica is missing after metadata recovery; " +
			"fetching it from the other replicas")
	} else if found.lostBelow > 0 {
		r.Logger().Error("acknowledged records are missing from this replica's disk; "+
			"fetching them from the other replicas",
			slog.Int64("end", int64(found.log.LogEnd())), slog.String("below", lostText(r.integrity.lostBelow)))
	}
}

// openedLog is a log with what its opening has found.
type openedLog struct {
	log        *log.Log
	lostBelow  id.Offset // 0: no loss is known
	corruption []*log.CorruptError
	missing    bool // see storage.missing
}

// openLog opens or creates the log, and checkpoints any loss. appendMu is held.
func (r *Replica) openLog(conf *TopicConfig, rolledBack bool) (openedLog, error) {
	checkpointed := r.dirs.Ends.Get(r.Key())
	c := r.Dir.LogConfig(conf.Log)
	c.EpochsBelow = r.Row().LeaderEpoch + 1
	c.StartsAt = checkpointed.Start
	c.Replicated = r.env.HasOtherCopy(r.Row())
	if !checkpointed.Lost { // after a loss, the offsets below its end may hold new, unsynced records
		c.DurableTo = checkpointed.End
	}
	l, err := r.Dir.OpenClean(r.Path, c)
	found := openedLog{log: l}
	if err == nil && l == nil {
		found, err = r.recoverLog(c)
	}
	if err != nil {
		return openedLog{}, err
	}
	// The log is shorter than it durably was.
	if checkpointed.End > found.log.LogEnd() {
		found.lostBelow = max(found.lostBelow, checkpointed.End)
	}
	if rolledBack { // the checkpoint is as old as the log
		found.lostBelow = lostAll
	}
	if found.lostBelow > 0 {
		err = r.store.checkpointLoss(found.log.LogStart(), found.lostBelow)
		if err != nil {
			_ = found.log.Close()
			return openedLog{}, err
		}
	}
	return found, nil
}

// recoverLog opens a log that needs a scan, or creates one. appendMu is held.
func (r *Replica) recoverLog(c log.Config) (openedLog, error) {
	err := r.Dir.Undelete(r.ID, r.TopicID, r.host.SetAside)
	if err != nil {
		return openedLog{}, err
	}
	ownMayBeAside, err := r.store.claimDir()
	if err != nil {
		return openedLog{}, err
	}
	missing := r.store.missing() // before Recover creates the directory
	l, scan, err := r.Dir.Recover(r.Path, c)
	if err != nil {
		return openedLog{}, err
	}
	found := openedLog{log: l, lostBelow: scan.LostBelow, corruption: scan.Damaged, missing: missing}
	if ownMayBeAside || missing {
		found.lostBelow = lostAll
	}
	return found, nil
}

// missing reports whether recovered metadata assigns this replica here although it has no
// directory. The partition may have been reassigned since.
func (st *storage) missing() bool {
	if !st.meta.Row().MetadataLost {
		return false
	}
	_, err := st.env.FS.Stat(st.path)
	return errors.Is(err, vfs.ErrNotExist)
}

// reopenIfDue opens a failed replica again.
func (r *Replica) reopenIfDue(conf *TopicConfig, rolledBack bool) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	due := r.lead.role == Failed && r.env.Clock.Boot() >= r.Faults.retryAt
	l := r.store.log
	if due {
		r.store.closed()
		r.lead.logClosed()
	}
	r.mu.Unlock()
	if !due {
		return
	}
	r.Dir.LogClosed()
	if l != nil {
		_ = l.Close() // the failure was logged, and reopening recovers the log
	}
	r.open(conf, rolledBack)
	if r.store.log != nil {
		r.Logger().Info("log reopened after a disk error", slog.Int64("end", int64(r.store.log.LogEnd())))
	}
}

// Inherit continues from the replica as it was before a directory move. It keeps when that last fetched from each
// leader, which may have extended that leader's lease, and which leader epochs it has finished leading. A leader
// requests a new epoch.
func (r *Replica) Inherit(moved *Replica, row *state.Partition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lead.inherit(&moved.lead, row)
}
