package replication

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file records what a leader learns from its followers' fetches, and decides who lags.
//
// A follower was caught up at a time if it now has all records that the leader had then. It lags if that time is
// more than Leader.LagMax ago. Times are readings of the LagClock, except for Follower.sent.

// Follower is the leader's record of a follower (kafka.cluster.Replica).
type Follower struct {
	Epoch        id.BrokerEpoch // of its last fetch; 0 before the first
	End          id.Offset      // synced log end offset, or -1 if unknown, as before its first fetch in this epoch
	Start        id.Offset      // of its log
	Leaving      bool           // it has a storage problem, and asked to leave the ISR
	Unfit        bool           // it is Leaving, and has not said that it may stay eligible because it only cannot write (Position.Fit)
	Stopping     bool           // it has announced a controlled shutdown
	failed       bool           // its log is closed, but has kept what it reported before: End and Start remain valid
	fromLogStart bool           // replicated from this leader's log start, with tombstones kept for it since
	received     id.Offset      // Position.Received of its last fetch

	caughtUp     time.Duration // when it was last caught up; valid if everCaughtUp
	everCaughtUp bool
	fetched      time.Duration // when its last fetch arrived or stopped waiting; 0 if none
	fetchedEnd   id.Offset     // the leader's log end then
	sent         time.Duration // its own Boot time at its last fetch
}

// Newer reports whether a fetch is at least as recent as the last one, and if so records its time.
func (f *Follower) Newer(epoch id.BrokerEpoch, sent time.Duration) bool {
	switch {
	case epoch < f.Epoch:
		return false // an earlier process sent it
	case epoch == f.Epoch && sent < f.sent:
		return false // a later fetch has overtaken it; times of different epochs are not comparable
	}
	f.sent = sent
	return true
}

// HasFetched reports whether the follower has fetched in this leader epoch.
func (f *Follower) HasFetched() bool { return f.fetched != 0 }

func (f *Follower) setCaughtUp(at time.Duration) {
	f.caughtUp = at
	f.everCaughtUp = true
}

// Track makes Followers match Replicas. ISR members start as caught up.
func (l *Leader) Track() {
	for _, b := range l.Replicas {
		if b != l.Self.Broker && l.Followers[b] == nil {
			f := &Follower{End: -1}
			if slices.Contains(l.ISR, b) {
				f.setCaughtUp(l.Lag)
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
	if restarted := from.Epoch > f.Epoch && f.Epoch != 0; restarted {
		// It may have lost data, so only what this fetch has already described remains.
		*f = Follower{End: -1, Start: f.Start, Leaving: f.Leaving, Unfit: f.Unfit, Stopping: f.Stopping,
			failed: f.failed, received: f.received, sent: f.sent}
	}
	f.Epoch = from.Epoch
	if f.failed { // the fetch has no offset, and End remains valid
		f.fetched = l.Lag
		f.fromLogStart = false
		return
	}
	switch {
	case offset < f.End: // it truncated, so earlier progress is void
		f.caughtUp = 0
		f.everCaughtUp = false
	case offset >= l.End:
		f.setCaughtUp(l.Lag)
	case f.HasFetched() && offset >= f.fetchedEnd: // it has all that the leader had at its previous fetch
		f.setCaughtUp(max(f.caughtUp, f.fetched))
	}
	hasLog := offset >= 0
	// A follower that holds nothing above the leader's log start cannot have missed a tombstone. That stays
	// true for as long as its log only grows and compaction waits for it (Leader.DeletesTo).
	held := max(offset, f.received) // unsynced records need their tombstones too
	begins := held <= l.Start
	continues := f.fromLogStart && held >= f.End
	f.fromLogStart = hasLog && (begins || continues)
	f.End = offset
	f.fetched = l.Lag
	f.fetchedEnd = l.End
}

// Describe records what a follower's fetch says about its storage.
func (f *Follower) Describe(pos *Position) {
	f.Leaving = pos.Leave
	f.Unfit = pos.Leave && !pos.Fit
	f.failed = pos.Offset < 0 && f.cannotWrite()
	if !f.failed {
		f.Start = pos.LogStart
	}
	f.received = pos.Received
}

// Idle records a fetch, at that time of the lag clock, which found the follower caught up at the offset that it
// last reported.
func (f *Follower) Idle(at time.Duration) {
	f.setCaughtUp(max(f.caughtUp, at))
	f.fetched = max(f.fetched, at)
	f.fetchedEnd = f.End
}

// Parked records that the follower's last fetch, sent at its Boot time sent, waited at the leader
// until now. It was caught up throughout, so the wait does not count as lag.
func (l *Leader) Parked(from lease.Member, sent time.Duration) {
	f := l.Followers[from.Broker]
	switch {
	case f == nil:
		return // it is no longer a replica
	case f.Epoch != from.Epoch || f.sent != sent:
		return // a later fetch has arrived
	case !f.everCaughtUp || f.failed:
		return // it was not waiting at the end of the log
	}
	f.caughtUp = l.Lag
	f.fetched = l.Lag
	f.fetchedEnd = l.End
}

// lagging reports whether a follower is too far behind to be in the ISR.
func (l *Leader) lagging(b id.BrokerID, f *Follower) bool {
	if row, ok := l.View.Broker(b); !ok || row.Liveness != state.Live {
		return true
	}
	isFetching := f.HasFetched() && l.Lag-f.fetched <= l.LagMax
	if f.End >= l.End && isFetching {
		return false // it has every record, however long ago the last was written
	}
	return !f.everCaughtUp || l.Lag-f.caughtUp > l.LagMax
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
func (c *LagClock) Check(boot time.Duration) {
	c.lag = c.At(boot)
	c.checked = boot
}

const (
	// syncsToCatchUp bounds the consecutive syncs that a follower needs to catch up: two fetches, each
	// with a segment roll.
	syncsToCatchUp = 24
	// maxLagFactor bounds how far slow syncs extend replica.lag.time.max.ms.
	maxLagFactor = 5
)

// LagLimit extends replica.lag.time.max.ms while the leader's own syncs are slow: removing a follower that is
// no slower than its leader would cost redundancy and gain nothing.
func LagLimit(configured, lastSync time.Duration) time.Duration {
	return max(configured, min(syncsToCatchUp*lastSync, maxLagFactor*configured))
}
