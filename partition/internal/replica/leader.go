package replica

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/internal/memory"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// FollowerFetch is what a follower's fetch states for all partitions of its session.
type FollowerFetch struct {
	Arena   *memory.Arena // for the records of the response
	From    lease.Member
	Sent    time.Duration // by the follower's clock
	Stamp   time.Duration // this broker's Boot time in the last response that the follower received
	Stamped bool
}

// RecordWait records that a fetch was parked until now, which does not count as lag.
func (r *Replica) RecordWait(f *FollowerFetch, epoch id.LeaderEpoch, now time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lead.leads(epoch) == nil {
		new(r.lead.input(now)).Parked(f.From, f.Sent)
	}
}

// MatchesTail reports whether a replica leads, and has no other batch at a follower's Tail. It may read from the disk.
func MatchesTail(r *Replica, pos *replication.Position) (bool, error) {
	r.mu.Lock()
	l, err := r.store.log, r.lead.elected(pos.Epoch)
	r.mu.Unlock()
	return err == nil && !l.Contradicts(log.Tail(pos.Tail)), err
}

// NeedsDisk reports whether ReadForFollower may have to wait for the disk. hasSpace is false for a full response.
func NeedsDisk(r *Replica, pos *replication.Position, hasSpace bool) bool {
	l, next := r.store.currentLog(), max(pos.Offset, pos.Received)
	if l == nil {
		return false
	}
	needsProducers := pos.LastEpoch < 0 && l.LogStart() > 0
	needsFile := pos.MaxBytes > 0 && next != l.LogEnd() && !l.Cached(next)
	return pos.Tail.End != 0 || hasSpace && (needsProducers || needsFile)
}

// RecordFetch updates a follower's progress and the leader's lease. A position with a Tail counts as divergent.
func (r *Replica) RecordFetch(sub *Subscription, f *FollowerFetch, pos *replication.Position, now time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	//plant:older-epoch pos.Epoch = max(pos.Epoch, r.lead.epoch)
	r.lead.followers.endIdle(sub)
	return r.lead.recordFetch(f, pos, now)
}

func (ld *leadership) recordFetch(f *FollowerFetch, pos *replication.Position, now time.Duration) error {
	from := f.From
	if err := ld.elected(pos.Epoch); err != nil {
		return err
	}
	follower := ld.followers.progress[from.Broker]
	if follower == nil {
		return fmt.Errorf("%w: broker %d is not a replica of the partition %s", errcode.ErrUnknownTopicOrPartition, from.Broker, ld.meta)
	}
	if !follower.Newer(from.Epoch, f.Sent) {
		return nil
	}
	oldStart := follower.Start
	if follower.Describe(pos); follower.Start != oldStart {
		ld.startsChanged()
	}
	follower.Stopping = ld.isStopping(from)
	diverged := pos.Tail.End != 0 || replication.Parts(pos.LastEpoch, pos.Offset, replication.EpochEnd(ld.store.log.EndOffsetForEpoch(pos.LastEpoch)))
	if !diverged && pos.Offset <= ld.store.log.LogEnd() && !ld.startsTooLate(from.Broker, pos) {
		ld.noteFetch(from, pos.Offset, f.Stamp, f.Stamped, now)
	} else {
		ld.followers.lease.Fetched(from, f.Stamp, f.Stamped, now)
	}
	ld.recordLogEnd(from.Broker, logReport{end: replication.EpochEnd{Epoch: pos.LastEpoch, End: pos.Offset}, intact: !pos.Leave || pos.Fit})
	return nil
}

// startsTooLate reports whether a non-electable follower has an empty log that starts above the
// leader's, and must be reset. It has no record to detect divergence by. After an unclean election
// it would never fetch the lower offsets, and as leader would make the others delete them.
func (ld *leadership) startsTooLate(b id.BrokerID, pos *replication.Position) bool {
	if pos.LastEpoch >= 0 || pos.LogStart != pos.Offset || pos.Offset <= ld.retention.announced(ld.store.log.LogStart()) {
		return false
	}
	leader := ld.input(0)
	return !leader.Counts(b)
}

