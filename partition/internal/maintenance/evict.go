package maintenance

import (
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// evict removes the local segments that are past local.retention.* and lie below the end of the
// committed tier row, so that object storage has them. It returns when to check again; a new row counts as a change.
// It deletes through RaiseLogStart, which raises only the local log start offset, on the followers first. Clients
// still see the row's start.
//
// The tier row (state.Tier) is the range of the partition's offsets that the metadata knows to be in object storage.
func (j *Jobs) evict(snapshot replica.Snapshot, row *state.Tier, now int64) (next int64, err error) {
	r, l := snapshot.Replica, snapshot.Log
	if start := min(row.Start, snapshot.HighWatermark); start > l.LogStart() { // an interrupted deletion
		if err := r.Retention.RaiseLogStart(start, "they were deleted from the tiered partition"); err != nil {
			return now, err
		}
	}
	if !r.Meta.Offloads() || j.env.Remote == nil {
		return never, nil
	}
	if !j.mayEvict(r) {
		return now, nil
	}
	segments, err := j.segments(l)
	if err != nil {
		return now, r.Faults.Check("list segments", l, err)
	}
	limits := *r.Config()
	limits.RetentionMs, limits.RetentionBytes = limits.LocalRetentionMs, limits.LocalRetentionBytes
	to := l.LogStart()
	left := l.Size() // after the segments so far
	next = never
	for i, s := range segments {
		left -= s.Size
		if s.Size == 0 {
			continue
		}
		s.MaxTimestamp = min(s.MaxTimestamp, s.ModTime) // a future timestamp must not fill the disk
		exceedsSize := limits.RetentionBytes >= 0 && left >= limits.RetentionBytes
		if !exceedsSize && tooOld(&limits, l.TimeIndex().HasUntimed, s, now) == "" {
			next = expiry(&limits, s, now)
			break
		}
		if i == len(segments)-1 { // as in Kafka, the active segment is sealed so that it gets uploaded
			next = now
			err = r.Faults.Check("roll a segment", l, l.Roll(j.env.LogNow()))
			break
		}
		end := segments[i+1].Base
		uploadedAndCommitted := end <= min(row.End, snapshot.HighWatermark)
		if !uploadedAndCommitted {
			break
		}
		to = end
	}
	if to <= l.LogStart() {
		return next, err
	}
	return now, r.Retention.RaiseLogStart(to, "they are in object storage and past the local retention limit")
}

// mayEvict reports whether the objects of a tier row can be relied on. Another cluster that owns the
// store may delete them, and some may be lost already. After a metadata recovery the rows may be
// stale, so eviction is paused together with retention.
func (j *Jobs) mayEvict(r *replica.Replica) bool {
	v := j.env.View()
	mayBeStale := r.Config().Paused && len(v.Recoveries()) > 0
	return v.BackupMode() == statepb.BackupMode_BACKUP_ACTIVE && !v.EvictionHeld(r.TopicID) && !mayBeStale
}
