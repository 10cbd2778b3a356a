package raftmeta

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

// An early election replaces a leader that is known to be dead, without waiting for Raft's timers. All
// survivors learn of the death at about the same time, and a split vote would cost seconds. A voter
// therefore first collects promises from a quorum. A promise says that its sender backs no other
// candidate for promiseTTL. The election itself is Raft's, so safety depends on none of this.

const (
	promiseRound         = 100 * time.Millisecond // timeout of one round of promise requests
	promiseTTL           = time.Second            // how long a promise binds a voter
	promiseStagger       = 20 * time.Millisecond  // between the first rounds of two voters
	promiseRetry         = 10 * time.Millisecond  // a failed round is retried after 1 to 2 times this
	earlyElectionTimeout = 5 * time.Second        // then the election is left to Raft's timers
)

// EarlyElection campaigns in early elections, and gives this voter's promises. It is safe for concurrent use.
type EarlyElection struct {
	n        *Node
	promises promises
	electing bool // run is running; guarded by Node.mu, so that no run starts after Node.Stop
}

// candidacy is the request of MethodPromise.
type candidacy struct {
	term                uint64 // of the dead leader
	lastTerm, lastIndex uint64 // of the candidate's log
	dead                id.DirectoryID
}

func (c candidacy) encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, c.term)
	b = binary.BigEndian.AppendUint64(b, c.lastTerm)
	b = binary.BigEndian.AppendUint64(b, c.lastIndex)
	return append(b, c.dead...)
}

func decodeCandidacy(p []byte) (c candidacy, err error) {
	// Three numbers of 8 bytes precede the dead leader's ID, which is not empty.
	if len(p) < 25 || len(p) > 1024 {
		return c, fmt.Errorf("%w: candidacy of %d bytes", errBadRequest, len(p))
	}
	return candidacy{
		term:      binary.BigEndian.Uint64(p),
		lastTerm:  binary.BigEndian.Uint64(p[8:]),
		lastIndex: binary.BigEndian.Uint64(p[16:]),
		dead:      id.DirectoryID(p[24:]),
	}, nil
}

// raftStatus is the local Raft state against which a candidacy is checked.
type raftStatus struct {
	state               raft.RaftState
	term                uint64
	leader              id.DirectoryID
	lastTerm, lastIndex uint64
}

func (el *EarlyElection) raftStatus() raftStatus {
	r := el.n.inst.Load().r
	_, leader := r.LeaderWithID()
	// Only Stats exposes the last entry's term. This runs only during a failover.
	lastTerm, _ := strconv.ParseUint(r.Stats()["last_log_term"], 10, 64)
	return raftStatus{r.State(), r.CurrentTerm(), id.DirectoryID(leader), lastTerm, r.LastIndex()}
}

// lacksLeader reports whether the voter follows in c's term and knows no leader but the dead one.
func (f raftStatus) lacksLeader(c candidacy) bool {
	return f.state == raft.Follower && f.term == c.term && (f.leader == "" || f.leader == c.dead)
}

// promises records which candidate this voter backs in an early election.
type promises struct {
	mu    sync.Mutex
	to    id.DirectoryID
	until time.Time
}

// promise backs a candidate if this voter also lacks a leader, the candidate's log is up to date,
// and no other candidate holds a promise. Promises only avoid split votes; safety does not depend
// on them.
func (p *promises) promise(from id.DirectoryID, c candidacy, f raftStatus, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	candidateEnd := recovery.EntryID{Index: c.lastIndex, Term: c.lastTerm}
	switch {
	case !f.lacksLeader(c):
		return false // no election is needed, or one has begun
	case candidateEnd.Before(recovery.EntryID{Index: f.lastIndex, Term: f.lastTerm}):
		return false // this voter would refuse its vote
	case p.to != from && now.Before(p.until):
		return false // another candidate holds the promise
	}
	p.to = from
	p.until = now.Add(promiseTTL)
	return true
}