// divergence returns where a follower's log diverges, and whether it does (KIP-595). If only the
// last batch's checksum differs, the follower drops that batch and the next fetch checks the rest.
func divergence(l *log.Log, pos *replication.Position) (log.EpochEnd, bool) {
	if end := l.EndOffsetForEpoch(pos.LastEpoch); replication.Parts(pos.LastEpoch, pos.Offset, replication.EpochEnd(end)) {
		return end, true
	}
	return log.EpochEnd{Epoch: max(pos.LastEpoch, 0), End: pos.Offset - 1}, l.Contradicts(log.Tail(pos.Tail))
}

// ReadForFollower fills in a response with up to left bytes, or one larger batch if it is the first. settled means that there is nothing more to send
// until the replica wakes its subscribers. If the follower is throttled, delay is set to the remaining time.
func (r *Replica) ReadForFollower(f *FollowerFetch, pos *replication.Position, out *replication.Response, left int, first bool, delay *time.Duration) (settled bool, err error) {
	follower := f.From.Broker
	l, err := r.LeaderLog(pos.Epoch)
	if err != nil {
		return false, err
	}
	r.mu.Lock()
	start := r.retention.announced(l.LogStart())
	out.LogStart, out.StartPending = start, start > r.retention.agreed
	skips := r.lead.leads(pos.Epoch) == nil && r.lead.startsTooLate(follower, pos)
	r.mu.Unlock()
	if end, diverged := divergence(l, pos); diverged {
		if end.Epoch < 0 { // the follower must truncate epochs newer than the leader's
			end = log.EpochEnd{Epoch: l.LatestEpoch(), End: l.LogEnd()}
		}
		out.Diverging = replication.EpochEnd(end)
		return false, nil
	}
	outside := pos.Offset < l.LogStart() || pos.Offset > l.LogEnd() || skips
	if start > 0 && (outside || pos.LastEpoch < 0) {
		out.EpochBefore = l.EpochAt(start - 1)
		if err := r.attachProducers(l, pos, out, left > 0); err != nil {
			return false, err
		}
	}
	if outside {
		return false, fmt.Errorf("%w: %s has offsets %d to %d, requested %d", errcode.ErrOffsetOutOfRange, r, l.LogStart(), l.LogEnd(), pos.Offset)
	}
	throttled := r.Config().ThrottledOut.has(r.ID.Partition) && !r.Row().HasCommitted(follower)
	if throttled {
		*delay = r.copyOut.Delay(r.env.Clock.Boot())
	}
	if next := max(pos.Offset, pos.Received); next < l.LogEnd() && pos.MaxBytes > 0 && (left > 0 || first) && !(throttled && *delay > 0) {
		limit := min(left, int(pos.MaxBytes))
		if throttled {
			limit = r.copyOut.Limit(limit)
		}
		if out.Records, err = l.Read(log.Fetch{Offset: next, MaxBytes: limit, UpTo: log.All, MinOneBatch: first, Buffer: f.Arena.Buffer}); err != nil {
			return false, r.CheckError("replica fetch", l, err)
		}
		if size := len(out.Records); size > max(peerwire.MaxBatchBytes, limit) { // written by an earlier build; it would fail the whole response
			out.Records = nil
			return false, fmt.Errorf("%w: %s has a batch of %d bytes at offset %d", record.ErrTooLarge, r, size, pos.Offset)
		}
		if throttled {
			r.copyOut.Record(len(out.Records))
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.lead.leads(pos.Epoch); err != nil {
		out.Records = nil
		return false, err
	}
	if from := l.DeletesFrom(); pos.Offset < from { // checked after the read, since compaction runs concurrently
		// The follower missed tombstones or markers that compaction removed, and must refetch the
		// log.
		if leader := r.lead.input(0); leader.Lacks(follower) {
			out.Records = nil
			if !leader.Counts(follower) { // an electable follower keeps its log until it has left the ISR
				out.Diverging = replication.EpochEnd{Epoch: max(pos.LastEpoch, 0), End: l.LogStart()}
				out.DeletesFrom = from
			}
			return false, nil
		}
		out.DeletesFrom = from
	}
	if by := l.ReplacedBy(); pos.Offset < by {
		out.ReplacedBy = by
	}
	if r.store.hw >= r.lead.term.epochStart { // a lower one may be below committed records, and must not mark a follower complete
		out.HighWatermark = r.store.hw
	}
	return pos.Offset == l.LogEnd() && out.HighWatermark == pos.Offset, nil
}
