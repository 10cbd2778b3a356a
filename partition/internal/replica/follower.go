package replica

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// Position returns what to fetch from a leader, or false if the replica does not follow it now.
func (r *Replica) Position(leader id.BrokerID, maxBytes int32) (replication.Position, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if row := r.Row(); r.lead.role == Failed && row.Leader == leader {
		// It has no log, and only asks to leave the ISR.
		return replication.Position{Key: r.Key(), Epoch: row.LeaderEpoch, Offset: -1, LastEpoch: -1, LogStart: -1, Leave: true, Fit: r.lead.keepsAcknowledged()}, true
	}
	if r.lead.role != Following || r.lead.leader != leader {
		return replication.Position{}, false
	}
	pos := r.lead.position(r.lead.syncedEnd(r.store.log), !r.repair.tailVerified)
	if end := r.store.log.LogEnd(); end > pos.Offset {
		pos.Received = end
	}
	pos.Limit(maxBytes, replication.Health{DiskFull: r.Dir.Full() != nil, WriteFailed: r.faults.writeFailed(r.env.Clock), DeleteFailed: r.retention.deleteFailed,
		Incomplete: r.repair.corruptOrLost()})
	return pos, true
}

func (ld *leadership) position(offset id.Offset, withTail bool) replication.Position {
	l := ld.store.log
	pos := replication.Position{Key: ld.meta.key(), Epoch: ld.epoch, Offset: offset, LastEpoch: l.EpochAt(offset - 1), LogStart: l.LogStart(), Generation: ld.store.generation}
	if withTail {
		if tail := l.Tail(); tail.End == offset {
			pos.Tail = replication.Tail(tail)
		}
	}
	return pos
}

// NeedsSync reports whether a follower has records that its Position may not acknowledge yet.
func (r *Replica) NeedsSync() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lead.role == Following && r.lead.syncedEnd(r.store.log) < r.store.log.LogEnd()
}

// MayPauseCatchUp reports whether no producer depends on this follower, and no throttle sets its rate.
func (m *Metadata) MayPauseCatchUp() bool {
	self, _ := m.env.Self()
	row := m.Row()
	enoughInSync := len(row.ISR) >= row.MinISR(m.Config().MinISR)
	return enoughInSync && !row.HasCommitted(self) && !m.throttled()
}

// Directory numbers the log directory.
func (r *Replica) Directory() int { return r.Dir.Number }

// LargestBatch is the topic's max.message.bytes.
func (r *Replica) LargestBatch() int { return r.Config().MaxMessageBytes }

// ApplyFetch carries out replication.DecideFetch, unless the role or the log has changed since pos. After an error the fetcher backs off.
func (r *Replica) ApplyFetch(pos replication.Position, part *replication.Response) (wrote bool, err error) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	l, role, stale := r.store.log, r.lead.role, r.lead.epoch != pos.Epoch || r.store.generation != pos.Generation
	r.mu.Unlock()
	self, _ := r.env.Self()
	electable := r.Row().HasCommitted(self)
	switch {
	case role == Failed && part.Code == replication.CodeOffsetOutOfRange && !electable:
		r.unfollow() // the leader has begun, and no longer waits for this replica
		return false, nil
	case role == Failed:
		return false, errors.New("waiting for removal from the ISR")
	case role != Following || stale:
		return false, nil
	}
	own := replication.FollowerLog{Start: l.LogStart(), End: l.LogEnd(), FetchOffset: max(pos.Offset, pos.Received), Electable: electable, OnlyCopy: r.Meta.mayBeOnlyCopy(l)}
	own.OpenTransactions = own.End < part.DeletesFrom && len(l.OpenTransactions()) > 0
	if part.Diverging.Epoch >= 0 {
		own.EpochEnd, own.ReplacedBy = replication.EpochEnd(l.EndOffsetForEpoch(part.Diverging.Epoch)), l.ReplacedBy()
	}
	switch d := replication.DecideFetch(own, part); d.Action {
	case replication.Retry:
		return false, errors.New(d.Reason)
	case replication.SetAside, replication.Discard:
		return false, r.requestRebuild(&rebuild{keep: d.Action == replication.SetAside || r.Meta.Mirror() == "", why: d.Reason, from: d.Offset, to: own.End})
	case replication.Reset:
		if d.Reason != "" {
			r.Logger().Warn(d.Reason, slog.Int64("end", int64(own.End)), slog.Int64("leaderStart", int64(d.Offset)))
		}
		if r.MayHoldLostRecords() {
			if err := r.store.lowerCheckpointAnd(own.Start, func() error { return r.store.truncateAside(l, own.Start, committed, r.Status().Epoch) }); err != nil {
				return false, r.CheckError("set records aside", l, err)
			}
		}
		if err := r.reset(l, d.Offset); err != nil {
			return false, err
		}
		return false, r.learnHistory(l, part)
	case replication.Truncate:
		return false, r.truncate(l, d)
	case replication.Append, replication.ResetAndAppend:
		wrote, err = r.appendFetched(l, d, part) // if it fails, the leader's deletions are still applied
	}
	r.countFetched(l, part)
	return wrote, errors.Join(err, r.followWatermarks(l, part, err == nil), r.learnHistory(l, part))
}

