package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file opens and closes replicas. Opening answers two questions.
//
// Whose is the directory? Its name is <topic>-<partition>, which a deleted topic may have used too. The
// topic ID in its partition.metadata decides. A directory of another or an unknown topic is set aside:
// it is renamed and left to the operator.
//
// Has the log lost records? The log end checkpoint (dirs.Ends) is stored outside the log directory, and
// has the range that was durable. A loss is described by the offset below which the log should have
// records, or by lostAll if that is unknown. Such a replica leads only after a comparison (compare.go).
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

// claimDir ensures that the directory at st.path, if there is one, belongs to this topic ID.
// ownMayBeAside means that it has set aside a directory whose owner could not be determined, and which
// may have been this replica's.
func (st *storage) claimDir() (ownMayBeAside bool, err error) {
	owner, err := log.ReadMetadata(st.env.FS, st.path)
	noFile := errors.Is(err, vfs.ErrNotExist)
	// A passing error must not get the only copy set aside.
	mayIgnoreUnreadable := st.isOwnDespite(owner, true) || st.env.HasOtherCopy(st.meta.Row())
	unreadable := vfs.AsUnreadable(err) != nil
	ownerUnknown := noFile || errors.Is(err, log.ErrNoTopicID) || unreadable && mayIgnoreUnreadable
	neverUsed := false // determined only if the owner is unknown
	switch {
	case ownerUnknown:
		neverUsed, err = log.IsNew(st.env.FS, st.path)
	case err != nil: // an I/O error says nothing about the owner
		err = vfs.OnlyCopy(err)
	case owner == st.meta.topicID:
		return false, nil
	default:
		err = st.checkCaseCollision(owner)
	}
	if err != nil {
		return false, err
	}
	switch {
	case neverUsed && noFile:
		return false, nil // the replica is new, and opening the log creates the file
	case st.env.View().RestorableUntil(owner) > 0:
		// The owner may be undeleted, and the reconciler has yet to see its deletion.
		return false, st.env.FS.Rename(st.path, log.KeptPath(st.path, logdir.EncodeID(owner)))
	case neverUsed || st.isOwnDespite(owner, ownerUnknown):
		st.meta.logger().Warn("rewriting corrupt partition.metadata")
		return false, log.WriteMetadata(st.env.FS, st.path, st.meta.topicID)
	}
	if ownerUnknown {
		owner = st.meta.topicID // only to tell the directory from others that are set aside
	}
	to, err := log.SetAside(st.env.FS, st.path, logdir.EncodeID(owner))
	if err != nil {
		return false, err
	}
	st.meta.logger().Warn("renamed a partition directory whose topic ID does not match",
		slog.String("to", to), slog.Bool("topicIdUnreadable", ownerUnknown))
	st.host.SetAside(to)
	return ownerUnknown, nil
}

// checkCaseCollision returns an error if the directory's owner is a topic whose name differs only in
// case. That log is in use, and must not be set aside.
func (st *storage) checkCaseCollision(owner id.TopicID) error {
	other, exists := st.env.View().TopicByID(owner)
	if !exists {
		return nil
	}
	if other.Name != st.meta.tp.Topic && strings.EqualFold(other.Name, st.meta.tp.Topic) {
		return fmt.Errorf("%w: %s belongs to topic %s, because the file system is case-insensitive; "+
			"use a case-sensitive file system or another topic name", errcode.ErrStorage, st.path, other.Name)
	}
	return nil
}

// isOwnDespite reports whether the directory is this replica's although partition.metadata names
// another owner or none. The file counts as corrupt if this replica had records, and no topic of that
// ID had any here.
func (st *storage) isOwnDespite(owner id.TopicID, ownerUnknown bool) bool {
	hadRecords := st.dirs.Ends.Get(st.meta.key()).End > 0
	return hadRecords && (ownerUnknown || !st.dirs.Ends.HasTopic(owner))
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

// Inherit carries the lease history and used leader epochs over from the replica as it was before a
// directory move. A leader requests a new epoch.
func (r *Replica) Inherit(moved *Replica, row *state.Partition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lead.inherit(&moved.lead, row)
}

// Close closes a replica that is not this broker's any more. Its directory stays.
func (s *Set) Close(r *Replica, closing func(*log.Log) error) {
	s.mu.Lock()
	if s.replicas[r.ID] == r {
		delete(s.replicas, r.ID)
	}
	s.mu.Unlock()
	r.unfollow()
	r.Dir.LogClosed()
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	r.lead.leave(Closed, fmt.Errorf("%w: %s", r.Meta.goneError(), r)) // a replica that only moves is not unknown
	l := r.store.log
	r.mu.Unlock()
	r.flush.timer.stop()
	if l != nil {
		err := closing(l)
		if err != nil && !errors.Is(err, log.ErrClosed) {
			r.Logger().Error("log not closed cleanly", slog.Any("error", err))
		}
	}
}

// StopServing ends every replica's role and fails waiting requests.
func (s *Set) StopServing() {
	for _, r := range s.All() {
		r.appendMu.Lock()
		r.mu.Lock()
		r.lead.leave(Closed, fmt.Errorf("%w: %w", errcode.ErrNotLeader, errcode.ErrStopped))
		r.mu.Unlock()
		r.appendMu.Unlock()
	}
}

// CloseLogs closes all logs and records the clean shutdown. It reports whether all were synced.
func (s *Set) CloseLogs() (synced bool) {
	var unsynced atomic.Bool
	parallel.Each(s.syncers, len(s.syncers), func(dir *syncer) {
		// One round syncs all dirty logs of a directory, which is cheaper than a sync in each Close.
		dir.round(slices.DeleteFunc(s.All(), func(r *Replica) bool {
			openHere := r.Dir == dir.dir && r.store.log != nil
			return !openHere || r.store.log.SyncedEnd() == r.store.log.LogEnd()
		}))
		dir.running.Wait()
	})
	closing := map[*logdir.Dir]*log.Closing{}
	for _, d := range s.dirs.All {
		if d.Offline() != nil {
			unsynced.Store(true)
			continue
		}
		c := d.BeginShutdown()
		if c != nil {
			closing[d] = c
		}
	}
	parallel.Each(s.All(), s.env.Workers, func(r *Replica) {
		r.appendMu.Lock()
		defer r.appendMu.Unlock()
		if r.store.log == nil {
			unsynced.Store(true) // its contents are unknown
			return
		}
		closeLog := r.store.log.Close
		if c := closing[r.Dir]; c != nil && !r.integrity.corrupt() { // the next start must scan a corrupt log
			closeLog = func() error { return c.Close(r.store.log) }
		}
		err := errors.Join(closeLog(), r.store.log.Failed())
		if err != nil {
			r.Logger().Error("log not closed cleanly", slog.Any("error", err))
			unsynced.Store(true)
		}
	})
	for d, c := range closing {
		err := d.EndShutdown(c)
		if err != nil {
			s.env.Log.Warn("failed to record a clean shutdown; the logs will be scanned at the next start",
				slog.String("directory", d.Path), slog.Any("error", err))
		}
	}
	return !unsynced.Load()
}
