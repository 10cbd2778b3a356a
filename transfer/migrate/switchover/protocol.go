// Package switchover moves clients from a running Kafka to barnabas in a two-phase commit. Each host
// runs an agent, which drives the pure state machine of this file and acts on the local processes. The
// broker with the lowest ID coordinates, and the other hosts are participants. See docs/dev/design/migration-switch.md.
//
// Invariant: Kafka and barnabas are never both writable. A host votes only while its Kafka is frozen
// and its ZooKeeper is dead, and resumes them after that only if the coordinator has aborted. No node
// serves until the coordinator has stored a commit, which needs every vote.
//
// A rollback takes the same phases in the other direction (rollback.go). A host then votes only while its
// node is stopped and cannot start, and Kafka and ZooKeeper start only after a commit.
package switchover

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Phase is a host's progress. It is stored before the host acts on it or reports it.
type Phase string

// The phases. Kafka serves during the first three. A host moves only along these arrows:
//
//	Joining → CatchingUp → Ready → Pausing → Voted → Committing → Committed
//	any phase up to Voted → Aborting → Aborted
const (
	Joining    Phase = "joining"     // waits until every host has an agent
	CatchingUp Phase = "catching-up" // copies records while the clients are served
	Ready      Phase = "ready"       // waits until every host has caught up
	Pausing    Phase = "pausing"     // stops serving (Kafka is frozen with SIGSTOP), and copies the rest
	Voted      Phase = "voted"       // has reported that it can commit; only the coordinator may now abort
	Committing Phase = "committing"  // carries out a commit
	Committed  Phase = "committed"
	Aborting   Phase = "aborting" // carries out an abort
	Aborted    Phase = "aborted"
)

// afterWork has the phases in which a host works, with the phase that follows each.
var afterWork = map[Phase]Phase{
	CatchingUp: Ready,
	Pausing:    Voted,
	Committing: Committed,
	Aborting:   Aborted,
}

// hasWork reports whether the phase ends with the host's own work, and not with a message from another host.
func (p Phase) hasWork() bool { return afterWork[p] != "" }

func (p Phase) commits() bool { return p == Committing || p == Committed }
func (p Phase) aborts() bool  { return p == Aborting || p == Aborted }
func (p Phase) decided() bool { return p.commits() || p.aborts() }

// Final reports whether the host has nothing left to do.
func (p Phase) Final() bool { return p == Committed || p == Aborted }

// Member is one host in one attempt to switch.
type Member struct {
	Node    id.BrokerID
	Attempt string // random; a host begins another attempt only after the last has ended
	// Server is the ID of the host's ZooKeeper server, and Ensemble has those of all servers. It is nil
	// on a host without one.
	Server   int
	Ensemble []int
	// These apply to a rollback. Spare is how many of those servers it can do without, because hosts are lost.
	Spare       int  `json:",omitempty"`
	NodeStopped bool `json:",omitempty"` // when the attempt began
	// Version is that of the barnabas binary that began a rollback. It is compared only when Joining ends, so a later
	// release can complete or abort the attempt.
	Version string `json:",omitempty"`
}

// State is what a host stores. It is also the only message: a participant sends its own to the
// coordinator, one request at a time, and gets the coordinator's in response.
type State struct {
	Member
	Phase   Phase
	Members map[id.BrokerID]string // the Attempt of every host, fixed when Joining ends
	Paused  bool                   // Pausing was entered
	Reason  string                 // for the abort
}

// machine decides the phases of one host.
//
// Invariants:
//   - State changes only together with its Phase, so the agent stores it only when the Phase changes.
//   - A decided Phase never changes from a commit to an abort, or the reverse.
//   - Paused is never cleared, so an abort knows whether clients have been paused.
type machine struct {
	State
	brokers []id.BrokerID         // the coordinator comes first
	reports map[id.BrokerID]State // on the coordinator, the last from each participant; lost in a crash
}

func newMachine(s State, brokers []id.BrokerID) *machine {
	return &machine{State: s, brokers: brokers, reports: map[id.BrokerID]State{}}
}

func (m *machine) coordinates() bool { return m.Node == m.brokers[0] }

// delaysClients reports whether a pause keeps clients waiting that would otherwise be served.
func (m *machine) delaysClients() bool {
	for _, r := range m.reports {
		if !r.NodeStopped {
			return true
		}
	}
	return !m.NodeStopped
}

// inDoubt reports whether this is a participant that has voted, so that the outcome may have been decided without
// its knowledge.
func (m *machine) inDoubt() bool { return m.Phase == Voted && !m.coordinates() }

// done records that the work of a phase has succeeded.
func (m *machine) done(p Phase) {
	if m.Phase == p && p.hasWork() {
		m.Phase = afterWork[p]
		m.advance()
	}
}

