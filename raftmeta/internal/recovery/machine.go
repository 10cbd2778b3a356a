// Package recovery decides when a node may take part in Raft.
//
// Raft assumes that a voter never forgets a vote or an acknowledged entry. Disks break that
// assumption, so a starting node verifies its state against its peers' reports, and a node that has
// lost state catches up before it counts again. The argument is in docs/design/damaged-disks.md.
//
// A Machine advances from Verifying, through CatchingUp if state was lost, to Active. It is not safe
// for concurrent use. Peers record each other's Progress, which exposes a directory that was
// replaced by an older copy (a rollback). If no peer can supply the lost state, an operator may
// accept the loss. conflict.go resolves logs that diverged through `cluster recover`.
//
// The package is pure: local state and peer reports go in, permissions and actions come out.
package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// ErrNotActive rejects a request that the node's phase does not permit.
var ErrNotActive = errors.New("raftmeta: this node is not participating until it has verified its Raft state with the other nodes")

// Phase is the stage of recovery. It only advances during the life of a process.
type Phase int

const (
	// Verifying waits for peer reports.
	Verifying Phase = iota
	// CatchingUp refetches entries that the node may have acknowledged.
	CatchingUp
	// Active is normal operation.
	Active
)

// Permissions is an immutable statement of what a node may do in Raft.
type Permissions struct {
	Phase Phase
	// CatchUpTarget ends a log that has every committed entry which the node may have acknowledged.
	CatchUpTarget EntryID
	// Voters are the voters according to the peers. The local log names outdated ones while it
	// catches up.
	Voters []id.DirectoryID
}

// MayFollow reports whether the node may accept entries and snapshots.
func (p Permissions) MayFollow() bool { return p.Phase != Verifying }

// MayVote reports whether the node may consider a candidate with the given log end.
func (p Permissions) MayVote(candidate id.DirectoryID, logEnd EntryID) bool {
	return p.Phase == Active ||
		p.Phase == CatchingUp && !logEnd.Before(p.CatchUpTarget) && slices.Contains(p.Voters, candidate)
}

// MayCampaign reports whether the node may become a candidate.
func (p Permissions) MayCampaign() bool { return p.Phase == Active }

// Action is the next step for the driver, which calls Machine.Done once the step is durable.
type Action int

const (
	// Wait requires more reports or more entries.
	Wait Action = iota
	// BeginCatchUp records an unknown vote in Machine.HighestTerm, truncates the log at its first
	// corrupt entry and reopens Raft.
	BeginCatchUp
	// RestoreTerm takes the term from the log, clears the loss and reopens Raft. A sole voter has
	// voted only for itself, so its intact log holds all that matters.
	RestoreTerm
	// Activate clears State.Lost, State.EntriesLost and State.Recovered.
	Activate
	// Refuse stops a sole voter that has lost entries, which no peer is certain to have.
	Refuse
)

// Machine is the recovery state machine of one process start. It is not safe for concurrent use.
type Machine struct {
	permissions Permissions
	reports     map[id.DirectoryID]PeerReport // the latest response of each peer
	failures    map[id.DirectoryID]string     // the latest error of each peer
	callers     []id.DirectoryID
}

// NewMachine returns a machine in phase Verifying.
func NewMachine() *Machine {
	return &Machine{reports: map[id.DirectoryID]PeerReport{}, failures: map[id.DirectoryID]string{}}
}

// Permissions returns what the node may do now.
func (m *Machine) Permissions() Permissions { return m.permissions }

// Reported records a response to a request of this process.
func (m *Machine) Reported(peer id.DirectoryID, r PeerReport) { m.reports[peer] = r }

// HasReport reports whether a peer has responded.
func (m *Machine) HasReport(peer id.DirectoryID) bool { _, ok := m.reports[peer]; return ok }

// Unreachable records a failed request.
func (m *Machine) Unreachable(peer id.DirectoryID, reason string) { m.failures[peer] = reason }

// Contacted records the sender of a Raft request, which an empty log would not name.
func (m *Machine) Contacted(peer id.DirectoryID) {
	m.callers = union(m.callers, []id.DirectoryID{peer})
}

