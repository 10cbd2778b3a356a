package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/parallel"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Open opens or creates a replica. rolledBack says that its directory was restored from an older copy.
func (s *Set) Open(tp id.TopicPartition, topic id.TopicID, row *state.Partition, conf *TopicConfig, dir *logdir.Dir, rolledBack bool) *Replica {
	r := newReplica(s.shared, tp, topic, row, conf, dir)
	r.appendMu.Lock()
	r.open(conf, rolledBack)
	r.appendMu.Unlock()
	s.mu.Lock()
	s.replicas[tp] = r
	s.mu.Unlock()
	// Pick up metadata that was applied before the replica was added to the map.
	s.Fence(s.env.View(), tp, topic)
	return r
}

// open opens the log; appendMu is held. On an error the replica has failed and is tried again.
func (r *Replica) open(conf *TopicConfig, rolledBack bool) {
	var found log.Recovery
	checkpointed := r.dirs.Ends.Get(r.Key())
	c := r.Dir.LogConfig(conf.Log)
	c.EpochsBelow, c.StartsAt = r.Row().LeaderEpoch+1, checkpointed.Start
	if !checkpointed.Lost {
		c.DurableTo = checkpointed.End
	}
	var unsure, missing bool
	l, err := r.Dir.OpenClean(r.Path, c)
	if err == nil && l == nil {
		err = r.Dir.Undelete(r.ID, r.TopicID, r.host.SetAside)
	}
	if err == nil && l == nil {
		if unsure, err = r.store.claimDir(); err == nil {
			missing = r.store.missing()
			l, found, err = r.Dir.Recover(r.Path, c)
		}
	}
	var lost id.Offset
	if err == nil {
		lost = found.LostBelow
		if checkpointed.End > l.LogEnd() {
			lost = max(lost, checkpointed.End)
		}
		if unsure || missing || rolledBack {
			lost = lostAll
		}
		if lost > 0 {
			if err = r.store.checkpointLoss(l.LogStart(), lost); err != nil {
				_ = l.Close()
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		if !errors.Is(err, logdir.ErrOffline) && (r.lead.role != Failed || r.faults.failure == nil || r.faults.failure.Error() != err.Error()) {
			r.Logger().Error("failed to open log", slog.Any("error", err), slog.Duration("retry", r.env.RetryFailed))
		}
		r.failLocked(err)
		return
	}
	r.store.opened(l)
	r.lead.logOpened()
	r.faults.reopened()
	r.repair.opened(lost)
	for _, d := range found.Damaged {
		r.repair.found(d.Offset)
	}
	if missing {
		r.Logger().Warn("the log of an assigned replica is missing after metadata recovery; fetching it from the other replicas")
	} else if lost > 0 {
		r.Logger().Error("acknowledged records are missing from this replica's disk; fetching them from the other replicas", slog.Int64("end", int64(l.LogEnd())),
			slog.String("below", lostText(r.repair.lostBelow)))
	}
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

// claimDir ensures that the directory at r.Path belongs to this topic ID, setting aside that of an
// earlier topic of the same name. It treats partition.metadata as corrupt and rewrites it if this
// replica had records and the file names no topic known here, or if the file is unreadable and the
// log unused. unsure means that the owner could not be determined, so the directory set aside may
// have been this replica's.
func (st *storage) claimDir() (unsure bool, err error) {
	got, err := log.ReadMetadata(st.env.FS, st.path)
	if err == nil && got == st.meta.topicID {
		return false, nil
	}
	if other, ok := st.env.View().TopicByID(got); err == nil && ok && other.Name != st.meta.tp.Topic && strings.EqualFold(other.Name, st.meta.tp.Topic) {
		return false, fmt.Errorf("%w: %s belongs to topic %s, because the file system is case-insensitive; use a case-sensitive file system or another topic name", errcode.ErrStorage, st.path, other.Name)
	}
	gone := errors.Is(err, vfs.ErrNotExist)
	unsure = gone || errors.Is(err, log.ErrNoTopicID)
	if err != nil && !unsure {
		return false, err
	}
	unused := false
	if unsure {
		if unused, err = log.IsNew(st.env.FS, st.path); err != nil || unused && gone {
			return false, err
		}
	}
	if st.env.View().RestorableUntil(got) > 0 {
		return false, st.env.FS.Rename(st.path, log.KeptPath(st.path, logdir.EncodeID(got))) // the reconciler has yet to see the deletion
	}
	if unused || st.dirs.Ends.Get(st.meta.key()).End > 0 && (unsure || !st.dirs.Ends.HasTopic(got)) {
		st.meta.logger().Warn("rewriting corrupt partition.metadata")
		return false, log.WriteMetadata(st.env.FS, st.path, st.meta.topicID)
	}
	if unsure {
		got = st.meta.topicID // only to tell the directory from others that are set aside
	}
	to, err := log.SetAside(st.env.FS, st.path, logdir.EncodeID(got))
	if err != nil {
		return false, err
	}
	st.meta.logger().Warn("renamed a partition directory whose topic ID does not match", slog.String("to", to), slog.Bool("topicIdUnreadable", unsure))
	st.host.SetAside(to)
	return unsure, nil
}

// reopenIfDue opens a failed replica again.
func (r *Replica) reopenIfDue(conf *TopicConfig, rolledBack bool) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	due := r.lead.role == Failed && r.env.Clock.Boot() >= r.faults.retryAt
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
	r.flush.stop()
	if l != nil {
		if err := closing(l); err != nil && !errors.Is(err, log.ErrClosed) {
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
		dir.round(slices.DeleteFunc(s.All(), func(r *Replica) bool {
			return r.Dir != dir.dir || r.store.log == nil || r.store.log.SyncedEnd() == r.store.log.LogEnd()
		}))
		dir.running.Wait()
	})
	closing := map[*logdir.Dir]*log.Closing{}
	for _, d := range s.dirs.All {
		if d.Offline() != nil {
			unsynced.Store(true)
		} else if c := d.BeginShutdown(); c != nil {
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
		if c := closing[r.Dir]; c != nil && !r.repair.corrupt() {
			closeLog = func() error { return c.Close(r.store.log) }
		}
		if err := errors.Join(closeLog(), r.store.log.Failed()); err != nil {
			r.Logger().Error("log not closed cleanly", slog.Any("error", err))
			unsynced.Store(true)
		}
	})
	for d, c := range closing {
		err := d.EndShutdown(c)
		if err != nil {
			s.env.Log.Warn("failed to record a clean shutdown; the logs will be scanned at the next start", slog.String("directory", d.Path), slog.Any("error", err))
		}
	}
	return !unsynced.Load()
}