// fail aborts if this host still may. Errors, deadlines, restarts and cancellations all lead here.
func (m *machine) fail(reason string) {
	if !m.inDoubt() {
		m.abort(fmt.Sprintf("node %d: %s", m.Node, reason))
	}
}

func (m *machine) abort(reason string) {
	if !m.Phase.decided() {
		m.Phase = Aborting
		m.Reason = reason
	}
}

func (m *machine) abortIfVersionDiffers(other Member) {
	if err := RequireSameVersion(m.Node, m.Version, other.Node, other.Version); err != nil {
		m.abort(err.Error())
	}
}

// resolve applies an operator's decision in place of a lost coordinator's.
func (m *machine) resolve(commit bool) {
	if !commit {
		m.abort("an operator passed --resolve abort")
	} else if m.inDoubt() {
		m.Phase = Committing
	}
}

// follow handles the coordinator's response.
func (m *machine) follow(coordinator State) {
	included := coordinator.Members[m.Node] == m.Attempt
	switch {
	case !included && m.Phase != Joining: // only an abort permits another attempt
		m.abort("the coordinator has begun another attempt")
	case !included: // the coordinator still waits for hosts, or is finishing an earlier attempt
	case coordinator.Phase.aborts():
		m.abort(coordinator.Reason)
	case m.Phase == Joining:
		m.Phase = CatchingUp
		m.Members = coordinator.Members
		m.abortIfVersionDiffers(coordinator.Member) // a coordinator up to 0.11.0 does not compare them
	case m.Phase == Ready && coordinator.Paused:
		m.Phase = Pausing
		m.Paused = true
	case m.Phase == Voted && coordinator.Phase.commits():
		m.Phase = Committing
	}
}

// receive handles a participant's request.
func (m *machine) receive(r State) {
	m.reports[r.Node] = r
	attempt, isMember := m.Members[r.Node]
	hasLeftAttempt := r.Attempt != attempt || r.Phase.aborts()
	switch {
	case m.Phase == Joining && r.Phase != Joining: // it has given up, or belongs to an earlier attempt
		delete(m.reports, r.Node)
	case isMember && hasLeftAttempt:
		m.abort(cmp.Or(r.Reason, fmt.Sprintf("node %d has begun another attempt", r.Node)))
	}
	m.advance()
}

// advance moves the coordinator on when all hosts have reached its phase.
func (m *machine) advance() {
	if !m.coordinates() || len(m.awaited()) > 0 {
		return
	}
	switch m.Phase {
	case Joining:
		m.Phase = CatchingUp
		m.Members = map[id.BrokerID]string{m.Node: m.Attempt}
		for node, r := range m.reports {
			m.Members[node] = r.Attempt
		}
		for _, node := range slices.Sorted(maps.Keys(m.reports)) { // only now, because an abort reaches only Members
			m.abortIfVersionDiffers(m.reports[node].Member)
		}
	case Ready:
		m.Phase = Pausing
		m.Paused = true
	case Voted:
		m.Phase = Committing
	}
}

// awaited names the hosts that have not reached the coordinator's phase, or do not know its decision.
func (m *machine) awaited() (names []string) {
	if m.Phase == Joining {
		return m.absent()
	}
	for _, node := range slices.Sorted(maps.Keys(m.Members)) {
		r, reported := m.reports[node]
		// A host begins another attempt only after it has learned the outcome of this one.
		knowsOutcome := reported && (r.Phase.decided() || r.Attempt != m.Members[node])
		switch {
		case node == m.Node:
		case r.Phase == m.Phase:
		case m.Phase.decided() && knowsOutcome:
		default:
			names = append(names, fmt.Sprint("node ", node))
		}
	}
	return names
}

// absent names the brokers and ZooKeeper servers that have no agent yet.
func (m *machine) absent() (names []string) {
	for _, b := range m.brokers[1:] {
		if _, ok := m.reports[b]; !ok {
			names = append(names, fmt.Sprint("broker ", b))
		}
	}
	present := map[int]bool{} // for each ZooKeeper server that any host knows of, whether it has an agent
	spare := 0                // how many of them may be absent
	for _, r := range append(slices.Collect(maps.Values(m.reports)), m.State) {
		for _, server := range r.Ensemble {
			present[server] = present[server] || server == r.Server
		}
		spare = max(spare, r.Spare)
	}
	var servers []string
	for _, server := range slices.Sorted(maps.Keys(present)) {
		if !present[server] {
			servers = append(servers, fmt.Sprint("ZooKeeper server ", server))
		}
	}
	if len(servers) > spare {
		names = append(names, servers...)
	}
	if len(present) == 0 {
		names = append(names, "ZooKeeper's hosts")
	}
	return names
}