// Peers returns the nodes to exchange reports with.
func (m *Machine) Peers(l Local) []id.DirectoryID {
	peers := union(l.Config.Members, m.latestConfig(l).Voters)
	if m.permissions.Phase != Active {
		peers = union(peers, m.possibleVoters(l), l.Known, m.callers)
	}
	return without(peers, l.ID)
}

// Next returns the action that is due.
func (m *Machine) Next(l Local) Action {
	switch {
	case m.permissions.Phase == Active || l.Discard:
		return Wait
	case m.permissions.Phase == CatchingUp:
		return m.nextCatchingUp(l)
	case l.Lost != "":
		return m.nextAfterLoss(l)
	}
	return m.nextIntact(l)
}

// Done advances the phase after an action.
func (m *Machine) Done(a Action) {
	switch a {
	case BeginCatchUp:
		m.permissions.Phase = CatchingUp
	case Activate:
		m.permissions = Permissions{Phase: Active}
	}
}

// nextIntact checks with a quorum that the directory was not rolled back.
func (m *Machine) nextIntact(l Local) Action {
	latest := m.latestConfig(l)
	// A sole voter is its own quorum, and a log with an accepted loss may name outdated voters.
	// Electing by such a configuration would overwrite intact logs, so all peers are tried first.
	if l.alone(l.Config.Voters) || l.LossAccepted || l.Recovered > 0 {
		untried := func(p id.DirectoryID) bool { return !m.HasReport(p) && m.failures[p] == "" }
		switch {
		case slices.ContainsFunc(m.Peers(l), untried):
			return Wait
		case l.Recovered > 0:
			return Activate
		case latest.Index > l.Config.Index && l.LogEnd.Before(m.longestLog(latest.Voters)):
			return m.beginCatchUp(latest.Voters)
		}
	}
	if len(latest.Voters) == 0 { // a new node
		if m.countIntact(m.Peers(l)) > 0 {
			return Activate
		}
		return Wait
	}
	others := without(latest.Voters, l.ID)
	confirmed := m.countIntact(others) + len(latest.Voters) - len(others)
	// Of two voters, the one that has lost state can recover only after the other is active.
	if confirmed > len(latest.Voters)/2 || m.allReported(others) {
		return Activate
	}
	return Wait
}

func (m *Machine) nextAfterLoss(l Local) Action {
	voters, latest := m.possibleVoters(l), m.latestConfig(l)
	// A sole voter commits alone, up to and including the entry that adds the second voter.
	onlyCopy := l.alone(latest.Voters)
	if l.VotersIndex > latest.Index { // no readable log has this node's last configuration
		onlyCopy = l.alone(l.Voters) || (onlyCopy || latest.Index == 0) && m.coversLoss(l, voters)
	}
	switch peers := m.Peers(l); {
	case len(peers) > 0 && !onlyCopy:
		if m.coversLoss(l, voters) {
			return m.beginCatchUp(voters)
		}
		return Wait
	case !m.allReported(peers): // one of them may know of more voters
		return Wait
	case l.EntriesLost || l.RolledBack:
		return Refuse
	}
	return RestoreTerm
}

func (m *Machine) beginCatchUp(voters []id.DirectoryID) Action {
	m.permissions.CatchUpTarget, m.permissions.Voters = m.longestLog(voters), voters
	return BeginCatchUp
}

func (m *Machine) nextCatchingUp(l Local) Action {
	p := &m.permissions
	p.Voters = m.possibleVoters(l)
	// Any complete set of reports gives a valid target. The first may be unreachable, if it names an
	// entry that a leader then failed to store.
	if end := m.longestLog(p.Voters); m.coversLoss(l, p.Voters) && end.Before(p.CatchUpTarget) {
		p.CatchUpTarget = end
	}
	if l.LogEnd.Before(p.CatchUpTarget) {
		return Wait
	}
	return Activate
}

// NeedsCampaignBy reports whether peer must campaign although its log names it as a non-voter. That
// is so if only demoted nodes have reached the catch-up target: this node can vote for no other.
func (m *Machine) NeedsCampaignBy(peer id.DirectoryID) bool {
	electable := func(v id.DirectoryID) bool {
		return m.reports[v].Intact && m.permissions.MayVote(v, m.reports[v].logEnd())
	}
	campaigns := func(v id.DirectoryID) bool { return electable(v) && slices.Contains(m.reports[v].Voters, v) }
	return m.permissions.Phase == CatchingUp && electable(peer) && !slices.ContainsFunc(m.permissions.Voters, campaigns)
}

