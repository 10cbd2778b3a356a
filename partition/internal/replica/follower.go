package replica

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// This file is the follower's side of replication. The fetcher asks for the Position, sends it to the
// leader, and passes the response to ApplyFetch. replication.DecideFetch chooses what to do with it.
//
// A replica is electable if it is in the ISR or an eligible leader replica. Its log is complete if it is
// known to have every committed record, and may then lead without a comparison (compare.go).
//
// Invariants:
//   - The fetch offset acknowledges all records below it. Unless flush.on.ack is false (UnsyncedAcks), it
//     is therefore the synced log end.
//   - A response is applied only in the leader epoch, and to the open log, for which it was requested.
//   - Records that may have been committed are set aside for the operator, not erased (aside.go).

// Position returns what to fetch from a leader, or false if the replica does not follow it now.
func (r *Replica) Position(leader id.BrokerID, maxBytes int32) (replication.Position, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if row := r.Row(); r.lead.role == Failed && row.Leader == leader {
		// It has no log, and only asks to leave the ISR.
		return replication.Position{
			Key: r.Key(), Epoch: row.LeaderEpoch, Offset: -1, LastEpoch: -1, LogStart: -1,
			Leave: true, Fit: r.lead.keepsAcknowledged(),
		}, true
	}
	if r.lead.role != Following || r.lead.leader != leader {
		return replication.Position{}, false
	}
	pos := r.lead.position(r.lead.syncedEnd(r.store.log), !r.integrity.tailVerified)
	if end := r.store.log.LogEnd(); end > pos.Offset {
		pos.Received = end // it need not fetch its unsynced records again
	}
	// A follower with a full disk, a failed write or an unsound log asks to leave the ISR. With a full disk it also
	// asks for no records.
	pos.Limit(maxBytes, replication.Health{
		DiskFull:     r.Dir.Full() != nil,
		WriteFailed:  r.Faults.writeFailed(),
		DeleteFailed: r.logStart.deleteFailed,
		Incomplete:   r.integrity.corruptOrLost(),
	})
	return pos, true
}

