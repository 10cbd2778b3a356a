// Package replication is what the leader of a partition decides: who is in sync, how far the high watermark may rise, and which transactions
// it ends; and what a follower does with a fetch response. PURE: package partition has the locks and the clocks, integration/simulate a
// cluster in one thread.
package replication

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Leader is what a leader decides on: how things are at one moment. Only Followers is written to.
type Leader struct {
	Self      lease.Member
	Replicas  []id.BrokerID
	ISR       []id.BrokerID
	Eligible  []id.BrokerID // out of the ISR, and may lead when nobody of it lives
	Asked     []id.BrokerID // an ISR that was proposed, and may yet be true; nil: none
	Followers map[id.BrokerID]*Follower

	Start, End  id.Offset // of the log
	DeletesFrom id.Offset // compaction has dropped deletes and markers below
	Synced      id.Offset // up to where it counts for replication
	Took        id.Offset // log end when the leader took over: the high watermark is not shown below it
	Named       id.Offset // where followers are told to begin, if that is above Start
	Unagreed    id.Offset // log start when the leader took over, as long as nothing is shown because it is not agreed; else 0

	MinISR int           // min.insync.replicas
	Lag    time.Duration // the time that followers are measured by
	LagMax time.Duration // replica.lag.time.max.ms
	View   *state.View

	AcksOneEnd      id.Offset // end of the acks=1 writes that are acknowledged or waiting to be
	Stopping        bool      // this broker is in a controlled shutdown
	ReadBelowMinISR bool      // the high watermark advances with fewer than MinISR in sync, so no replica remains eligible
}

// Follower is what a leader knows of one (kafka.cluster.Replica).
type Follower struct {
	Epoch    id.BrokerEpoch // of its last fetch; 0 before the first
	End      id.Offset      // what it has, synced; -1: unknown
	Start    id.Offset      // of its log
	Leaving  bool           // it asked to be taken out of the ISR
	Unfit    bool           // it is Leaving, and has not said that it may stay eligible (Position.Fit)
	Stopping bool           // it has announced a controlled shutdown
	filled   bool           // it has had this leader's log from the start on, and compaction has waited for it since

	caughtUp     time.Duration // when it last had all; valid if everCaughtUp
	everCaughtUp bool
	fetched      time.Duration // when its last fetch came, or the end of its being parked; 0: none
	fetchedEnd   id.Offset     // the leader's log end then
	sent         time.Duration // its own Boot time at its last fetch
}

// Newer says whether a fetch was sent after the last one that was noted, and notes it.
func (f *Follower) Newer(epoch id.BrokerEpoch, sent time.Duration) bool {
	if epoch < f.Epoch || epoch == f.Epoch && sent < f.sent {
		return false
	}
	f.sent = sent
	return true
}

// HasFetched says whether it has fetched in this leadership.
func (f *Follower) HasFetched() bool { return f.fetched != 0 }

// Track keeps one Follower for each other replica. A member of the ISR was caught up when it became one.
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

// Fetched takes in what a follower's fetch says, at its receipt: it has synced everything below offset, and its log has not parted from the
// leader's.
func (l *Leader) Fetched(from lease.Member, offset id.Offset) {
	f := l.Followers[from.Broker]
	if f == nil || from.Epoch < f.Epoch {
		return // not a replica, or a dead incarnation
	}
	if from.Epoch > f.Epoch && f.Epoch != 0 {
		*f = Follower{End: -1, sent: f.sent, Start: f.Start, Stopping: f.Stopping} // a new incarnation: what its disk kept is not known
	}
	switch {
	case offset < f.End: // it was cut: whatever it had, nobody waits for it
		f.caughtUp, f.everCaughtUp = 0, false
	case offset >= l.End:
		f.caughtUp, f.everCaughtUp = l.Lag, true
	case f.fetched != 0 && offset >= f.fetchedEnd:
		f.caughtUp, f.everCaughtUp = max(f.caughtUp, f.fetched), true
	}
	f.filled = offset >= 0 && (offset <= l.Start || f.filled && offset >= f.End)
	f.Epoch, f.End, f.fetched, f.fetchedEnd = from.Epoch, offset, l.Lag, l.End
}

