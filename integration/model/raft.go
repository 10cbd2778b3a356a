package main

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A minimal Raft stands in for hashicorp/raft. It models a durable total order, elections, deposed
// leaders that still think they lead, and lagging nodes. The first three nodes vote.

const (
	voters          = 3
	heartbeat       = 100 * time.Millisecond
	quorumTimeout   = 500 * time.Millisecond // a leader without quorum contact for this long steps down
	electionTimeout = 800 * time.Millisecond // a follower refuses votes for this long after leader contact
)

// raftDisk is Raft's persistent state.
type raftDisk struct {
	term  int
	voted int // votedFor in the current term
	log   []entry
}

// entry is a Raft log entry. Indexes start at 1.
type entry struct {
	term int
	data []byte // a statepb.Entry; nil for a new leader's no-op
}

// nobody is the node number for an unknown leader or an absent vote.
const nobody = -1

// raft is Raft's volatile state.
type raft struct {
	leader    int // last known leader
	heard     time.Duration
	timeout   time.Duration
	committed int
	applied   int
	proofs    lease.Proofs
	leading   *leaderState // nil unless the node is the leader
}

// leaderState is the leader's volatile state for one term.
type leaderState struct {
	first      int             // index of the entry that the term begins with
	matchIndex []int           // by node
	contact    []time.Duration // time of each node's last response
	waiting    []offer         // queued for the next entry
	written    []offer         // in the entry that is in flight
	stamped    time.Duration   // local time up to which the cluster clock has been advanced
}

// offer is a list of proposed commands. settled receives their results, or nil if the outcome is
// unknown.
type offer struct {
	commands []*statepb.Command
	settled  func([]state.Settled)
}

func (n *node) startRaft() {
	n.raft = raft{leader: nobody, proofs: lease.NewProofs(n.clock())}
	n.resetElectionTimer()
	if n.votes() {
		n.watchLeader()
	}
}

func (n *node) votes() bool { return n.number < voters }

// resetElectionTimer restarts the timer with a random timeout.
func (n *node) resetElectionTimer() {
	n.heard, n.timeout = n.w.now, n.w.between(electionTimeout, 2*electionTimeout)
}

// watchLeader starts a pre-vote whenever the election timer expires.
func (n *node) watchLeader() {
	if n.leading == nil && n.w.now-n.heard >= n.timeout {
		n.resetElectionTimer()
		n.campaign(true, nobody)
	}
	n.after(max(n.heard+n.timeout-n.w.now, heartbeat), n.watchLeader)
}

// campaign requests votes, or pre-votes if first is set. dead names a leader known to be dead,
// whose timeout the voters need not wait for.
func (n *node) campaign(first bool, dead int) {
	if n == n.w.wiped && n.self.Epoch == 0 {
		return // another leader must register its new disk first
	}
	if !first {
		n.disk.term, n.disk.voted, n.leader = n.disk.term+1, n.number, nobody
	}
	now, term := n.disk.term, n.disk.term
	if first {
		term++
	}
	last, votes := len(n.disk.log), 1
	for _, v := range n.w.cluster[:voters] {
		if v == n {
			continue
		}
		n.ask(&v.machine, func(answer func(func())) {
			if !v.vote(n.number, term, last, n.termOf(last), dead, first) {
				if newer := v.disk.term; newer > term { // otherwise the node with the longest log could campaign in a stale term forever
					answer(func() {
						if newer > n.disk.term {
							n.follow(newer, nobody)
						}
					})
				}
				return
			}
			answer(func() {
				if votes++; votes != voters/2+1 || n.disk.term != now || n.leading != nil {
					return
				}
				if first {
					n.campaign(false, dead)
				} else {
					n.lead()
				}
			})
		})
	}
}

// termOf is the term of an entry; 0 before the first.
func (n *node) termOf(index int) int {
	if index == 0 || index > len(n.disk.log) {
		return 0
	}
	return n.disk.log[index-1].term
}

