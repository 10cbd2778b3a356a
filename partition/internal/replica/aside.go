package replica

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/feature"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A cleanly elected leader has every committed record, so its followers may erase what it lacks.
// After an unclean election or a metadata recovery, they set such records aside instead.

// suffixKind is what is known about records that a follower has to give up.
type suffixKind uint8

const (
	expendable suffixKind = iota // never committed, or available elsewhere
	unverified                   // below feature.ElectionRecords, an unclean election leaves no trace
	committed                    // possibly the only copy of committed records
)

const (
	unverifiedLabel = "unverified-epoch-"
	corruptLabel    = "corrupt-"
)

// NeedsAttention reports whether a directory that was set aside is a health problem. It is not if it
// is only a precaution, which any failover can leave below feature.ElectionRecords, or if it holds corrupt
// bytes that an operator has given up.
func NeedsAttention(name string) bool {
	label := name[strings.LastIndexByte(name, '.')+1:] // a topic's name can resemble one
	return !strings.Contains(name, "."+unverifiedLabel) && !strings.HasPrefix(label, corruptLabel)
}

// MayHaveLost reports whether the leader of a partition may lack records that were committed in a
// leader epoch.
func MayHaveLost(v *state.View, topic string, row *state.Partition, epoch id.LeaderEpoch) bool {
	if epoch < row.UncleanEpoch || epoch > row.LeaderEpoch || (row.Unclean || row.Unsure) && epoch < row.LeaderEpoch {
		return true
	}
	if len(v.Recoveries()) == 0 && v.Level() >= state.RecoveriesLevel {
		return false
	}
	return state.Leapt(epoch, row.LeaderEpoch) || addedAfterRecovery(v, topic, row)
}

// addedAfterRecovery reports whether a partition was added to a recovered topic below
// feature.ElectionRecords. It then reuses the epochs of any partition that the metadata has forgotten.
func addedAfterRecovery(v *state.View, topic string, row *state.Partition) bool {
	first, ok := v.Partition(topic, 0)
	return ok && state.Leapt(0, first.LeaderEpoch) && !state.Leapt(0, row.LeaderEpoch)
}

// MayHoldLostRecords reports whether the log may have committed records that the leader lacks.
func (r *Replica) MayHoldLostRecords() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	row, epoch := r.Row(), r.repair.matchedIn
	if l := r.store.log; l != nil {
		if l.LogStart() == l.LogEnd() {
			return false
		}
		epoch = max(epoch, l.EpochAt(l.LogEnd()-1))
	}
	return r.Meta.Mirror() == "" && MayHaveLost(r.env.View(), r.ID.Topic, row, epoch)
}

// classifySuffix classifies the log suffix that the leader does not have.
func (m *Metadata) classifySuffix(l *log.Log, from, hw id.Offset) suffixKind {
	self, _ := m.env.Self()
	v, row := m.env.View(), m.Row()
	from = max(from, l.LogStart())
	wasMirrored := v.Level() >= feature.ElectionRecords && max(l.EpochAt(l.LogEnd()-1), row.UncleanEpoch) < row.WritableEpoch
	switch {
	case m.Mirror() != "" || wasMirrored:
		return expendable // mirrored: the source has them, or the leader has set them aside
	case from < hw || MayHaveLost(v, m.tp.Topic, row, max(l.EpochAt(from), 0)):
		return committed
	case v.Level() < feature.ElectionRecords && !row.HasCommitted(self):
		return unverified
	}
	return expendable
}

// truncateAside truncates the log, and keeps the suffix unless it is expendable. epoch is that of the
// replica's role. appendMu is held.
func (st *storage) truncateAside(l *log.Log, to id.Offset, suffix suffixKind, epoch id.LeaderEpoch) error {
	if suffix == expendable {
		_, err := l.TruncateTo(to)
		return err
	}
	label := "epoch-"
	if suffix == unverified {
		label = unverifiedLabel
	}
	aside, err := l.TruncateAside(to, fmt.Sprint(label, epoch), st.dir.Fits)
	if aside.Dir != "" {
		st.meta.logger().Warn("set aside records that may have been committed; inspect them with barnabas log dump",
			slog.Int64("firstOffset", int64(aside.From)), slog.Int64("lastOffset", int64(aside.To-1)), slog.String("directory", aside.Dir))
		st.host.SetAside(aside.Dir)
	}
	return err
}
