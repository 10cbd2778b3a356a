// Package replication holds the decisions of the replication protocol. Leader computes the ISR and
// high watermark, MarkersDue the transaction markers to write, and DecideFetch a follower's
// reaction to a fetch response. The high watermark never passes a replica that may be elected
// (Leader.Counts).
//
// The package has no I/O, goroutines, locks or clock: callers supply time and locking. Package
// partition runs it in the broker.
//
// A replica is electable if it is in the ISR or an eligible leader replica (KIP-966). A leader's
// inherited records are those it had when elected; they end at Leader.Took. A follower with a
// storage problem asks to leave the ISR, and is unfit if it must lose its eligibility too. Boot
// time is monotonic time since the machine booted.
package replication

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Leader is a snapshot of a partition leader's state. Its methods modify only Followers.
type Leader struct {
	Self      lease.Member
	Replicas  []id.BrokerID
	ISR       []id.BrokerID
	Eligible  []id.BrokerID // eligible leader replicas (KIP-966)
	Target    []id.BrokerID // target replicas of a reassignment in progress, or nil
	Asked     []id.BrokerID // proposed ISR that may yet be committed, or nil
	Followers map[id.BrokerID]*Follower

	Start, End  id.Offset // of the log
	DeletesFrom id.Offset // compaction has removed tombstones and markers below this
	Synced      id.Offset // the leader's own contribution to the high watermark
	Took        id.Offset // log end inherited at election; a lower high watermark is not exposed
	Named       id.Offset // log start offset announced to followers, if above Start
	Unagreed    id.Offset // inherited log start while reads wait for followers to reach it; else 0

	MinISR int           // min.insync.replicas
	Lag    time.Duration // current LagClock time
	LagMax time.Duration // replica.lag.time.max.ms
	View   *state.View

	AcksOneEnd      id.Offset // end of the acks=1 writes that are acknowledged or waiting to be
	Stopping        bool      // this broker is in a controlled shutdown
	CannotWrite     bool      // this broker's disk is full or rejects writes
	Stalled         bool      // this broker's disk is not responding
	ReadBelowMinISR bool      // the high watermark advances with fewer than MinISR in sync, so no replica remains eligible
}

// Follower is the leader's view of a follower (kafka.cluster.Replica).
type Follower struct {
	Epoch    id.BrokerEpoch // of its last fetch; 0 before the first
	End      id.Offset      // synced log end offset, or -1 if unknown
	Start    id.Offset      // of its log
	Leaving  bool           // it asked to be taken out of the ISR
	Unfit    bool           // it is Leaving, and has not said that it may stay eligible (Position.Fit)
	Stopping bool           // it has announced a controlled shutdown
	failed   bool           // its log is closed, but has kept what it reported before: End and Start remain valid
	filled   bool           // replicated from this leader's log start, with tombstones kept for it since
	received id.Offset      // Position.Received of its last fetch

	caughtUp     time.Duration // when it was last caught up; valid if everCaughtUp
	everCaughtUp bool
	fetched      time.Duration // when its last fetch arrived or stopped waiting; 0 if none
	fetchedEnd   id.Offset     // the leader's log end then
	sent         time.Duration // its own Boot time at its last fetch
}

// Newer reports whether a fetch is at least as recent as the last one, and if so records its time.
func (f *Follower) Newer(epoch id.BrokerEpoch, sent time.Duration) bool {
	if epoch < f.Epoch || epoch == f.Epoch && sent < f.sent {
		return false
	}
	f.sent = sent
	return true
}

// HasFetched reports whether the follower has fetched in this leader epoch.
func (f *Follower) HasFetched() bool { return f.fetched != 0 }

// Track makes Followers match Replicas. ISR members start as caught up.
func (l *Leader) Track() {
	for _, b := range l.Replicas {
		if b != l.Self.Broker && l.Followers[b] == nil {
			f := &Follower{End: -1}
			if slices.Contains(l.ISR, b) {
				f.caughtUp, f.everCaughtUp = l.Lag, true
			}
			l.Followers[b] = f
		}
	}
	for b := range l.Followers {
		if !slices.Contains(l.Replicas, b) {
			delete(l.Followers, b)
		}
	}
}

