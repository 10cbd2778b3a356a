package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The oracle learns from the metadata where a reassignment has put the replicas, but not whether they work.

// announceReplicaMoves reports to the oracle that reassignments may be requested until done is called.
func (r *run) announceReplicaMoves() (done func()) { return r.mayMove(false) }

// announceMembershipChange is announceReplicaMoves for a node that joins or leaves, which may also
// change the set of Raft voters.
func (r *run) announceMembershipChange() (done func()) { return r.mayMove(true) }

// mayMove reports to the oracle that replicas, and perhaps votes, move until the result is called.
func (r *run) mayMove(votes bool) (requested func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.movers++
	r.moves = append(r.moves, time.Now())
	if votes {
		r.oracle.votesMoved = true
	}
	for _, p := range r.oracle.partitions {
		p.moving = true
	}
	r.oracle.disturb(time.Now(), disturbance{reaches: func(int, int) bool { return votes }, bound: crashBound, moves: true})
	r.updateOracleLocked()
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.movers--
	}
}

// followMovesLocked gives the oracle the present placement, if an operation of this episode has moved replicas.
func (r *run) followMovesLocked() {
	if len(r.moves) == 0 || r.moves[len(r.moves)-1].Before(r.recoveredAt) {
		return
	}
	for name, p := range r.oracle.partitions {
		row := r.monitor.row(name)
		p.assign(row)
		if p.hasArrived(row, r.movers) {
			r.oracle.settle(p, r.locate(name, row))
		}
	}
}

// hasArrived reports whether a moving partition is in sync on its new replicas, and no operation may move it again.
func (p *partition) hasArrived(row *state.Partition, movers int) bool {
	inSync := len(row.Adding)+len(row.Removing) == 0 && len(row.ISR) == len(row.Replicas)
	return p.moving && inSync && movers == 0
}

// locate returns the replicas of a row, without those that have no directory yet.
func (r *run) locate(p partitionID, row *state.Partition) (replicas []*replica) {
	for _, node := range row.Replicas {
		dir, _ := r.replicaDir(int(node), p.topic, p.number)
		if dir != 0 {
			replicas = append(replicas, &replica{node: int(node), dir: dir})
		}
	}
	return replicas
}

// assign records the nodes that may hold the partition now. A request that was delayed, or a balancer, can
// move it again after it has settled.
func (p *partition) assign(row *state.Partition) {
	p.assigned = nil
	for _, node := range row.Replicas {
		p.assigned = append(p.assigned, int(node))
	}
	hasLeft := func(r *replica) bool { return !slices.Contains(row.Replicas, id.BrokerID(r.node)) }
	if len(row.Replicas) != len(p.replicas) || slices.ContainsFunc(p.replicas, hasLeft) {
		p.moving = true
	}
}

// mayHold reports whether a node has a replica, or had one before the partition began to move.
func (p *partition) mayHold(node int) bool {
	return slices.Contains(p.assigned, node) || slices.ContainsFunc(p.replicas, func(r *replica) bool { return r.node == node })
}

// settle ends a move with replicas that are all in the ISR. One whose node has had a fault in this episode
// may still be removed for that.
func (o *oracle) settle(p *partition, replicas []*replica) {
	// locate omits a replica that has no directory yet. The partition then stays moving until a later call.
	if len(replicas) != len(p.replicas) {
		return
	}
	for _, r := range replicas {
		if o.everImpaired[r.node] {
			r.behind = staleReplicas
		}
	}
	p.replicas = replicas
	p.moving = false
}

// mayLackReplicas reports whether the faults may leave a moving partition without enough replicas.
// impaired lists the nodes that are worse than slow now.
// Any holder that has had a fault in this episode may be out of sync, and the partition can spare only the
// replicas beyond min.insync.replicas.
func (o *oracle) mayLackReplicas(p *partition, impaired []int) bool {
	doubtful := 0
	for node := range o.everImpaired {
		if p.mayHold(node) {
			doubtful++
		}
	}
	return slices.ContainsFunc(impaired, p.mayHold) && doubtful > len(p.replicas)-p.minISR
}

// racksMayMoveVotes reports whether moving a vote would put fewer pairs of voters in one rack
// (docs/dev/design/partial-failures.md).
func (o *oracle) racksMayMoveVotes(c config) bool {
	if c.Racks == 0 {
		return false
	}
	votes := make([]int, c.Racks)
	for _, node := range o.voters {
		votes[c.rackOf(node)]++
	}
	return slices.ContainsFunc(o.nodes, func(node int) bool {
		return !slices.Contains(o.voters, node) && votes[c.rackOf(node)]+1 < slices.Max(votes)
	})
}

func (c config) rackOf(node int) int { return node % c.Racks }
