package transport

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

const (
	// Never is a timeout that does not expire. Raft may double it.
	Never = 100 * 365 * 24 * time.Hour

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
				e.extendLocked(false)
			}
			e.mu.Unlock()
			return
		}
	}
}

// TimeoutNowIf starts an election if Raft's main loop becomes free soon, while cond holds. An order
// that stayed queued behind a slow disk could depose a healthy leader later.
func (t *Transport) TimeoutNowIf(cond func() bool) bool {
	for end := time.Now().Add(electionOrderTimeout); time.Now().Before(end) && cond() && t.mayCampaign() == nil; {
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
	k := t.raft.ReloadableConfig()
	k.TrailingLogs = entries
	return t.raft.ReloadConfig(k)
}

// electionTimer adapts Raft's election timeout to the election's progress.
//
// An election takes up to four durable writes in series: term and vote, on the candidate and then
// on a voter. A timeout long enough for slow disks would delay every retry after a split vote. So
// the timeout is long only while the candidate can expect to win: from a quorum of pre-votes (or
// its first vote request) until a supporter rejects it. Safety never depends on it.
type electionTimer struct {
	r           Raft
	short, long time.Duration

	mu         sync.Mutex                  // also serializes changes of Raft's reloadable configuration
	running    bool                        // false while the timeouts are Never
	round      *raft.RequestPreVoteRequest // Raft sends the same request to all voters of a round
	supporters map[raft.ServerID]bool      // voters that granted this round's pre-vote
	rejectedIn uint64                      // the last term in which a supporter refused its vote
}

func (e *electionTimer) preVoteRequested(q *raft.RequestPreVoteRequest) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.round != q && q.Term > e.r.CurrentTerm() {
		e.round, e.supporters = q, map[raft.ServerID]bool{}
		e.extendLocked(false)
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
	if len(e.supporters)+1 > e.voters()/2 {
		e.extendLocked(true)
	}
}

// voteRequested covers elections that skip the pre-vote: leadership transfers, and failover after a
// crash.
func (e *electionTimer) voteRequested(term uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.rejectedIn != term && e.campaigning(term) {
		e.extendLocked(true)
	}
}

func (e *electionTimer) voteRejected(term uint64, by raft.ServerID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.campaigning(term) && (len(e.supporters) == 0 || e.supporters[by]) {
		e.rejectedIn = term
		e.extendLocked(false)
	}
}

// StateChanged must be called when Raft changes its state. It restores the short timeout after an
// election; Raft also limits leadership transfers by it. A new leader with a long heartbeat
// timeout sends heartbeats at once.
func (t *Transport) StateChanged() {
	e := t.election
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.r.State() != raft.Candidate {
		e.round, e.supporters = nil, nil
		e.extendLocked(false)
	} else if e.voters() == 1 { // a sole voter sends no requests
		e.extendLocked(true)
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

// extendLocked selects the long or the short timeout. ReloadConfig fails only for one below the
// heartbeat timeout.
func (e *electionTimer) extendLocked(extend bool) {
	// A node can be ordered to campaign before its timers have started.
	if e.running = e.running || e.r.State() != raft.Follower; !e.running {
		return
	}
	k := e.r.ReloadableConfig()
	timeout, candidate := e.short, e.r.State() == raft.Candidate
	if extend && candidate {
		timeout = max(timeout, e.long)
	}
	if k.ElectionTimeout == timeout {
		return
	}
	k.HeartbeatTimeout, k.ElectionTimeout = e.short, timeout
	if candidate { // restart its running election timer
		e.reloadAndNotifyLocked(k)
		return
	}
	_ = e.r.ReloadConfig(k)
}

// reloadAndNotifyLocked sets a valid configuration. Raft notifies its main loop only when the heartbeat
// timeout decreases, so that is raised first.
func (e *electionTimer) reloadAndNotifyLocked(k raft.ReloadableConfig) {
	raised := k
	raised.HeartbeatTimeout++
	raised.ElectionTimeout++
	_ = e.r.ReloadConfig(raised)
	_ = e.r.ReloadConfig(k)
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(to raft.ServerID, a raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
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
func (t *Transport) RequestVote(to raft.ServerID, a raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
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