// Lacks says whether a follower's log may lack deletes or transactions' markers that compaction has dropped here. With what they ended it would show deleted
// and aborted records, so it has to take this log from the start on.
func (l *Leader) Lacks(b id.BrokerID) bool {
	f := l.Followers[b]
	return f != nil && f.HasFetched() && f.End < l.DeletesFrom && !f.filled
}

// DeletesTo is up to where compaction may drop deletes and markers: all live followers with a log have them. The others are not waited for, and are filled
// from the start on if they come back without.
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

// CommonStart is how far all followers that count have raised their log start, up to a limit.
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
	return row, ok && row.Liveness == state.Live && !(f.HasFetched() && f.End < 0)
}

// Parked says that a follower's last fetch, sent at its Boot time sent, was parked until now: it had all until then, and what it does next
// is measured from here. The leader's own wait is no lag.
func (l *Leader) Parked(from lease.Member, sent time.Duration) {
	f := l.Followers[from.Broker]
	if f == nil || f.Epoch != from.Epoch || f.sent != sent || !f.everCaughtUp {
		return
	}
	f.caughtUp, f.fetched, f.fetchedEnd = l.Lag, l.Lag, l.End
}

// Counts says whether a broker is in the ISR as the leader must count it: from the moment it was asked to be added until its removal is
// answered (KIP-497). So does a replica that is eligible (KIP-966), for it may lead next, as they may.
func (l *Leader) Counts(b id.BrokerID) bool {
	//plant:eligible-uncounted return slices.Contains(l.ISR, b) || slices.Contains(l.Asked, b)
	//plant:asked-uncounted return slices.Contains(l.ISR, b) || slices.Contains(l.Eligible, b)
	return slices.Contains(l.ISR, b) || slices.Contains(l.Eligible, b) || slices.Contains(l.Asked, b)
}

// GoesAlone says whether the partition has to go on without those who are eligible, or would be by leaving the ISR: enough are in the next one, or one
// of them keeps this leader from showing what it took over, or from deleting what is below start. Or one is not what the metadata takes it for: it lacks
// committed records, or says itself that it is unfit. Or electing one after a planned stop would lose acks=1 records.
func (l *Leader) GoesAlone(isr []id.BrokerID, hw, start id.Offset) bool {
	return slices.ContainsFunc(slices.Concat(l.ISR, l.Eligible), func(b id.BrokerID) bool {
		f := l.Followers[b]
		return !slices.Contains(isr, b) && (len(isr) >= l.MinISR || l.ReadBelowMinISR || f == nil || f.Unfit || l.missesAcks(f, hw) || f.HasFetched() && f.End < hw ||
			hw < l.Took && f.End < l.Took || f.Start < start && !l.willDelete(b, f))
	})
}

// willDelete says that a follower is soon to take over a log start. One that cannot write records lags, but deletes as long as it fetches.
func (l *Leader) willDelete(b id.BrokerID, f *Follower) bool {
	_, live := l.live(b)
	return !l.lagging(b, f) || f.Leaving && live && l.Lag-f.fetched <= l.LagMax
}

// Members are the others that count.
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

// Acknowledges says that writes below the high watermark may be acknowledged. Enough are in sync, and all who may lead next have matched their
// logs with this one. Before that, one of them may have more than this log: records of a transaction that seems to need no marker here.
func (l *Leader) Acknowledges() bool {
	for b, f := range l.Followers {
		if f.End < 0 && l.Counts(b) {
			return false
		}
	}
	return l.Enough()
}

// HighWatermark is how far the high watermark may rise: as far as every member of the ISR that counts has synced, and any follower that is
// about to join (so that it can join). Without min.insync.replicas it rises no further than to what this leader took over (KIP-966): nobody
// knows how much of that the leader before had shown, so all of it is.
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

// joining: a follower out of the ISR that is nearly caught up is waited for (Partition.maybeIncrementLeaderHW).
func (l *Leader) joining(b id.BrokerID, f *Follower) bool {
	return f.everCaughtUp && !f.Leaving && l.eligible(b, f.Epoch) && l.Lag-f.caughtUp <= l.LagMax
}

