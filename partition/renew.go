package partition

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A follower's log that diverges from the leader's is usually truncated. In two cases it must not be.
// The follower gets a new directory instead, and is filled anew. One rename takes the old one away, so a crash leaves all of it or nothing.

// renewal is a follower's wish for a new directory.
type renewal struct {
	epoch    id.LeaderEpoch // of the leader from whose log it diverges
	keep     bool           // the old directory is set aside, not deleted
	why      string
	from, to id.Offset // the range that the leader does not have, if known
}

var errRenewal = errors.New("the replica is waiting to be rebuilt")

// renewalInsteadOfCut says why a log is not to be cut at an offset; nil: it is. A replica that may be elected keeps its directory.
func (r *replica) renewalInsteadOfCut(l *log.Log, to, leaderStart id.Offset) *renewal {
	self, _ := r.m.deps.Self()
	switch {
	case r.row.Load().HasCommitted(self):
	case to < l.LogEnd() && r.mayBeOnlyCopy(l):
		return &renewal{keep: true, why: whyOnlyCopy}
	case leaderStart < to && to < l.ReplacedBy():
		return &renewal{why: "compaction removed records that were superseded by records the leader does not have"}
	}
	return nil
}

const whyOnlyCopy = "the log predates a metadata recovery and may hold the only copy of acknowledged records"

// mayBeOnlyCopy reports whether a reassignment has found a log here whose records are from before metadata was lost.
func (r *replica) mayBeOnlyCopy(l *log.Log) bool {
	self, _ := r.m.deps.Self()
	row := r.row.Load()
	return slices.Contains(row.Adding, self) && !row.HasCommitted(self) && l.LogStart() < l.LogEnd() && state.Leapt(l.LatestEpoch(), row.LeaderEpoch)
}

// askForRenewal leaves it to the reconciler, which alone opens and closes logs. appendMu is held.
func (r *replica) askForRenewal(w *renewal) error {
	r.mu.Lock()
	w.epoch, r.s.renewal = r.s.epoch, w
	r.mu.Unlock()
	r.m.work.partition(r.tp)
	r.m.work.wake()
	return errRenewal
}

// renew takes a follower's directory away if it has asked for that, and reports whether the replica is to be opened again.
func (m *Manager) renew(r *replica, row *state.Partition) bool {
	r.mu.Lock()
	w := r.s.renewal
	r.s.renewal = nil
	r.mu.Unlock()
	if self, _ := m.deps.Self(); w == nil || w.epoch != row.LeaderEpoch || row.HasCommitted(self) {
		return false
	}
	m.moves.drop(r.tp)
	m.release(r, (*log.Log).Close)
	if err := m.takeAway(r, w); err != nil {
		r.logger.Error("failed to remove a divergent log; will retry", slog.Any("error", err))
		return true
	}
	r.reportTruncation(w.from, w.to)
	r.disk.replicas.Add(-1)
	if err := m.ends.forget(func(k partitionKey) bool { return k == r.key() }); err != nil { // the new log counts as one that has lost records then
		r.logger.Warn("failed to remove a discarded log from the log end checkpoint", slog.Any("error", err))
	}
	return true
}

func (m *Manager) takeAway(r *replica, w *renewal) error {
	unique := fmt.Sprint(encodeID(r.topicID), "-", m.logNow())
	if !w.keep {
		if err := log.Discard(m.deps.FS, r.dir, unique); err != nil {
			return err
		}
		r.logger.Warn("discarded the log; rebuilding the replica from the leader", slog.String("reason", w.why))
		m.spawn(func(context.Context) { r.disk.finishDeletes(w.why) })
		return nil
	}
	to, err := log.SetAside(m.deps.FS, r.dir, unique)
	if err != nil {
		return err
	}
	r.logger.Warn("renamed a log that diverges from the leader's; inspect it with barnabas log dump", slog.String("to", to), slog.String("reason", w.why))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unknown = append(m.unknown, UnknownDirectory{to, whyAside})
	return nil
}