// vote handles RequestVote, or a pre-vote if first is set.
func (n *node) vote(candidate, term, last, lastTerm, dead int, first bool) bool {
	own := len(n.disk.log)
	switch {
	case term < n.disk.term || n.leading != nil:
		return false
	case n.leader >= 0 && n.leader != dead && n.w.now-n.heard < electionTimeout:
		return false
	//plant:older-log condition false
	case lastTerm < n.termOf(own) || lastTerm == n.termOf(own) && last < own:
		return false
	case first:
		return true
	}
	n.follow(term, nobody)
	if n.disk.voted >= 0 && n.disk.voted != candidate {
		return false
	}
	//plant:vote-forgotten skip
	n.disk.voted = candidate
	n.w.fire(voted, candidate, n.number)
	n.resetElectionTimer()
	return true
}

// follow adopts a term and its leader, stepping down if necessary.
func (n *node) follow(term, leader int) {
	if term > n.disk.term {
		n.disk.term, n.disk.voted = term, nobody
	}
	n.leader = leader
	if r := n.leading; r != nil {
		n.w.logf("%s leads the cluster no more", n.name)
		n.leading = nil
		n.endTerm()
		for _, o := range append(r.written, r.waiting...) {
			o.settled(nil)
		}
	}
}

func (n *node) lead() {
	n.disk.log = append(n.disk.log, entry{term: n.disk.term}) // the no-op commits all earlier entries
	n.leader = n.number
	n.leading = &leaderState{first: len(n.disk.log), matchIndex: make([]int, len(n.w.cluster)), contact: make([]time.Duration, len(n.w.cluster)), stamped: n.clock()}
	for i := range n.leading.contact {
		n.leading.contact[i] = n.w.now
	}
	n.w.logf("%s leads the cluster in term %d", n.name, n.disk.term)
	n.w.rules.checkElectionSafety(n)
	n.beat(n.leading)
}

// beat sends heartbeats, and steps down when contact with a quorum is lost.
func (n *node) beat(r *leaderState) {
	if n.leading != r {
		return
	}
	fresh := 0
	for _, v := range n.w.cluster[:voters] {
		if v == n || n.w.now-r.contact[v.number] < quorumTimeout {
			fresh++
		}
	}
	if fresh <= voters/2 {
		n.follow(n.disk.term, nobody)
		n.resetElectionTimer()
		return
	}
	n.replicate(r)
	n.after(heartbeat, func() { n.beat(r) })
}

// offer queues commands at the leader. Those that arrive while an entry is in flight share the
// next.
func (n *node) offer(commands []*statepb.Command, settled func([]state.Settled)) {
	r := n.leading
	if r == nil {
		settled(nil)
		return
	}
	r.waiting = append(r.waiting, offer{commands, settled})
	if len(r.waiting) == 1 {
		n.after(0, func() { n.write(r) })
	}
}

// write appends the queued commands as one entry.
func (n *node) write(r *leaderState) {
	if n.leading != r || len(r.written) > 0 || len(r.waiting) == 0 {
		return
	}
	now := n.clock()
	e := &statepb.Entry{ClockStepMs: uint64((now - r.stamped).Milliseconds()), WallMs: epochMs + n.w.now.Milliseconds()}
	r.stamped += time.Duration(e.ClockStepMs) * time.Millisecond
	for _, o := range r.waiting {
		for _, c := range o.commands {
			c.Version, c.Level = state.CommandVersion, max(c.Level, state.MinLevel)
			e.Commands = append(e.Commands, c)
		}
	}
	data, err := proto.Marshal(e)
	if err != nil {
		panic(err)
	}
	r.written, r.waiting = r.waiting, nil
	n.disk.log = append(n.disk.log, entry{n.disk.term, data})
	n.replicate(r)
}

// epochMs is the wall time at which a history starts, in Unix milliseconds.
const epochMs = 1_700_000_000_000