// eligible: a broker may be added to an ISR if the metadata holds it live, in the incarnation that fetches (KIP-903).
func (l *Leader) eligible(b id.BrokerID, epoch id.BrokerEpoch) bool {
	row, ok := l.View.Broker(b)
	return ok && row.Liveness == state.Live && row.Epoch <= epoch
}

// Nearby is the replica that a consumer in a rack should read an offset from (KIP-392): the in-sync one there that has most. NoBroker: this leader,
// which is in the rack itself, or nobody there has the offset. listener is how the consumer reaches brokers.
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

// NextISR is who should be in the ISR. Members that were not caught up for LagMax, that the metadata holds dead, or that ask for it or lack deletes
// (while enough remain) leave. One that is unfit and keeps this leader from showing its log start leaves in any case.
// A follower that has all up to the high watermark and to what was taken over, deletes too, and has deleted what is
// deleted here, joins. Only a leader that may serve lets a follower join: before that, an earlier one may still be serving.
func (l *Leader) NextISR(hw id.Offset, mayServe func() bool) []id.BrokerID {
	isr := slices.DeleteFunc(slices.Clone(l.ISR), func(b id.BrokerID) bool {
		f := l.Followers[b]
		return f != nil && l.lagging(b, f)
	})
	for _, b := range l.Replicas {
		if f := l.Followers[b]; f != nil && ((f.Leaving && !l.mustStay(f, isr) || l.Lacks(b)) && len(isr) > l.MinISR || f.Unfit && max(f.Start, 0) < l.Unagreed) {
			isr = slices.DeleteFunc(isr, func(m id.BrokerID) bool { return m == b })
		}
	}
	for _, b := range l.Replicas {
		f := l.Followers[b]
		if f == nil || f.Leaving || slices.Contains(l.ISR, b) || f.End < max(hw, l.Took) || f.Start < max(l.Start, l.Named) ||
			l.missesAcks(f, hw) || l.Lacks(b) || !l.eligible(b, f.Epoch) || l.lagging(b, f) {
			continue
		}
		if !mayServe() {
			break
		}
		isr = append(isr, b)
	}
	return isr
}

// needed says that a follower has to stay, although it cannot write. Too few others of the ISR are known to have what this leader took over.
// If they cannot write either, this leader could show those records only by going on alone. Who is known to lack them is not needed.
func (l *Leader) mustStay(f *Follower, isr []id.BrokerID) bool {
	if f.Unfit || f.HasFetched() && f.End < l.Took {
		return false
	}
	have := 0
	for _, b := range isr {
		if other := l.Followers[b]; other != f && (b == l.Self.Broker || other != nil && !other.Unfit && other.End >= l.Took) {
			have++
		}
	}
	return have < l.MinISR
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

// Epochs are the incarnations of an ISR, as far as this leader knows them.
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

// LagClock is the time that followers are measured by. It is Boot time, of which a stretch without a check counts as no more than most: a
// broker that was starved, frozen or suspended could not answer fetches either, and their absence says nothing.
type LagClock struct {
	maxStep time.Duration
	checked time.Duration // Boot time of the last check
	lag     time.Duration // what this clock said then
}

// NewLagClock begins at a Boot time.
func NewLagClock(boot, most time.Duration) LagClock { return LagClock{most, boot, boot} }

// At is the time at a Boot time that was just read. It never goes back by more than its callers' own delay.
func (c *LagClock) At(boot time.Duration) time.Duration {
	return c.lag + min(boot-c.checked, c.maxStep)
}

// Check says that the broker runs.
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
	f.Start, f.Leaving, f.Unfit = pos.LogStart, pos.Leave, pos.Leave && !pos.Fit
}

// Idle records a fetch, at that time of the lag clock, which found the follower caught up at the offset that it last reported.
func (f *Follower) Idle(at time.Duration) {
	f.caughtUp, f.everCaughtUp, f.fetched, f.fetchedEnd = max(f.caughtUp, at), true, max(f.fetched, at), f.End
}