// appendFetched writes a response's records. appendMu is held.
func (r *Replica) appendFetched(l *log.Log, d replication.Decision, part *replication.Response) (wrote bool, err error) {
	defer r.Dir.Waited(time.Now())
	if err = r.Dir.Admit(len(part.Records)); err == nil && d.Action == replication.ResetAndAppend {
		err = r.reset(l, d.Offset)
	}
	if err == nil {
		err = l.SeedProducers(part.LogStart, part.Producers, r.env.LogNow())
	}
	if err == nil {
		err = l.FilledFrom(part.DeletesFrom, part.ReplacedBy)
	}
	if err != nil {
		return false, err
	}
	if !r.env.UnsyncedAcks && !r.env.ReadNearby && !r.Config().Compacts { // earlier appends are synced, and nothing will read them
		l.TrimPageCache()
	}
	before := l.LogEnd()
	_, err = l.AppendAsFollower(part.Records, r.env.LogNow())
	wrote = l.LogEnd() > before
	if last := l.LogEnd() - 1; l.Failed() == nil && errors.Is(err, log.ErrStaleEpoch) && !wrote && last >= l.LogStart() {
		// Leader epochs never decrease, so the epoch of the last local batch is corrupt. The CRC
		// does not cover that field.
		r.recordCorruption("append fetched records", l, &log.CorruptError{Dir: r.Path, Segment: l.BaseOf(last), Offset: last, Cause: err})
	} else if l.Failed() == nil && (errors.Is(err, record.ErrCorrupt) || errors.Is(err, log.ErrNotContiguous) || errors.Is(err, log.ErrStaleEpoch)) {
		r.Logger().Error("rejected an invalid batch from the leader", slog.Any("error", err))
	} else if err != nil {
		if err = r.CheckError("append fetched records", l, err); l.Failed() == nil && errcode.Code(err) == errcode.ErrStorage.Code {
			r.recordWriteError(err)
		}
	} else {
		r.mu.Lock()
		r.faults.wrote()
		r.mu.Unlock()
		err = r.flushFetched(l)
	}
	return wrote, err
}

// learnHistory gives an empty log its producer state and last leader epoch, if the response has
// them. Without the epoch, log comparisons could use only its end offset. The leader repeats both
// until the epoch is stored. appendMu is held.
func (r *Replica) learnHistory(l *log.Log, part *replication.Response) error {
	if err := l.SeedProducers(part.LogStart, part.Producers, r.env.LogNow()); err != nil {
		return r.CheckError("store the producer state", l, err)
	}
	if part.EpochBefore < 0 {
		return nil
	}
	return r.CheckError("checkpoint a leader epoch", l, l.SetEpochBefore(part.LogStart, part.EpochBefore))
}