// promiseTo is promises.promise with this node's status. A node that has not verified its Raft state,
// or has not started, promises nothing.
func (el *EarlyElection) promiseTo(candidate id.DirectoryID, c candidacy) bool {
	return el.n.Recovery.active() && el.promises.promise(candidate, c, el.raftStatus(), time.Now())
}

// release withdraws a node's promise to itself after a failed round, so that another can succeed.
func (p *promises) release(self id.DirectoryID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.to == self {
		p.until = time.Time{}
	}
}

func (el *EarlyElection) handlePromise(_ context.Context, from id.DirectoryID, p []byte) ([]byte, error) {
	c, err := decodeCandidacy(p)
	if err != nil {
		return nil, err
	}
	promised := el.promiseTo(from, c)
	if !promised {
		return []byte{0}, nil
	}
	return []byte{1}, nil
}

// LeaderIsDead reports that a node's process has exited: its port refuses connections, it announced
// its shutdown, or it has registered again. If it was the leader, this voter campaigns as soon as a
// quorum has promised not to, since a split vote or a candidate with a stale log would cost
// seconds. The call does not block, and has no effect if another node leads.
func (el *EarlyElection) LeaderIsDead(dead id.DirectoryID) {
	el.n.mu.Lock()
	defer el.n.mu.Unlock()
	running := el.n.started && !el.n.ended
	if !running || el.electing {
		return
	}
	el.electing = true
	el.n.wg.Go(func() {
		el.run(dead)
		el.n.mu.Lock()
		el.electing = false
		el.n.mu.Unlock()
	})
}

// run requests promises until an election starts, or Raft's timers are due.
func (el *EarlyElection) run(dead id.DirectoryID) {
	ctx, cancel := context.WithTimeout(el.n.ctx, earlyElectionTimeout)
	defer cancel()
	f := el.raftStatus()
	c := candidacy{term: f.term, dead: dead}
	var campaigned time.Time                  // when this call last started an election
	pause := el.n.rank(dead) * promiseStagger // so that they seldom ask at the same time
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		pause = promiseRetry + rand.N(promiseRetry)
		f = el.raftStatus()
		if !f.lacksLeader(c) {
			return
		}
		c.lastTerm, c.lastIndex = f.lastTerm, f.lastIndex
		// Raft may not yet have acted on the previous order, whose promises are still valid.
		hasQuorum := time.Since(campaigned) >= promiseTTL && el.collectPromises(ctx, c)
		if !hasQuorum {
			continue
		}
		started := el.n.inst.Load().transport.TimeoutNowIf(func() bool { return el.raftStatus().lacksLeader(c) })
		if started {
			el.n.cfg.Logger.Info("starting an early election: the Raft leader refuses connections", "dead", dead, "term", c.term)
			campaigned = time.Now()
		}
	}
}

// collectPromises reports whether a quorum of voters, including this one, promised in time.
func (el *EarlyElection) collectPromises(ctx context.Context, c candidacy) bool {
	ctx, cancel := context.WithTimeout(ctx, promiseRound)
	defer cancel()
	var voters []id.DirectoryID
	for _, m := range el.n.Members() {
		if m.Voter {
			voters = append(voters, m.ID)
		}
	}
	if !slices.Contains(voters, el.n.cfg.ID) {
		return false
	}
	promised := el.promiseTo(el.n.cfg.ID, c)
	if !promised {
		return false
	}

	asked := without(voters, []id.DirectoryID{el.n.cfg.ID, c.dead})
	responses := make(chan bool, len(asked))
	for _, voter := range asked {
		el.n.wg.Go(func() {
			b, err := el.n.cfg.Peers.Call(ctx, voter, MethodPromise, c.encode())
			responses <- err == nil && len(b) == 1 && b[0] == 1
		})
	}
	quorum := len(voters)/2 + 1
	count := 1 // this node's own promise
	for range asked {
		if count >= quorum {
			break
		}
		granted := <-responses
		if granted {
			count++
		}
	}
	if count >= quorum && ctx.Err() == nil {
		return true
	}
	el.promises.release(el.n.cfg.ID)
	return false
}