// Fetched records the arrival of a fetch: the follower has synced everything below offset and has
// not diverged.
func (l *Leader) Fetched(from lease.Member, offset id.Offset) {
	f := l.Followers[from.Broker]
	if f == nil || from.Epoch < f.Epoch {
		return // not a replica, or a stale broker epoch
	}
	if from.Epoch > f.Epoch && f.Epoch != 0 {
		*f = Follower{End: -1, sent: f.sent, received: f.received, Start: f.Start, Stopping: f.Stopping, // restarted, and may have lost data
			Leaving: f.Leaving, Unfit: f.Unfit, failed: f.failed}
	}
	if f.failed {
		f.Epoch, f.fetched, f.filled = from.Epoch, l.Lag, false
		return
	}
	switch {
	case offset < f.End: // it truncated, so earlier progress is void
		f.caughtUp, f.everCaughtUp = 0, false
	case offset >= l.End:
		f.caughtUp, f.everCaughtUp = l.Lag, true
	case f.fetched != 0 && offset >= f.fetchedEnd:
		f.caughtUp, f.everCaughtUp = max(f.caughtUp, f.fetched), true
	}
	held := max(offset, f.received) // unsynced records need their tombstones too
	f.filled = offset >= 0 && (held <= l.Start || f.filled && held >= f.End)
	f.Epoch, f.End, f.fetched, f.fetchedEnd = from.Epoch, offset, l.Lag, l.End
}

// Lacks reports whether a follower may have missed tombstones or markers that compaction has
// removed here. It would expose deleted or aborted records, so it must refetch the whole log.
func (l *Leader) Lacks(b id.BrokerID) bool {
	f := l.Followers[b]
	return f != nil && f.HasFetched() && f.End < l.DeletesFrom && !f.filled
}

// DeletesTo returns the offset below which compaction may remove tombstones and markers, because
// all live followers with a log have them. Others must refetch the log if they miss any.
func (l *Leader) DeletesTo() id.Offset {
	to := l.End
	for b, f := range l.Followers {
		if _, ok := l.live(b); ok {
			to = min(to, f.End)
		} else {
			f.filled = false
		}
	}
	return to
}

// LowWatermark is the lowest log start of all live replicas of the partition (KIP-107).
func (l *Leader) LowWatermark(topic id.TopicID, partition int32) id.Offset {
	low := l.Start
	for b, f := range l.Followers {
		if row, ok := l.live(b); ok && !l.View.InLostDir(row, topic, partition) {
			low = min(low, f.Start)
		}
	}
	return low
}

// CommonStart returns the lowest log start offset of the electable followers, capped at limit.
func (l *Leader) CommonStart(limit id.Offset) id.Offset {
	for b, f := range l.Followers {
		if l.Counts(b) {
			limit = min(limit, f.Start)
		}
	}
	return limit
}

// live returns a follower's broker, unless that is dead or has said that it cannot open the log.
func (l *Leader) live(b id.BrokerID) (*state.Broker, bool) {
	row, ok := l.View.Broker(b)
	f := l.Followers[b]
	return row, ok && row.Liveness == state.Live && !f.failed && !(f.HasFetched() && f.End < 0)
}

// Parked records that the follower's last fetch, sent at its Boot time sent, waited at the leader
// until now. It was caught up throughout, so the wait does not count as lag.
func (l *Leader) Parked(from lease.Member, sent time.Duration) {
	f := l.Followers[from.Broker]
	if f == nil || f.Epoch != from.Epoch || f.sent != sent || !f.everCaughtUp || f.failed {
		return
	}
	f.caughtUp, f.fetched, f.fetchedEnd = l.Lag, l.Lag, l.End
}

// Counts reports whether a broker may be elected, so that the leader must wait for it. That covers
// the maximal ISR, which includes pending additions and removals (KIP-497), and the eligible leader
// replicas (KIP-966).
func (l *Leader) Counts(b id.BrokerID) bool {
	//plant:eligible-uncounted return slices.Contains(l.ISR, b) || slices.Contains(l.Asked, b)
	//plant:asked-uncounted return slices.Contains(l.ISR, b) || slices.Contains(l.Eligible, b)
	return slices.Contains(l.ISR, b) || slices.Contains(l.Eligible, b) || slices.Contains(l.Asked, b)
}