// coversLoss reports whether the reports account for all that this node may have forgotten. A voter
// needs every other voter: its vote or acknowledgement may be in flight to any of them.
func (m *Machine) coversLoss(l Local, voters []id.DirectoryID) bool {
	if slices.Contains(voters, l.ID) {
		return len(voters) > 1 && m.countIntact(voters) == len(voters)-1
	}
	return m.countIntact(voters) > len(voters)/2
}

// HighestTerm bounds the terms in which this node can have voted, because a candidate stores its
// term before it requests votes. It is valid after Next has returned BeginCatchUp.
func (m *Machine) HighestTerm() (term uint64) {
	for _, v := range m.permissions.Voters {
		term = max(term, m.reports[v].Sender.Term, m.reports[v].Receiver.Term)
	}
	return term
}

// Awaited describes the peers whose intact report a node that has lost state still lacks.
func (m *Machine) Awaited(l Local) (peers []string) {
	needed := without(m.possibleVoters(l), l.ID)
	if len(needed) == 0 {
		needed = m.Peers(l)
	}
	for _, p := range needed {
		if r, ok := m.reports[p]; !ok {
			peers = append(peers, fmt.Sprintf("%s (%s)", p, cmp.Or(m.failures[p], "not contacted yet")))
		} else if !r.Intact {
			peers = append(peers, fmt.Sprintf("%s (has also lost Raft state)", p))
		}
	}
	return peers
}

// latestConfig returns the local or reported configuration with the highest index.
func (m *Machine) latestConfig(l Local) Config {
	latest := l.Config
	for _, p := range slices.Sorted(maps.Keys(m.reports)) {
		if r := m.reports[p]; r.ConfigIndex > latest.Index {
			latest = Config{Index: r.ConfigIndex, Voters: r.Voters}
		}
	}
	return latest
}

// possibleVoters returns the voters of each configuration that may be in force: the latest; that of
// the longest log among its voters, as the latest may belong to a deposed leader; and a later one
// that the local log has lost. Until a change of voters has reached one of the new voters, entries
// that precede it may survive only on a demoted node, so the previous voters count too.
func (m *Machine) possibleVoters(l Local) []id.DirectoryID {
	latest := m.latestConfig(l)
	voters, longest := latest.Voters, m.longestLog(latest.Voters)
	for _, v := range latest.Voters {
		if r := m.reports[v]; r.logEnd() == longest && (!longest.Before(l.LogEnd) || l.Config.Index < latest.Index) {
			voters = union(voters, r.Voters)
		}
	}
	if longest.Before(l.LogEnd) {
		voters = union(voters, l.Config.Voters)
	}
	if l.VotersIndex > latest.Index {
		voters = union(voters, l.Voters)
	}
	hasChange := func(v id.DirectoryID) bool { return m.reports[v].ConfigIndex >= l.VotersIndex }
	if l.Config.Index < l.VotersIndex && !slices.ContainsFunc(union(l.Voters, latest.Voters), hasChange) {
		voters = union(voters, l.PreviousVoters)
	}
	return voters
}

func (m *Machine) longestLog(peers []id.DirectoryID) (end EntryID) {
	for _, p := range peers {
		if r := m.reports[p]; r.Intact && end.Before(r.logEnd()) {
			end = r.logEnd()
		}
	}
	return end
}

func (m *Machine) countIntact(peers []id.DirectoryID) (n int) {
	for _, p := range peers {
		if m.reports[p].Intact {
			n++
		}
	}
	return n
}

func (m *Machine) allReported(peers []id.DirectoryID) bool {
	return !slices.ContainsFunc(peers, func(p id.DirectoryID) bool { return !m.HasReport(p) })
}

func union(sets ...[]id.DirectoryID) []id.DirectoryID {
	all := slices.Concat(sets...)
	slices.Sort(all)
	return slices.Compact(all)
}

func without(set []id.DirectoryID, x id.DirectoryID) []id.DirectoryID {
	return slices.DeleteFunc(slices.Clone(set), func(p id.DirectoryID) bool { return p == x })
}
