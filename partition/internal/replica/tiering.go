package replica

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// tiering keeps a leader's log consistent with the partition's records in object storage.
//
// The tier row (state.Tier) is the range of offsets that the partition has there. Clients see
// the row's start as the log start offset. Replication knows only the local one, which eviction
// raises up to the row's end. Deletions advance the row first, so they never need the store.
type tiering struct{ r *Replica }

// Tier returns the partition's tier row, which is empty before the first upload. It returns nil if
// the partition is not tiered.
func (m *Metadata) Tier() *state.Tier {
	v := m.env.View()
	if row, ok := v.Tier(m.topicID, m.tp.Partition); ok {
		return row
	}
	if m.env.Remote != nil && v.Tiered(m.tp.Topic) {
		return &state.Tier{}
	}
	return nil
}

// Offloads reports whether the topic's settings ask for its records to be moved to object storage.
func (m *Metadata) Offloads() bool {
	v := m.env.View()
	enabled := v.Tiered(m.tp.Topic) && !v.TierCopyDisabled(m.tp.Topic)
	return enabled && !m.Config().Compacts // that may be set only in this broker's configuration file
}

// ClientStart returns the log start offset that clients see, given the local one.
// The local one is higher once records are evicted, which means deleted locally because object storage has them.
func (m *Metadata) ClientStart(local id.Offset) id.Offset {
	row, ok := m.env.View().Tier(m.topicID, m.tp.Partition)
	switch {
	case !ok:
		return local
	case row.Start < row.End:
		return row.Start
	}
	return max(row.Start, local)
}

// delete raises the start of the tier row to d.To, if the partition has one that starts lower.
func (t *tiering) delete(ctx context.Context, epoch id.LeaderEpoch, d Deletion) error {
	m := &t.r.Meta
	row := m.Tier()
	if row == nil || row.Start >= d.To {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	starts := &statepb.AdvanceTierStarts{Partitions: []*statepb.TierStart{{
		TopicId: m.topicID[:], Partition: m.tp.Partition, LeaderEpoch: int32(epoch),
		Start: int64(d.To), PreviousStart: int64(d.From), RemovedBytes: d.RemoteBytes,
	}}}
	res, err := m.env.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion,
		Body:    &statepb.Command_AdvanceTierStarts{AdvanceTierStarts: starts},
	})
	if err != nil {
		return fmt.Errorf("%w: commit the log start offset of %s: %w", errcode.ErrRequestTimedOut, m, err)
	}
	if len(res.Parts) > 0 {
		res = res.Parts[0]
	}
	if res.Code != statepb.Code_OK {
		return fmt.Errorf("%w: the log start offset of %s was rejected: %s", errcode.ErrNotLeader, m, res.Text)
	}
	if row.Start < row.End {
		m.logger().Info("old tiered records deleted",
			slog.Int64("from", int64(row.Start)), slog.Int64("to", int64(d.To)), slog.String("reason", d.Reason))
	}
	return nil
}

// continueLog restarts an elected replica's log at the end of the tier row, unless it has the
// row's last record. It would otherwise reuse offsets that clients read from object storage. Only
// an unclean election or a disk failure causes this. appendMu is held.
func (t *tiering) continueLog(v *state.View, l *log.Log) error {
	r := t.r
	row, ok := v.Tier(r.TopicID, r.ID.Partition)
	if !ok || r.Meta.Mirror() != "" { // a mirror fetches what is missing from its source
		return nil
	}
	end := max(row.Start, row.End)
	oldEnd := l.LogEnd()
	// The logs are compared by the leader epoch of the row's last record, or of this log's if it is shorter.
	ownEpoch := l.EpochAt(min(end, oldEnd) - 1)
	tierEpoch := row.LastEpoch
	if row.Start >= row.End || tierEpoch < 0 { // there is no record to compare with
		tierEpoch = ownEpoch
	}
	switch {
	case oldEnd < end: // the log is too short, however it was elected
	case !r.Row().Unclean:
		return nil // a cleanly elected log has every committed record, and only those are uploaded
	case ownEpoch == tierEpoch:
		return nil // it has the same record
	case ownEpoch < 0 || l.LogStart() >= end:
		return nil // it has no record there that could differ
	}
	if ownEpoch != tierEpoch { // it may have records that were never uploaded
		err := r.truncateLog(l, l.LogStart(), committed)
		if err != nil {
			return err
		}
	}
	err := r.reset(l, end)
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.store.restartedAt(end)
	r.integrity.clearCorruption()
	r.integrity.distrust()
	r.mu.Unlock()
	r.Logger().Warn("the elected replica lacks records that are in object storage; continuing after them",
		slog.Int64("end", int64(oldEnd)), slog.Int64("tieredEnd", int64(end)))
	return l.SetEpochBefore(end, tierEpoch)
}

// attachProducers adds the producer state to the response for a follower that starts at the local
// log start offset. It will never see the evicted batches, but must detect their duplicates as a
// leader. fits says that the response has space left.
func (t *tiering) attachProducers(l *log.Log, pos *replication.Position, out *replication.Response, fits bool) error {
	r := t.r
	if _, tiered := r.env.View().Tier(r.TopicID, r.ID.Partition); !tiered || pos.Offset < 0 { // below 0, it has no log
		return nil
	}
	if !fits {
		return fmt.Errorf("%w: the response has no space for the producer state of %s",
			errcode.ErrOffsetNotAvailable, r)
	}
	var err error
	out.Producers, err = l.Producers().EncodeAt(out.LogStart, new(log.ProducerScan))
	err = r.Faults.Check("read the producer state", l, err)
	switch {
	case err == nil:
		return nil
	case r.Status().CorruptFrom >= 0:
		return nil // corruption below the log start must not block replication
	default:
		return fmt.Errorf("%w: %v", errcode.ErrOffsetNotAvailable, err) // no other code, or the follower might reset
	}
}