// GoesAlone reports whether the replicas outside the proposed isr must lose their eligibility
// (KIP-966). That is so if isr reaches MinISR, if ReadBelowMinISR is set, or if one of them:
//   - blocks the leader from exposing the inherited records or deleting those below start;
//   - lacks committed records or reports itself unfit; or
//   - would lose acks=1 records if elected after a planned stop, or too many because it cannot write.
//
// A replica whose log has failed counts like one that is down. A leader whose own disk is stalled takes
// nobody's eligibility.
func (l *Leader) GoesAlone(isr []id.BrokerID, hw, start id.Offset) bool {
	return !l.Stalled && slices.ContainsFunc(slices.Concat(l.ISR, l.Eligible), func(b id.BrokerID) bool {
		f := l.Followers[b]
		if slices.Contains(isr, b) {
			return false
		}
		if commitsWithout := len(isr) >= l.MinISR || l.ReadBelowMinISR; commitsWithout || f == nil {
			return true
		}
		blocksReads := hw < l.Took && f.End < l.Took
		blocksDeletion := f.Start < start && !l.willDelete(b, f)
		incomplete := f.Unfit || f.HasFetched() && !f.failed && f.End < hw
		losesAcks := l.missesAcks(f, hw) || l.wouldLoseTooMuch(f, hw)
		return blocksReads || blocksDeletion || incomplete || losesAcks
	})
}

// willDelete reports whether a follower is expected to adopt a new log start offset soon. One that
// cannot append lags, but still deletes as long as it fetches.
func (l *Leader) willDelete(b id.BrokerID, f *Follower) bool {
	_, live := l.live(b)
	return !f.failed && (!l.lagging(b, f) || f.Leaving && live && l.Lag-f.fetched <= l.LagMax)
}

// Members returns the electable followers with their newest known broker epochs.
func (l *Leader) Members() []lease.Member {
	members := make([]lease.Member, 0, len(l.Followers))
	for b, f := range l.Followers {
		if l.Counts(b) {
			m := lease.Member{Broker: b, Epoch: f.Epoch}
			if row, ok := l.View.Broker(b); ok {
				m.Epoch = max(m.Epoch, row.Epoch)
			}
			members = append(members, m)
		}
	}
	return members
}

// Enough says that the ISR has min.insync.replicas.
func (l *Leader) Enough() bool {
	//plant:too-few return true
	return len(l.ISR) >= l.MinISR
}

// Acknowledges reports whether writes below the high watermark may be acknowledged: the ISR has
// MinISR members, and every electable follower has matched its log with the leader's. Until then
// one may hold extra records of a transaction that appears to need no marker here.
func (l *Leader) Acknowledges() bool {
	for b, f := range l.Followers {
		if f.End < 0 && l.Counts(b) {
			return false
		}
	}
	return l.Enough()
}

// HighWatermark returns the lowest synced end of the leader, the electable followers and those
// about to join the ISR. Below min.insync.replicas it is capped at Took (KIP-966): the previous
// leader may have exposed any inherited record, so all of them must become readable.
func (l *Leader) HighWatermark() id.Offset {
	hw := l.Synced
	//plant:leader-unsynced hw = l.End
	for b, f := range l.Followers {
		if f.End < hw && (l.Counts(b) || l.joining(b, f)) {
			hw = f.End
		}
	}
	if !l.Enough() && !l.ReadBelowMinISR {
		hw = min(hw, l.Took)
	}
	return hw
}

// joining reports whether a follower outside the ISR caught up recently, so that the high watermark
// waits for it (Partition.maybeIncrementLeaderHW).
func (l *Leader) joining(b id.BrokerID, f *Follower) bool {
	return f.everCaughtUp && !f.Leaving && l.eligible(b, f.Epoch) && l.Lag-f.caughtUp <= l.LagMax && !l.keepsOut(b, l.ISR)
}

// eligible reports whether a broker may join the ISR: it is live, and fetches with its current
// broker epoch (KIP-903). This is unrelated to Leader.Eligible.
func (l *Leader) eligible(b id.BrokerID, epoch id.BrokerEpoch) bool {
	row, ok := l.View.Broker(b)
	return ok && row.Liveness == state.Live && row.Epoch <= epoch
}

