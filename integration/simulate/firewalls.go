package main

import (
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The fault "reject" resets both ends of all connections, which no node can tell from an exit. It makes
// the controller fence a running broker as proven dead. Its partitions move
// when that fence commits, which slow disks or a Raft election can delay until long after the firewall
// has gone. The broker may then serve stale reads, and acknowledge acks=1 records that are lost, until its
// lease ends (docs/design/leases.md).

// fenceProposal is a controller's decision to fence a broker.
type fenceProposal struct {
	controller, broker int
	at                 time.Time
	reason             string
	staleWin           time.Time // when the broker last won a Raft term that was already over
}

// mistakenFence is the committed fence of a running broker whose port had refused a connection.
type mistakenFence struct {
	broker    int
	proposal  fenceProposal
	committed time.Time
}

// fenceProposed matches the only source that reports the reason for a fence. The metadata does not keep it.
var fenceProposed = regexp.MustCompile(`msg="fencing a broker".* broker=(\d+) epoch=(\d+) why="([^"]*)"`)

// The reasons for a fence, or their beginnings.
const (
	refusedReason = "its port refuses connections"
	stalledReason = "its metadata is stalled"
)

// noteFenceProposal records the proposal that a line of a node's log reports, if any.
func (m *monitor) noteFenceProposal(node int, line []byte) {
	match := fenceProposed.FindSubmatch(line)
	if match == nil {
		return
	}
	var broker int
	var epoch id.BrokerEpoch
	_, err := fmt.Sscan(string(match[1])+" "+string(match[2]), &broker, &epoch)
	if err != nil {
		panic(err) // the pattern matches only digits
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	proposal := fenceProposal{controller: node, broker: broker, at: time.Now(), reason: string(match[3]), staleWin: m.staleWins[broker]}
	m.fenceProposals[epoch] = proposal
	if !m.wasDeposedLocked(node) {
		go m.run.checkFenceProposal(proposal, m.registered[epoch])
	}
}

// wasDeposedLocked reports whether another node has won the latest election. The node may not know that yet, but
// it can commit nothing.
func (m *monitor) wasDeposedLocked(node int) bool {
	return len(m.elections) > 0 && m.lastControllerLocked() != node
}

// noteFenceLocked records a fence that has just committed if it mistakes a running broker for dead. It
// attributes the fence to the latest proposal for that broker epoch.
func (m *monitor) noteFenceLocked(b *state.Broker) (f mistakenFence, mistaken bool) {
	proposal := m.fenceProposals[b.Epoch]
	if proposal.reason != refusedReason || !m.isRunningLocked(b.Epoch) {
		return mistakenFence{}, false
	}
	f = mistakenFence{int(b.ID), proposal, time.Now()}
	m.mistakenFences = append(m.mistakenFences, f)
	return f, true
}

// isRunningLocked reports whether the process that registered with a broker epoch is alive.
func (m *monitor) isRunningLocked(epoch id.BrokerEpoch) bool {
	for p, inside := range m.running {
		if _, own := inside.Self(); own == epoch && p.Alive() {
			return true
		}
	}
	return false
}

// allowStaleOffsets suspends the workload's check of end offsets if a firewall explains the fence. That
// check does not know which broker has responded, so it is suspended for all of them.
func (r *run) allowStaleOffsets(f mistakenFence) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.firewallExplainsLocked(f) {
		r.suspendOffsetCheck(staleWindow - time.Since(f.committed))
	}
}

func (r *run) suspendOffsetCheck(d time.Duration) {
	if r.load != nil {
		r.load.AllowStaleOffsets(d)
	}
}

// firewallExplainsLocked reports whether a firewall of this episode had come between the controller
// and the broker by the time of the proposal.
func (r *run) firewallExplainsLocked(f mistakenFence) bool {
	return slices.ContainsFunc(r.past[r.recoveredFrom:], f.isExplainedBy)
}

func (f mistakenFence) isExplainedBy(cause *fault) bool {
	between := cause.affects(f.broker) || cause.affects(f.proposal.controller)
	return cause.Kind == "reject" && between && !cause.began.After(f.proposal.at)
}

func (m *monitor) committedMistakenFences() []mistakenFence {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.mistakenFences)
}

// wasFencedByMistake reports whether the broker that acknowledged a record was fenced for a firewall's
// refusal, up to lossBefore later or up to staleWindow earlier.
func wasFencedByMistake(a ack, fences []mistakenFence, faults []*fault) bool {
	return slices.ContainsFunc(fences, func(f mistakenFence) bool {
		atRisk := period{f.committed.Add(-lossBefore), f.committed.Add(staleWindow)}
		refused := func(cause *fault) bool {
			return f.isExplainedBy(cause) && cause.overlaps(f.proposal.at.Add(-staleWindow), f.proposal.at)
		}
		return f.broker == a.broker && atRisk.contains(a.at) && slices.ContainsFunc(faults, refused)
	})
}

// excusesStaleLeader applies the exemption mistakenForDead to a broker that acted as a leader at the given time.
// If it returns true, it has also counted the exemption in the tally.
func (r *run) excusesStaleLeader(broker int, at time.Time) bool {
	fences := r.monitor.committedMistakenFences()
	r.mu.Lock()
	defer r.mu.Unlock()
	// A refusal also ends a new leader's wait for its predecessor's lease, without any fence.
	recentRefusal := r.hadFaultLocked(at.Add(-staleWindow), func(f *fault) bool { return f.Kind == "reject" })
	recentFence := slices.ContainsFunc(fences, func(f mistakenFence) bool {
		inWindow := !at.Before(f.committed) && at.Sub(f.committed) < staleWindow
		return f.broker == broker && inWindow && r.firewallExplainsLocked(f)
	})
	excused := recentRefusal || recentFence
	if excused {
		r.count(mistakenForDead)
	}
	return excused
}
