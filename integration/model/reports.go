package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// report sends the broker heartbeat to the Raft leader, with the applied index and the active
// sessions. The response renews the leases.
func (n *node) report() {
	if n.leader < 0 || n.self.Epoch == 0 {
		return
	}
	l, self, sent := n.w.cluster[n.leader], n.self, n.clock() // the lease counts from here
	votes := n.lease.Votes(n.reported)
	n.reported = sent
	var voted id.Term
	if votes && n.votes() {
		n.confirm(n.disk.term)
		voted = id.Term(n.disk.term)
	}
	applied, heard := n.view.Index(), n.heardSince(n.answered)
	n.ask(&l.machine, func(answer func(func())) {
		t := l.term
		if t == nil || !t.controller.Heard(self.Broker, self.Epoch, applied, heard, l.clock()) {
			return
		}
		l.proveWith(n.number, voted, func() {
			if l.term != t {
				return
			}
			granted := t.controller.MayGrant(self.Broker, self.Epoch, applied)
			answer(func() {
				if n.clock()-sent > lease.Duration { // the call timed out
					return
				}
				n.answered = max(n.answered, sent)
				for _, s := range heard {
					if a := n.sessions[s]; a != nil {
						a.lease.Reported(sent, n.clock())
					}
				}
				if granted && n.self == self {
					//plant:lease-receipt sent = n.clock()
					n.lease.Answered(sent)
				}
			})
		})
	})
}

// proveWith confirms leadership, skipping the round trip if the vote carried by a report completes
// a quorum.
func (n *node) proveWith(sender int, voted id.Term, done func()) {
	if lease.Carried(voted, id.Term(n.disk.term), sender, n.number, []int{0, 1, 2}) {
		n.confirm(n.disk.term)
		done()
		return
	}
	n.prove(func(time.Duration) { done() })
}

// probePeers probes all peers while a local partition leader is waiting out its predecessor's
// lease.
func (n *node) probePeers() {
	for _, b := range n.w.cluster {
		if b != n && slices.ContainsFunc(n.replicas, func(r *replica) bool { return r.leads != nil && r.leads.right.ServesFrom() > n.clock() }) {
			n.probe(b)
		}
	}
}

// probe asks whether another broker's port refuses connections, which proves its death.
func (n *node) probe(other *node) {
	row, ok := n.view.Broker(id.BrokerID(other.number))
	if !ok || row.Liveness != state.Live {
		return
	}
	process := n.process
	n.w.after(n.w.between(0, 2*time.Millisecond), func() {
		reached := n.w.links[n.number][other.number].cuts == 0 && n.w.links[other.number][n.number].cuts == 0
		if other.up || !reached || !n.up || n.process != process {
			return
		}
		n.run(func() { n.dead(row.ID, row.Epoch) })
	})
}

// dead passes proof of a broker's death to the replicas, the controller and Raft.
func (n *node) dead(b id.BrokerID, epoch id.BrokerEpoch) {
	for _, r := range n.replicas {
		r.dead(lease.Member{Broker: b, Epoch: epoch})
	}
	if n.term != nil && n.term.controller.Dead(b, epoch) {
		n.term.wake()
	}
	if n.votes() && n.leader == int(b) && n.leading == nil {
		n.resetElectionTimer()
		n.campaign(true, int(b))
	}
}
