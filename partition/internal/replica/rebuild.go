package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// When a divergent log cannot simply be truncated (replication.Discard and SetAside), the follower
// replicates into a new directory. The old one is removed by a single, crash-safe rename.
//
// The fetcher only stores the request. The reconciler checks that it still applies, closes the replica, removes
// the directory, and opens a new replica.

// rebuild is a follower's request for a new directory.
type rebuild struct {
	epoch    id.LeaderEpoch // of the leader from whose log it diverges
	keep     bool           // the old directory is set aside, not deleted
	why      string
	from, to id.Offset // the range that the leader does not have, if known
}

var errRebuild = errors.New("the replica is waiting to be rebuilt")

// mayBeOnlyCopy reports whether this replica is being added by a reassignment but already has
// records that predate a metadata recovery. The leader may lack them.
func (m *Metadata) mayBeOnlyCopy(l *log.Log) bool {
	self, _ := m.env.Self()
	row := m.Row()
	beingAdded := slices.Contains(row.Adding, self) && !row.HasCommitted(self)
	if !beingAdded {
		return false
	}
	hasRecords := l.LogStart() < l.LogEnd()
	return hasRecords && state.Leapt(l.LatestEpoch(), row.LeaderEpoch)
}

// requestRebuild hands the rebuild to the reconciler, which alone opens and closes logs. appendMu
// is held.
func (rp *Repairer) requestRebuild(w *rebuild) error {
	r := rp.r
	r.mu.Lock()
	w.epoch = r.lead.epoch
	rp.rebuild = w
	r.mu.Unlock()
	r.host.Reconcile(r.ID)
	return errRebuild
}

// RebuildIfRequested closes a follower that requested a rebuild and removes its directory. It
// reports whether the caller must reopen the replica.
func (s *Set) RebuildIfRequested(r *Replica, row *state.Partition, cancelMove func(id.TopicPartition)) bool {
	r.mu.Lock()
	w := r.Repair.takeRebuild()
	r.mu.Unlock()
	self, _ := s.env.Self()
	switch {
	case w == nil:
		return false
	case w.epoch != row.LeaderEpoch:
		return false // the log may match the new leader's
	case row.HasCommitted(self):
		return false // it has become electable, so the partition relies on its log
	}
	cancelMove(r.ID)
	s.Close(r, (*log.Log).Close)
	err := r.store.removeDir(w)
	if err != nil {
		r.Logger().Error("failed to remove a divergent log; will retry", slog.Any("error", err))
		return true
	}
	r.reportTruncation(w.from, w.to)
	r.Dir.AddReplicas(-1)
	err = s.dirs.Ends.Remove(func(k state.TopicIDPartition) bool { return k == r.Key() })
	if err != nil { // the new log will be treated as having lost records
		r.Logger().Warn("failed to remove a discarded log from the log end file", slog.Any("error", err))
	}
	return true
}

func (st *storage) removeDir(w *rebuild) error {
	unique := fmt.Sprint(logdir.EncodeID(st.meta.topicID), "-", st.env.LogNow())
	if !w.keep {
		err := log.Discard(st.env.FS, st.path, unique)
		if err != nil {
			return err
		}
		st.meta.logger().Warn("discarded the log; rebuilding the replica from the leader", slog.String("reason", w.why))
		st.env.Go(func(context.Context) { st.dir.FinishDeletes(w.why) })
		return nil
	}
	to, err := log.SetAside(st.env.FS, st.path, unique)
	if err != nil {
		return err
	}
	st.meta.logger().Warn("renamed a log that diverges from the leader's; inspect it with barnabas log dump",
		slog.String("to", to), slog.String("reason", w.why))
	st.host.SetAside(to)
	return nil
}

func (rp *Repairer) takeRebuild() (w *rebuild) {
	w = rp.rebuild
	rp.rebuild = nil
	return w
}
