package zookeeper

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// maxDelay limits how much later than on ZooKeeper a member learns of a change, and how long a
// generation's claims and offset reads wait for previous owners. It leaves 0.5 s of the promised 2 s
// for metadata commits.
const maxDelay = 1500 * time.Millisecond

// Batching of changes into generations. Config.Silence, if set, reports how long a ZooKeeper session has been idle.
const (
	SettleAfter    = 300 * time.Millisecond // quiet time after the last change
	settleInBurst  = 800 * time.Millisecond // the same in a burst of joins, or of expiries without Config.Silence
	SettleAtMost   = 3 * time.Second        // a join this soon after a generation is part of a burst
	SilenceBeat    = 100 * time.Millisecond // polling interval of Config.Silence
	CompleteWithin = 10 * time.Second       // a generation counts as complete this long after its publication
)

// claimsQuiet is the time after which a rebalancing member is no longer expected to make its next claim.
// The claims so far then count as evidence of the assignor, and complete a generation whose other claims
// may never come.
const claimsQuiet = time.Second

// Upper limits of the time for which a request is parked. The session timeout and maxDelay usually end it sooner.
const (
	JoinBound  = 13 * time.Second
	ClaimBound = 8 * time.Second
	// FetchBound applies to OffsetFetch. If a JVM consumer found the coordinator on the first broker that
	// it asked, it times out after 3 s and retries forever (ClientUtils.channelToOffsetManager).
	FetchBound = 2 * time.Second
	// abortBound extends the wait while the transaction that blocks it is aborted.
	abortBound = 300 * time.Millisecond
)

// deadline returns when a request must be answered. ZooKeeper's C client sends no pings while a request
// is outstanding, and tolerates a third of the session timeout. A quarter leaves time for a commit.
func (tm *term) deadline(h *parked, bound time.Duration) time.Duration {
	if s, ok := tm.View.Session(h.session); ok {
		bound = min(bound, time.Duration(s.TimeoutMs)*time.Millisecond/4)
	}
	return h.since + bound
}

// limitHandover bounds a request that waits for another consumer's release. All such requests of a
// generation share one window, so that delays do not add up over partitions and retries.
func (rq *requests) limitHandover(h *parked) {
	// Without generations, only the passage of time shows that this is another rebalance.
	isLaterRebalance := !rq.usesGenerations() && rq.Now > rq.handoverEnds+CompleteWithin
	if rq.handoverEnds == 0 || isLaterRebalance {
		rq.handoverEnds = rq.Now + maxDelay
	}
	h.until = min(h.until, rq.handoverEnds)
}

// silent reports whether a session has missed a ping. Clients send one every third of their timeout.
func (tm *term) silent(session id.SessionID) bool {
	s, ok := tm.View.Session(session)
	if !ok || tm.cfg.Silence == nil {
		return false
	}
	return tm.cfg.Silence(session) > time.Duration(s.TimeoutMs)*time.Millisecond/2
}

// mayStayParked reports whether a registration may wait any longer, and schedules the next check. Past its
// deadline, that requires a client that keeps sending pings.
func (rq *requests) mayStayParked(h *parked) bool {
	rq.sched.wake(max(h.until, rq.Now+SilenceBeat))
	return rq.Now < h.until || !rq.silent(h.session)
}