// position describes the log up to an offset. withTail adds the checksum of the last batch, if that
// ends at the offset, so that the leader can detect a different batch with the same leader epoch.
func (ld *leadership) position(offset id.Offset, withTail bool) replication.Position {
	l := ld.store.log
	pos := replication.Position{
		Key: ld.meta.key(), Epoch: ld.epoch, Offset: offset, LastEpoch: l.EpochAt(offset - 1),
		LogStart: l.LogStart(), Generation: ld.store.generation,
	}
	if withTail {
		if tail := l.LastBatch(); tail.End == offset {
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
	notNeeded := enoughInSync && !row.HasCommitted(self)
	return notNeeded && !m.throttled()
}

// Directory numbers the log directory.
func (r *Replica) Directory() int { return r.Dir.Number }

// LargestBatch is the topic's max.message.bytes.
func (r *Replica) LargestBatch() int { return r.Config().MaxMessageBytes }

// ApplyFetch carries out replication.DecideFetch, unless the role or the log has changed since pos.
// After an error the fetcher backs off.
func (r *Replica) ApplyFetch(pos replication.Position, part *replication.Response) (wrote bool, err error) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	l := r.store.log
	role := r.lead.role
	stale := r.lead.epoch != pos.Epoch || r.store.generation != pos.Generation
	r.mu.Unlock()
	self, _ := r.env.Self()
	electable := r.Row().HasCommitted(self)
	// A failed replica asks for offset -1. A leader rejects that only once it has finished its comparison.
	notAwaited := part.Code == replication.CodeOffsetOutOfRange && !electable
	switch {
	case role == Failed && notAwaited:
		r.unfollow()
		return false, nil
	case role == Failed:
		return false, errors.New("waiting for removal from the ISR")
	case role != Following || stale:
		return false, nil
	}
	own := replication.FollowerLog{
		Start: l.LogStart(), End: l.LogEnd(), FetchOffset: max(pos.Offset, pos.Received),
		Electable: electable, OnlyCopy: r.Meta.mayBeOnlyCopy(l),
	}
	// The remaining fields are costly, and matter only for such responses.
	own.OpenTransactions = own.End < part.DeletesFrom && len(l.Producers().OpenTransactions()) > 0
	if part.Diverging.Epoch >= 0 {
		own.EpochEnd = replication.EpochEnd(l.EndOffsetForEpoch(part.Diverging.Epoch))
		own.ReplacedBy = l.ReplacedBy()
	}
	switch d := replication.DecideFetch(own, part); d.Action {
	case replication.Retry:
		return false, errors.New(d.Reason)
	case replication.SetAside, replication.Discard:
		// Only a mirror may discard the log, because its source has the records.
		// The reconciler replaces the directory (rebuild.go).
		keep := d.Action == replication.SetAside || r.Meta.Mirror() == ""
		return false, r.Repair.requestRebuild(&rebuild{keep: keep, why: d.Reason, from: d.Offset, to: own.End})
	case replication.Reset:
		return false, r.resetToLeader(l, own, d, part)
	case replication.Truncate:
		return false, r.truncate(l, d)
	case replication.Append, replication.ResetAndAppend:
		wrote, err = r.appendFetched(l, d, part) // if it fails, the leader's deletions are still applied
	}
	r.countFetched(l, part)
	return wrote, errors.Join(err, r.followWatermarks(l, part, err == nil), r.learnHistory(l, part))
}

// resetToLeader empties a log that the leader's does not continue. appendMu is held.
func (r *Replica) resetToLeader(
	l *log.Log, own replication.FollowerLog, d replication.Decision, part *replication.Response,
) error {
	if d.Reason != "" {
		r.Logger().Warn(d.Reason, slog.Int64("end", int64(own.End)), slog.Int64("leaderStart", int64(d.Offset)))
	}
	if r.MayHoldLostRecords() { // what the leader has deleted may have been other records
		err := r.truncateLog(l, own.Start, committed)
		if err != nil {
			return r.Faults.Check("set records aside", l, err)
		}
	}
	err := r.reset(l, d.Offset)
	if err != nil {
		return err
	}
	return r.learnHistory(l, part)
}

// appendFetched writes a response's records. appendMu is held.
func (r *Replica) appendFetched(
	l *log.Log, d replication.Decision, part *replication.Response,
) (wrote bool, err error) {
	defer r.Dir.Waited(time.Now())
	err = r.Dir.Admit(len(part.Records))
	if err == nil && d.Action == replication.ResetAndAppend {
		err = r.reset(l, d.Offset)
	}
	if err == nil {
		err = l.Producers().Seed(part.LogStart, part.Producers, r.env.LogNow())
	}
	if err == nil { // before the records, so that a crash cannot hide that they were compacted
		err = l.FilledFrom(part.DeletesFrom, part.ReplacedBy)
	}
	if err != nil {
		return false, err
	}
	hasLocalReaders := r.env.ReadNearby || r.Config().Compacts
	if !r.env.UnsyncedAcks && !hasLocalReaders { // earlier appends are synced, and nothing will read them
		l.TrimPageCache()
	}
	before := l.LogEnd()
	_, err = l.AppendAsFollower(part.Records, r.env.LogNow())
	wrote = l.LogEnd() > before
	if err != nil {
		return wrote, r.Faults.checkFetchedAppend(l, err, wrote)
	}
	r.mu.Lock()
	r.Faults.noteWriteSucceeded()
	r.mu.Unlock()
	return wrote, r.flush.afterFetch(l)
}

// learnHistory gives an empty log its producer state and last leader epoch, if the response has
// them. Without the epoch, log comparisons could use only its end offset. The leader repeats both
// until the epoch is stored. appendMu is held.
func (r *Replica) learnHistory(l *log.Log, part *replication.Response) error {
	err := l.Producers().Seed(part.LogStart, part.Producers, r.env.LogNow())
	if err != nil {
		return r.Faults.Check("store the producer state", l, err)
	}
	if part.EpochBefore < 0 {
		return nil
	}
	return r.Faults.Check("record a leader epoch", l, l.SetEpochBefore(part.LogStart, part.EpochBefore))
}

// reset empties a log, and lets it begin at an offset. appendMu is held.
func (r *Replica) reset(l *log.Log, at id.Offset) error {
	err := r.store.lowerCheckpointAnd(at, func() error { return l.TruncateFullyAndStartAt(at, r.env.LogNow()) })
	return r.Faults.Check("reset the log", l, err)
}

// followWatermarks adopts the leader's high watermark and log start offset, up to the local log end.
// stored means that the response's records, if any, were appended without an error.
func (r *Replica) followWatermarks(l *log.Log, part *replication.Response, stored bool) error {
	start := part.LogStart
	r.mu.Lock()
	r.watch.touch()
	r.integrity.verifiedBy(r.lead.epoch)
	agreedBefore := r.logStart.agreed
	r.logStart.follow(start, part.StartPending, l.LogStart())
	if r.logStart.agreed != agreedBefore {
		r.watch.hw.wake()
	}
	hw, caughtUp := part.Committed(r.store.hw, l.LogEnd())
	r.store.raiseHighWatermark(hw)
	if stored {
		r.lead.fetched(caughtUp)
	}
	r.mu.Unlock()
	switch {
	case start <= l.LogStart():
		return nil // there is nothing to delete
	case start > l.LogEnd():
		return nil // the leader repeats the offset until this log has reached it
	}
	err := r.Retention.setLogStart(l, start, "the leader advanced its log start offset")
	err = r.Faults.Check("advance the log start offset", l, err)
	r.mu.Lock()
	deleteFailed := r.logStart.triedToDelete(start, l.LogStart())
	if err == nil && stored { // a deletion does not end the write error of the append before it
		r.Faults.noteWriteSucceeded()
	}
	r.mu.Unlock()
	if deleteFailed && isRejectedWrite(l, err) {
		r.Faults.recordWriteError(err) // leave the ISR, so that the leader's deletion can finish
	}
	return err
}

// truncate removes the records that the leader does not have. appendMu is held.
func (r *Replica) truncate(l *log.Log, d replication.Decision) error {
	to := d.Offset
	oldEnd := l.LogEnd()
	diverged := d.Reason == "" // with a reason, the logs match and the replica is only rebuilt
	suffix := expendable
	if diverged {
		suffix = r.Meta.classifySuffix(l, to, r.Status().HighWatermark)
	}
	err := r.truncateLog(l, to, suffix)
	if err != nil {
		return r.Faults.Check("truncate", l, err)
	}
	if diverged {
		r.reportTruncation(l.LogEnd(), oldEnd)
	} else {
		r.Logger().Warn(d.Reason, slog.Int64("end", int64(oldEnd)))
	}
	end := l.LogEnd()
	r.mu.Lock()
	removedCommitted := end < r.store.hw
	// Corruption or a compaction gap can extend a truncation, and the high watermark may lag behind either.
	removedMoreThanAsked := end < min(to, oldEnd)
	if removedCommitted || removedMoreThanAsked {
		r.integrity.distrust() // the log is no longer complete
	}
	r.store.truncatedTo(end)
	r.mu.Unlock()
	r.Faults.checkSkipped(l)
	return nil
}

// reportTruncation logs and counts the removal of the offsets in [from, to), which the leader does not have.
func (r *Replica) reportTruncation(from, to id.Offset) {
	if from >= to || r.Meta.Mirror() != "" { // the source has the records, or the leader has set them aside
		return
	}
	r.mu.Lock()
	hw := r.store.hw
	leader := r.lead.leader
	epoch := r.lead.epoch
	r.mu.Unlock()
	level := slog.LevelWarn
	message := "log truncated to match the leader; records acknowledged with acks=1 in this range are lost"
	if from < hw { // only after an unclean election or a recovery
		level = slog.LevelError
		message = "log truncated below the high watermark to match the leader; " +
			"committed records in this range were set aside"
	}
	r.counts.truncated.Add(int64(to - from))
	r.Logger().Log(context.Background(), level, message,
		slog.Int64("firstOffset", int64(from)), slog.Int64("lastOffset", int64(to-1)),
		slog.Int64("highWatermark", int64(hw)), slog.Int("leader", int(leader)), slog.Int("leaderEpoch", int(epoch)))
}