// Nearby returns the preferred read replica (KIP-392): the most advanced in-sync follower in rack
// that has offset and listener. It returns NoBroker if there is none or the leader is in rack.
func (l *Leader) Nearby(rack, listener string, offset id.Offset) id.BrokerID {
	best := id.NoBroker
	if self, ok := l.View.Broker(l.Self.Broker); !ok || self.Rack == rack {
		return best
	}
	for _, b := range l.Replicas {
		f, row := l.Followers[b], (*state.Broker)(nil)
		if f != nil && !f.Leaving && slices.Contains(l.ISR, b) && f.Start <= offset && offset <= f.End {
			row, _ = l.View.Broker(b)
		}
		if row == nil || row.Rack != rack || row.Liveness != state.Live ||
			!slices.ContainsFunc(row.Endpoints, func(e state.Endpoint) bool { return e.Listener == listener }) {
			continue
		}
		if best == id.NoBroker || f.End > l.Followers[best].End {
			best = b
		}
	}
	return best
}

// NextISR returns the desired ISR: the members that remain (see remaining), and the followers that join.
//
// A follower joins once it has reached the high watermark, Took and the leader's log start offset,
// with all tombstones. That requires the leader lease (mayServe), since otherwise an earlier leader
// may still be serving. A demoted broker joins only if it is needed.
func (l *Leader) NextISR(hw id.Offset, mayServe func() bool) []id.BrokerID {
	isr := l.remaining(hw)
	for _, b := range l.Replicas {
		f := l.Followers[b]
		if f == nil || f.Leaving || slices.Contains(l.ISR, b) || f.End < max(hw, l.Took) || f.Start < max(l.Start, l.Named) ||
			l.missesAcks(f, hw) || l.Lacks(b) || !l.eligible(b, f.Epoch) || l.lagging(b, f) || l.keepsOut(b, isr) {
			continue
		}
		if !mayServe() {
			break
		}
		isr = append(isr, b)
	}
	return isr
}

func (l *Leader) lagging(b id.BrokerID, f *Follower) bool {
	if row, ok := l.View.Broker(b); !ok || row.Liveness != state.Live {
		return true
	}
	if f.End >= l.End && f.fetched != 0 && l.Lag-f.fetched <= l.LagMax {
		return false
	}
	return !f.everCaughtUp || l.Lag-f.caughtUp > l.LagMax
}

// Epochs returns the broker epochs of isr's members, as known to this leader.
func (l *Leader) Epochs(isr []id.BrokerID) (epochs []id.BrokerEpoch) {
	for _, b := range isr {
		e := l.Self.Epoch
		if b != l.Self.Broker {
			e = l.Followers[b].Epoch
		}
		epochs = append(epochs, e)
	}
	return epochs
}

// LagClock measures follower lag. It follows Boot time, but advances at most maxStep between
// checks: a paused leader cannot serve fetches, so its pause must not count against followers.
type LagClock struct {
	maxStep time.Duration
	checked time.Duration // Boot time of the last check
	lag     time.Duration // reading at the last check
}

// NewLagClock returns a clock that starts at boot and advances by up to most between checks.
func NewLagClock(boot, most time.Duration) LagClock { return LagClock{most, boot, boot} }

// At converts a current Boot time. Readings go back by no more than the caller's own delay.
func (c *LagClock) At(boot time.Duration) time.Duration {
	return c.lag + min(boot-c.checked, c.maxStep)
}

// Check records that the broker was running at boot.
func (c *LagClock) Check(boot time.Duration) { c.lag, c.checked = c.At(boot), boot }

const (
	// syncsToCatchUp bounds the consecutive syncs that a follower needs to catch up: two fetches, each with a segment roll.
	syncsToCatchUp = 24
	// maxLagFactor bounds how far slow syncs extend replica.lag.time.max.ms.
	maxLagFactor = 5
)

// LagLimit extends replica.lag.time.max.ms while the leader's own syncs are slow: removing a follower that is no slower than its leader would cost
// redundancy and gain nothing.
func LagLimit(configured, lastSync time.Duration) time.Duration {
	return max(configured, min(syncsToCatchUp*lastSync, maxLagFactor*configured))
}

// Describe records what a follower's fetch says about its storage.
func (f *Follower) Describe(pos *Position) {
	f.Leaving, f.Unfit = pos.Leave, pos.Leave && !pos.Fit
	if f.failed = pos.Offset < 0 && f.cannotWrite(); !f.failed {
		f.Start = pos.LogStart
	}
	f.received = pos.Received
}

// Idle records a fetch, at that time of the lag clock, which found the follower caught up at the offset that it last reported.
func (f *Follower) Idle(at time.Duration) {
	f.caughtUp, f.everCaughtUp, f.fetched, f.fetchedEnd = max(f.caughtUp, at), true, max(f.fetched, at), f.End
}
