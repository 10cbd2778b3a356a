package raftmeta

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// electionTimer adapts Raft's election timeout to the election's progress.
//
// An election takes up to four durable writes in series: term and vote, on the candidate and then on a voter. A timeout long
// enough for slow disks would delay every retry after a split vote. So the timeout is long only while the candidate can expect
// to win: from a quorum of pre-votes (or its first vote request) until a supporter rejects it. Safety never depends on it.
type electionTimer struct {
	r    *raft.Raft
	long time.Duration

	mu         sync.Mutex                  // also serializes changes of Raft's reloadable configuration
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

// preVoteGranted must run before Raft sees the response: Raft starts the timer before it writes the new term.
func (e *electionTimer) preVoteGranted(q *raft.RequestPreVoteRequest, by raft.ServerID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.round != q || e.rejectedIn == q.Term {
		return
	}
	e.supporters[by] = true
	if len(e.supporters)+1 > len(votersOf(e.r))/2 {
		e.extendLocked(true)
	}
}

// voteRequested covers elections that skip the pre-vote: leadership transfers, and failover after a crash.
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

// stateChanged restores the short timeout after an election; Raft also limits leadership transfers by it.
func (e *electionTimer) stateChanged() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.r.State() != raft.Candidate {
		e.round, e.supporters = nil, nil
		e.extendLocked(false)
	} else if len(votersOf(e.r)) == 1 { // a sole voter sends no requests
		e.extendLocked(true)
	}
}

func (e *electionTimer) campaigning(term uint64) bool {
	return e.r.State() == raft.Candidate && e.r.CurrentTerm() == term
}

// extendLocked selects the long or the short timeout. ReloadConfig fails only for one below the heartbeat timeout.
func (e *electionTimer) extendLocked(extend bool) {
	k := e.r.ReloadableConfig()
	timeout, candidate := k.HeartbeatTimeout, e.r.State() == raft.Candidate
	if extend && candidate {
		timeout = max(timeout, e.long)
	}
	if k.ElectionTimeout == timeout {
		return
	}
	k.ElectionTimeout = timeout
	if candidate { // Raft restarts a running election timer only when the heartbeat timeout decreases
		raised := k
		raised.HeartbeatTimeout++
		raised.ElectionTimeout++
		_ = e.r.ReloadConfig(raised)
	}
	_ = e.r.ReloadConfig(k)
}

// RequestPreVote implements raft.WithPreVote.
func (p *port) RequestPreVote(to raft.ServerID, a raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	timer := p.election.Load()
	if timer != nil {
		timer.preVoteRequested(q)
	}
	if err := p.t.mayCampaign(); err != nil {
		return err
	}
	err := p.NetworkTransport.RequestPreVote(to, a, q, r)
	if timer != nil && err == nil && r.Granted {
		timer.preVoteGranted(q, to)
	}
	return err
}

// RequestVote implements raft.Transport. It repeats the request while the election lasts, because the voter's disk may take longer
// than rpcTimeout. A voter responds to a repeated request without writing.
func (p *port) RequestVote(to raft.ServerID, a raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	timer := p.election.Load()
	if timer == nil {
		if err := p.t.mayCampaign(); err != nil {
			return err
		}
		return p.NetworkTransport.RequestVote(to, a, q, r)
	}
	timer.voteRequested(q.Term)
	for {
		if err := p.t.mayCampaign(); err != nil {
			timer.voteRejected(q.Term, to)
			return err
		}
		err := p.NetworkTransport.RequestVote(to, a, q, r)
		if err == nil && !r.Granted {
			timer.voteRejected(q.Term, to)
		}
		if err == nil || !p.pauseBeforeRetry() || !timer.campaigning(q.Term) {
			return err
		}
	}
}

// campaignIfNewAndAlone starts the first election of a single-voter cluster without waiting for the heartbeat timeout.
// The log then holds only the bootstrap configuration, so there is no leader to wait for.
func (n *Node) campaignIfNewAndAlone() {
	i := n.inst.Load()
	i.p.timeoutNow(func() bool {
		if i.r.State() != raft.Follower || i.r.LastIndex() != 1 {
			return false
		}
		members := n.Members()
		return len(members) == 1 && members[0].ID == n.cfg.ID
	})
}

// mayCampaign returns why this node must not request votes, or nil.
func (t *transport) mayCampaign() error {
	switch {
	case t.withdrawn():
		return errWithdrawn
	case t.mayStand != nil && !t.mayStand():
		return errNotWhole
	}
	return nil
}