// reset empties a log, and lets it begin at an offset. appendMu is held.
func (r *Replica) reset(l *log.Log, at id.Offset) error {
	return r.CheckError("reset the log", l, r.store.lowerCheckpointAnd(at, func() error { return l.TruncateFullyAndStartAt(at, r.env.LogNow()) }))
}

// followWatermarks adopts the leader's high watermark and log start offset, up to the local log
// end. matches means that the log is a prefix of the leader's.
func (r *Replica) followWatermarks(l *log.Log, part *replication.Response, matches bool) error {
	start := part.LogStart
	r.mu.Lock()
	r.watch.touch()
	r.repair.verifiedBy(r.lead.epoch)
	agreed := r.retention.agreed
	if r.retention.follow(start, part.StartPending, l.LogStart()); r.retention.agreed != agreed {
		r.watch.hw.wake()
	}
	hw, caughtUp := part.Committed(r.store.hw, l.LogEnd())
	r.store.raiseHighWatermark(hw)
	if matches {
		r.lead.fetched(caughtUp)
	}
	r.mu.Unlock()
	if start <= l.LogStart() || start > l.LogEnd() {
		return nil
	}
	err := r.CheckError("advance the log start offset", l, r.setLogStart(l, start, "the leader advanced its log start offset"))
	r.mu.Lock()
	refused := r.retention.triedToDelete(start, l.LogStart())
	if err == nil && matches {
		r.faults.wrote()
	}
	r.mu.Unlock()
	if refused && l.Failed() == nil && errcode.Code(err) == errcode.ErrStorage.Code {
		r.recordWriteError(err) // leave the ISR, so that the leader's deletion can finish
	}
	return err
}

// truncate removes the records that the leader does not have. appendMu is held.
func (r *Replica) truncate(l *log.Log, d replication.Decision) error {
	to, oldEnd := d.Offset, l.LogEnd()
	suffix := expendable // with a reason, the logs match and the replica is only rebuilt
	if d.Reason == "" {
		suffix = r.Meta.classifySuffix(l, to, r.Status().HighWatermark)
	}
	if err := r.store.lowerCheckpointAnd(to, func() error { return r.store.truncateAside(l, to, suffix, r.Status().Epoch) }); err != nil {
		return r.CheckError("truncate", l, err)
	}
	if d.Reason != "" {
		r.Logger().Warn(d.Reason, slog.Int64("end", int64(oldEnd)))
	} else {
		r.reportTruncation(l.LogEnd(), oldEnd)
	}
	got := l.LogEnd()
	r.mu.Lock()
	stoppedAtCorruption := got < min(to, oldEnd) // or in a compaction gap; the high watermark may lag behind either
	if got < r.store.hw || stoppedAtCorruption {
		r.repair.distrust()
	}
	r.store.truncatedTo(got)
	r.mu.Unlock()
	r.checkSkipped(l)
	return nil
}

// reportTruncation logs and counts the removal of the offsets in [from, to), which the leader does not have.
func (r *Replica) reportTruncation(from, to id.Offset) {
	if from >= to || r.Meta.Mirror() != "" { // the source has the records, or the leader has set them aside
		return
	}
	r.mu.Lock()
	hw, leader, epoch := r.store.hw, r.lead.leader, r.lead.epoch
	r.mu.Unlock()
	level, message := slog.LevelWarn, "log truncated to match the leader; records acknowledged with acks=1 in this range are lost"
	if from < hw { // only after an unclean election or a recovery
		level, message = slog.LevelError, "log truncated below the high watermark to match the leader; committed records in this range were set aside"
	}
	r.counts.truncated.Add(int64(to - from))
	r.Logger().Log(context.Background(), level, message, slog.Int64("firstOffset", int64(from)), slog.Int64("lastOffset", int64(to-1)),
		slog.Int64("highWatermark", int64(hw)), slog.Int("leader", int(leader)), slog.Int("leaderEpoch", int(epoch)))
}