// replicate sends each follower the entries after its match index.
func (n *node) replicate(r *leaderState) {
	for _, f := range n.w.cluster {
		if f == n {
			continue
		}
		term, from, committed := n.disk.term, r.matchIndex[f.number], n.committed
		news := n.disk.log[from:len(n.disk.log):len(n.disk.log)]
		n.ask(&f.machine, func(answer func(func())) {
			newer, ok := f.append(n.number, term, from, news, committed)
			answer(func() {
				if n.leading == r && newer > term {
					n.follow(newer, nobody)
				}
				if n.leading != r || !ok {
					return
				}
				r.matchIndex[f.number], r.contact[f.number] = max(r.matchIndex[f.number], from+len(news)), n.w.now
				n.commit(r)
			})
		})
	}
}

// append handles AppendEntries. from is a match index confirmed in the leader's term, so earlier
// entries need no consistency check.
func (n *node) append(leader, term, from int, news []entry, committed int) (newer int, ok bool) {
	if term < n.disk.term {
		return n.disk.term, false
	}
	n.follow(term, leader)
	n.resetElectionTimer()
	if from > len(n.disk.log) {
		return term, false
	}
	for i, e := range news {
		at := from + i
		if at < len(n.disk.log) && n.disk.log[at].term != e.term {
			n.disk.log = n.disk.log[:at:at] // messages in flight may alias the truncated entries
		}
		if at == len(n.disk.log) {
			n.disk.log = append(n.disk.log, e)
		}
	}
	n.committed = max(n.committed, min(committed, from+len(news)))
	n.catchUp()
	return term, true
}

// commit advances the commit index. Entries of earlier terms commit only with one of the current
// term.
func (n *node) commit(r *leaderState) {
	for i := len(n.disk.log); i > n.committed && n.termOf(i) == n.disk.term; i-- {
		copies := 1
		for _, v := range n.w.cluster[:voters] {
			if v != n && r.matchIndex[v.number] >= i {
				copies++
			}
		}
		if copies > voters/2 {
			n.committed = i
			n.catchUp()
			if n.leading == r {
				n.replicate(r) // propagate the commit index immediately
			}
			return
		}
	}
}

// catchUp applies the committed entries, after any injected delay.
func (n *node) catchUp() {
	if n.slow.log > 0 && n.leading == nil {
		if !n.waits {
			n.waits = true
			n.after(n.slow.log, func() { n.waits = false; n.applyAll() })
		}
		return
	}
	n.applyAll()
}

func (n *node) applyAll() {
	for n.applied < n.committed {
		n.applied++
		e := n.disk.log[n.applied-1]
		var settled []state.Settled
		if e.data != nil {
			settled = n.apply(id.Index(n.applied), id.Term(e.term), e.data)
		}
		r := n.leading
		switch {
		case r == nil || e.term != n.disk.term:
		case n.applied == r.first:
			n.beginTerm()
		default:
			written := r.written
			r.written = nil
			for _, o := range written {
				o.settled(settled[:len(o.commands)])
				settled = settled[len(o.commands):]
			}
			n.write(r)
		}
	}
}

// confirm is a voter's response to a leadership check. It returns the time since the voter last
// confirmed an older term.
func (n *node) confirm(term int) (sinceOlder time.Duration, ok bool) {
	if n.disk.term != term {
		return 0, false
	}
	return n.proofs.Confirm(id.Term(term), n.clock()), true
}

// prove starts a leadership check. If a quorum confirms the term, done receives the shortest time
// since any of them confirmed an older one.
func (n *node) prove(done func(youngest time.Duration)) {
	r, term, answers, youngest := n.leading, n.disk.term, 0, time.Duration(1<<62)
	for _, v := range n.w.cluster[:voters] {
		n.ask(&v.machine, func(answer func(func())) {
			since, ok := v.confirm(term)
			if !ok {
				return
			}
			answer(func() {
				youngest = min(youngest, since)
				if answers++; answers == voters/2+1 && n.leading == r {
					done(youngest)
				}
			})
		})
	}
}
