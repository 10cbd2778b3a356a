package replica

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file decides what happens to the suffix of a log that a replica has to remove.
//
// A cleanly elected leader has every committed record, so its followers may erase what it lacks. After
// an unclean election or a metadata recovery it may not have them. Its followers then set such records
// aside: they move them to a sibling directory, which is left to the operator.
//
// In a metadata recovery an operator restores lost Raft state, which may be older than the logs. It makes leader
// epochs jump, which state.Leapt detects. The partition's row also remembers the latest unclean election.

// suffixKind is what is known about records that a follower has to give up.
type suffixKind uint8

const (
	expendable suffixKind = iota // never committed, or available elsewhere
	committed                    // possibly the only copy of committed records
)

const (
	unverifiedLabel = "unverified-epoch-"
	corruptLabel    = "corrupt-"
)

// NeedsAttention reports whether a directory that was set aside is a health problem. It is not if it
// is only a precaution, which any failover could leave below state.ElectionRecordsLevel, or if it holds corrupt
// bytes that an operator has given up.
func NeedsAttention(name string) bool {
	label := name[strings.LastIndexByte(name, '.')+1:] // a topic's name can resemble one
	return !strings.Contains(name, "."+unverifiedLabel) && !strings.HasPrefix(label, corruptLabel)
}

// MayHaveLost reports whether the leader of a partition may lack records that were committed in a
// leader epoch.
func MayHaveLost(v *state.View, topic string, row *state.Partition, epoch id.LeaderEpoch) bool {
	leaderMayBeShort := row.Unclean || row.Unsure
	switch {
	case epoch < row.UncleanEpoch:
		return true // an unclean election has followed
	case epoch > row.LeaderEpoch:
		return true // the metadata has forgotten the epoch
	case leaderMayBeShort && epoch < row.LeaderEpoch:
		return true // such an election is under way
	case len(v.Recoveries()) == 0:
		return false // epochs also jump for other reasons, such as mirroring
	case state.Leapt(epoch, row.LeaderEpoch):
		return true // a metadata recovery has followed
	}
	return addedAfterRecovery(v, topic, row)
}

// addedAfterRecovery reports whether a partition was added to a recovered topic below
// state.ElectionRecordsLevel. It then reuses the epochs of any partition that the metadata has forgotten.
func addedAfterRecovery(v *state.View, topic string, row *state.Partition) bool {
	first, ok := v.Partition(topic, 0)
	topicWasRecovered := ok && state.Leapt(0, first.LeaderEpoch)
	return topicWasRecovered && !state.Leapt(0, row.LeaderEpoch)
}

// MayHoldLostRecords reports whether the log may have committed records that the leader lacks.
func (r *Replica) MayHoldLostRecords() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	row := r.Row()
	epoch := r.integrity.matchedIn // that epoch's leader had the whole log, whatever happened before
	if l := r.store.log; l != nil {
		if l.LogStart() == l.LogEnd() {
			return false
		}
		epoch = max(epoch, l.EpochAt(l.LogEnd()-1))
	}
	// A mirror's source has the records.
	return r.Meta.Mirror() == "" && MayHaveLost(r.env.View(), r.ID.Topic, row, epoch)
}

// classifySuffix classifies the log suffix that the leader does not have.
func (m *Metadata) classifySuffix(l *log.Log, from, hw id.Offset) suffixKind {
	v := m.env.View()
	row := m.Row()
	from = max(from, l.LogStart())
	// The last record, and any unclean election, date from before mirroring ended.
	wasMirrored := max(l.EpochAt(l.LogEnd()-1), row.UncleanEpoch) < row.WritableEpoch
	switch {
	case m.Mirror() != "" || wasMirrored:
		return expendable // the source has the records, or the leader has set them aside
	case from < hw:
		return committed // this replica has seen them committed
	case MayHaveLost(v, m.tp.Topic, row, max(l.EpochAt(from), 0)):
		return committed // its high watermark may lag
	}
	return expendable
}

// truncateLog removes the records from an offset on, and keeps them unless they are expendable.
// appendMu is held.
func (r *Replica) truncateLog(l *log.Log, to id.Offset, suffix suffixKind) error {
	return r.store.lowerCheckpointAnd(to, func() error {
		return r.store.truncateAside(l, to, suffix, r.Status().Epoch)
	})
}

// truncateAside truncates the log, and keeps the suffix unless it is expendable. epoch is that of the
// replica's role. appendMu is held.
func (st *storage) truncateAside(l *log.Log, to id.Offset, suffix suffixKind, epoch id.LeaderEpoch) error {
	if suffix == expendable {
		_, err := l.TruncateTo(to)
		return err
	}
	aside, err := l.TruncateAside(to, fmt.Sprint("epoch-", epoch), st.dir.Fits)
	if aside.Dir != "" {
		st.meta.logger().Warn("set aside records that may have been committed; inspect them with barnabas log dump",
			slog.Int64("firstOffset", int64(aside.From)), slog.Int64("lastOffset", int64(aside.To-1)),
			slog.String("directory", aside.Dir))
		st.host.SetAside(aside.Dir)
	}
	return err
}
