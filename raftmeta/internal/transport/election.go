package transport

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

// This file controls when a node campaigns, and for how long. It changes Raft's timeouts at run time, and watches
// the pre-votes and votes that pass through the transport to choose them.

const (
	// Never is a timeout that does not expire. Raft may double it.
	Never = 100 * 365 * 24 * time.Hour

	// electionOrderTimeout is how long TimeoutNowIf waits for Raft's main loop.
	electionOrderTimeout = 20 * time.Millisecond

	// firstHeartbeatLimit is how long a new leader may wait before its first heartbeat.
	firstHeartbeatLimit = 200 * time.Millisecond
)

// mayCampaign returns why this node must not start or continue an election, or nil.
func (t *Transport) mayCampaign() error {
	switch {
	case t.opts.Withdrawn():
		return errWithdrawn
	case t.isSuspended():
		return errSuspended
	case !t.opts.Permissions().MayCampaign():
		return recovery.ErrNotActive
	}
	return nil
}

// startTimersWhenPermitted keeps Raft's timers off until the node may campaign. Blocking its vote
// requests is not enough: a sole voter sends none, and a truncated or partly refetched log can end at
// a configuration in which this node was the sole voter.
//
// Raft checks for a leader as soon as the timeout is lowered, so the pauses are randomized like its
// own.
func (t *Transport) startTimersWhenPermitted() {
	e := t.election
	for t.sleep(e.short + rand.N(e.short)) {
		if t.opts.Permissions().MayCampaign() {
			e.mu.Lock()
			if !e.running {
				e.running = true
				e.setTimeoutLocked(shortTimeout)
			}
			e.mu.Unlock()
			return
		}
	}
}

// TimeoutNowIf starts an election if Raft's main loop becomes free soon, while cond holds. An order
// that stayed queued behind a slow disk could depose a healthy leader later.
func (t *Transport) TimeoutNowIf(cond func() bool) bool {
	deadline := time.Now().Add(electionOrderTimeout)
	for time.Now().Before(deadline) && cond() && t.mayCampaign() == nil {
		if t.deliver(localRPC(t.electionOrder()), time.After(time.Millisecond)) {
			return true
		}
	}
	return false
}

// SetTrailingLogs changes that setting of Raft without racing with changes of the timeouts.
func (t *Transport) SetTrailingLogs(entries uint64) error {
	t.election.mu.Lock()
	defer t.election.mu.Unlock()
	config := t.raft.ReloadableConfig()
	config.TrailingLogs = entries
	return t.raft.ReloadConfig(config)
}

// electionTimer adapts Raft's election timeout to the election's progress.
//
// An election takes up to four durable writes in series: term and vote, on the candidate and then
// on a voter. A timeout long enough for slow disks would delay every retry after a split vote. So
// the timeout is long only while the candidate can expect to win: from a quorum of pre-votes (or
// its first vote request) until a supporter rejects it. Safety never depends on it.
//
// Raft's election timeout is thus in one of three states:
//   - Never: until the node may campaign, or Raft leaves the follower state. It does not return to this state.
//   - Short: on a follower, a leader, and a candidate that is collecting pre-votes or has lost a supporter.
//   - Long: on a candidate that can expect to win.
//
// A round is one attempt to collect pre-votes, and a supporter is a voter that granted its pre-vote.
type electionTimer struct {
	r           Raft
	short, long time.Duration

	mu         sync.Mutex                  // also serializes changes of Raft's reloadable configuration
	running    bool                        // false while the timeouts are Never
	round      *raft.RequestPreVoteRequest // Raft sends the same request to all voters of a round
	supporters map[raft.ServerID]bool      // voters that granted this round's pre-vote
	rejectedIn uint64                      // the last term in which a supporter refused its vote
}

// timeoutLength selects one of the two timeouts of an electionTimer.
type timeoutLength int

const (
	shortTimeout timeoutLength = iota
	longTimeout
)

// preVoteRequested begins a round with its first request, unless Raft has reached that term meanwhile.
func (e *electionTimer) preVoteRequested(q *raft.RequestPreVoteRequest) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.round != q && q.Term > e.r.CurrentTerm() {
		e.round = q
		e.supporters = map[raft.ServerID]bool{}
		e.setTimeoutLocked(shortTimeout)
	}
}

// preVoteGranted must run before Raft sees the response: Raft starts the timer before it writes the
// new term.
func (e *electionTimer) preVoteGranted(q *raft.RequestPreVoteRequest, by raft.ServerID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.round != q || e.rejectedIn == q.Term {
		return
	}
	e.supporters[by] = true
	hasQuorum := len(e.supporters)+1 > e.voters()/2 // the candidate supports itself
	if hasQuorum {
		e.setTimeoutLocked(longTimeout)
	}
}

