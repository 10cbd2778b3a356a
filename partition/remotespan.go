package partition

import (
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// logSpan locates a partition's records: [start, localStart) is only in object storage.
type logSpan struct {
	start      id.Offset // the log start offset that clients see
	localStart id.Offset
	row        *state.Tier // nil unless the partition is tiered
	remote     tier.Remote
}

func (m *Manager) spanOf(r *replica.Replica, l *log.Log) logSpan {
	local := l.LogStart() // before the row, which then covers everything that was evicted
	s := logSpan{start: local, localStart: local, remote: m.env.Remote}
	if row, ok := m.env.View().Tier(r.TopicID, r.ID.Partition); ok {
		s.row, s.start, s.localStart = row, row.Start, max(local, row.Start)
		if row.Start >= row.End { // object storage has no records
			s.start = s.localStart
		}
	}
	return s
}

func (s logSpan) hasRemote() bool { return s.start < s.localStart }

// checkStartKnown returns a retriable error while a metadata recovery may have lost the tier row,
// which the next backup round rebuilds. Consumers would otherwise skip the evicted records.
func (m *Manager) checkStartKnown(r *replica.Replica, s logSpan) error {
	if s.remote == nil || s.start == 0 || s.hasRemote() || !tierMayBeLost(m.env.View(), r, s.start) {
		return nil
	}
	return remoteFailure(r, errors.New("its log start offset is unknown until the backup resumes; see `barnabas backup status`"))
}

// tierMayBeLost reports whether the object store may have records below start that clients could
// read before a metadata recovery.
func tierMayBeLost(v *state.View, r *replica.Replica, start id.Offset) bool {
	if lost := v.LostTiers(); lost != nil {
		return slices.ContainsFunc(lost.Partitions, func(t *statepb.LostTier) bool {
			return t.Partition == r.ID.Partition && id.TopicID(t.TopicId) == r.TopicID && id.Offset(t.Start) < start
		})
	}
	recoveries := v.Recoveries()
	if len(recoveries) == 0 || v.BackupIndex() > slices.Max(recoveries) {
		return false
	}
	// The store has not been read yet, and the lost metadata may have tiered any topic. An operator
	// who resumes retention accepts the metadata as it is.
	willBeChecked := !state.InternalTopic(r.ID.Topic)
	return v.RetentionPaused() && (willBeChecked || v.Tiered(r.ID.Topic))
}

// remoteLog returns the part that is only in object storage. It requires hasRemote.
func (s logSpan) remoteLog() (tier.RemoteLog, error) {
	if s.remote == nil {
		return tier.RemoteLog{}, errNoStore
	}
	return tier.RemoteLog{Manifest: s.row.Manifest, Start: s.start, End: min(s.row.End, s.localStart)}, nil
}

var (
	errNoStore = errors.New("this node has no object.storage.url; set it and restart the node")

	// errRemote is retriable for clients, like a disk error, but must not take the replica offline.
	errRemote        = fmt.Errorf("%w in object storage", ErrStorage)
	errRemotePending = fmt.Errorf("%w: %w", errRemote, tier.ErrPending)
)

func remoteFailure(r *replica.Replica, err error) error {
	if errors.Is(err, tier.ErrPending) {
		return errRemotePending
	}
	return fmt.Errorf("%w: %s: %s", errRemote, r, err.Error()) // the cause must not decide the error code
}