// voteRequested covers elections that skip the pre-vote: leadership transfers, and failover after a
// crash.
func (e *electionTimer) voteRequested(term uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.rejectedIn != term && e.campaigning(term) {
		e.setTimeoutLocked(longTimeout)
	}
}

// voteRejected shortens the timeout if the candidate relied on that voter. Without a pre-vote it relied on all.
func (e *electionTimer) voteRejected(term uint64, by raft.ServerID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	reliedOn := len(e.supporters) == 0 || e.supporters[by]
	if e.campaigning(term) && reliedOn {
		e.rejectedIn = term
		e.setTimeoutLocked(shortTimeout)
	}
}

// StateChanged must be called when Raft changes its state. It restores the short timeout after an
// election; Raft also limits leadership transfers by it. A new leader with a long heartbeat
// timeout sends heartbeats at once. The stream of a former leader is closed.
func (t *Transport) StateChanged() {
	if u := t.upstream.Load(); u != nil && u.term < t.raft.CurrentTerm() {
		u.close()
	}
	e := t.election
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.r.State() != raft.Candidate {
		e.round, e.supporters = nil, nil
		e.setTimeoutLocked(shortTimeout)
	} else if e.voters() == 1 { // a sole voter sends no requests
		e.setTimeoutLocked(longTimeout)
	}
	// Raft delays a term's first heartbeat by up to a fifth of the heartbeat timeout. A broker with a slow disk
	// learns of the new leader from it, and may have only lease.Settle to report before it is fenced.
	firstHeartbeatIsLate := t.opts.HeartbeatTimeout/5 > firstHeartbeatLimit
	if e.r.State() == raft.Leader && firstHeartbeatIsLate {
		e.reloadAndNotifyLocked(e.r.ReloadableConfig())
	}
}

func (e *electionTimer) voters() (n int) {
	for _, s := range servers(e.r) {
		if s.Suffrage == raft.Voter {
			n++
		}
	}
	return n
}

func (e *electionTimer) campaigning(term uint64) bool {
	return e.r.State() == raft.Candidate && e.r.CurrentTerm() == term
}

// setTimeoutLocked selects the long or the short timeout. Only a candidate gets the long one. ReloadConfig fails
// only for a timeout below the heartbeat timeout.
func (e *electionTimer) setTimeoutLocked(length timeoutLength) {
	// A node can be ordered to campaign before its timers have started.
	e.running = e.running || e.r.State() != raft.Follower
	if !e.running {
		return
	}
	config := e.r.ReloadableConfig()
	candidate := e.r.State() == raft.Candidate
	timeout := e.short
	if length == longTimeout && candidate {
		timeout = max(timeout, e.long)
	}
	if config.ElectionTimeout == timeout {
		return
	}
	config.HeartbeatTimeout = e.short
	config.ElectionTimeout = timeout
	if candidate { // restart its running election timer
		e.reloadAndNotifyLocked(config)
		return
	}
	_ = e.r.ReloadConfig(config)
}

// reloadAndNotifyLocked sets a valid configuration. Raft notifies its main loop only when the heartbeat
// timeout decreases, so that is raised first.
func (e *electionTimer) reloadAndNotifyLocked(config raft.ReloadableConfig) {
	raised := config
	raised.HeartbeatTimeout++
	raised.ElectionTimeout++
	_ = e.r.ReloadConfig(raised)
	_ = e.r.ReloadConfig(config)
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(
	to raft.ServerID, a raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse,
) error {
	timer := t.election
	timer.preVoteRequested(q)
	if err := t.mayCampaign(); err != nil {
		return err
	}
	err := t.NetworkTransport.RequestPreVote(to, a, q, r)
	if err == nil && r.Granted {
		timer.preVoteGranted(q, to)
	}
	return err
}

// RequestVote implements raft.Transport. It repeats the request while the election lasts, because
// the voter's disk may take longer than rpcTimeout. A voter responds to a repeated request without
// writing.
func (t *Transport) RequestVote(
	to raft.ServerID, a raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse,
) error {
	timer := t.election
	timer.voteRequested(q.Term)
	for {
		if err := t.mayCampaign(); err != nil {
			timer.voteRejected(q.Term, to)
			return err
		}
		err := t.NetworkTransport.RequestVote(to, a, q, r)
		if err == nil && !r.Granted {
			timer.voteRejected(q.Term, to)
		}
		if err == nil || !t.sleep(retryInterval) || !timer.campaigning(q.Term) {
			return err
		}
	}
}
