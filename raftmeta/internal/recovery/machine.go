// Package recovery decides when a node may take part in Raft.
//
// Raft assumes that a voter never forgets a vote or an acknowledged entry. Disks break that
// assumption, so a starting node verifies its state against its peers' reports, and a node that has
// lost state catches up before it counts again. The argument is in docs/dev/design/damaged-disks.md.
//
// A Machine advances from Verifying to Active. It passes through CatchingUp if it must fetch entries first: after
// a loss that peers can repair, or if the cluster has continued without this node. Its driver, in package
// raftmeta, passes it reports, asks Next for an Action, makes that durable and calls Done. The package is pure:
// this node's state (Local, which embeds the durable State) and peer reports go in, permissions and actions come
// out. state.go defines the inputs.
//
// A loss is a term, vote or entry that a node may have acted on and no longer has. A node that knows of no loss is
// intact. If no peer can supply the state, an operator may accept the loss, and the node continues with what remains.
//
// Invariants:
//   - A voter with a loss neither votes nor acknowledges entries until every other possible voter has
//     reported intact state. The exception is a sole voter that has lost only its term or vote (RestoreTerm).
//   - It then votes only for logs that reach the longest reported one, and does not campaign until its
//     own does.
//   - A sole voter that has lost entries does not continue by itself.
package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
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
	switch p.Phase {
	case Active:
		return true // Raft's own rules suffice
	case CatchingUp:
		// Raft would compare the candidate's log with the local one, which lacks acknowledged entries.
		reachesTarget := !logEnd.Before(p.CatchUpTarget)
		return reachesTarget && slices.Contains(p.Voters, candidate)
	}
	return false
}

// MayCampaign reports whether the node may become a candidate.
func (p Permissions) MayCampaign() bool { return p.Phase == Active }

// Action is the next step for the driver, which calls Machine.Done once the step is durable.
type Action int

const (
	// Wait requires more reports or more entries.
	Wait Action = iota
	// BeginCatchUp advances to at least Machine.HighestTerm, and records a vote in that term that matches no
	// candidate, because the node may have forgotten one. It then truncates the log at its first corrupt entry and
	// reopens Raft.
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
	callers     []id.DirectoryID              // the senders of Raft requests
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
	peers := union(l.Config.Members, m.latestConfig(l).Voters) // Members includes the non-voters
	if m.permissions.Phase != Active {
		// The log may have lost the entries that name a peer. Known has the recorded and the bootstrap peers.
		peers = union(peers, m.possibleVoters(l), l.Known, m.callers)
	}
	return without(peers, l.ID)
}

// Next returns the action that is due.
func (m *Machine) Next(l Local) Action {
	switch {
	case m.permissions.Phase == Active:
		return Wait // recovery is complete
	case l.Discard:
		return Wait // the node lost a conflict (conflict.go) and is stopping; its next start sets the log aside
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

// nextIntact decides for a node that knows of no loss. It waits until a quorum has had the chance to
// expose a rollback, which the driver would record as a loss.
func (m *Machine) nextIntact(l Local) Action {
	latest := m.latestConfig(l)

	// A sole voter is its own quorum, and a log with an accepted loss may name outdated voters.
	// Electing by such a configuration would overwrite intact logs, so all peers are tried first.
	// alone is false for an empty configuration, which is handled below.
	quorumProvesNothing := l.alone(l.Config.Voters) || l.LossAccepted || l.Recovered > 0
	if quorumProvesNothing {
		untried := func(p id.DirectoryID) bool { return !m.HasReport(p) && m.failures[p] == "" }
		configIsOutdated := latest.Index > l.Config.Index
		switch {
		case slices.ContainsFunc(m.Peers(l), untried):
			return Wait
		case l.Recovered > 0:
			return Activate // the operator has chosen this log, and no report has made the driver set Discard
		case configIsOutdated && l.LogEnd.Before(m.longestLog(latest.Voters)):
			return m.beginCatchUp(latest.Voters) // the cluster has continued without this node
		}
	}

	if len(latest.Voters) == 0 {
		// A new node has no quorum to ask, so one intact peer must do. All members record each other's Progress, and
		// such a record exposes a directory that was emptied. If this peer has none and a later report does, the
		// driver stops the node.
		if m.countIntact(m.Peers(l)) > 0 {
			return Activate
		}
		return Wait
	}

	others := without(latest.Voters, l.ID)
	self := len(latest.Voters) - len(others) // 1 if this node is a voter
	switch {
	case m.countIntact(others)+self > len(latest.Voters)/2:
		return Activate // a quorum knows of no rollback
	case m.allReported(others):
		// Too many voters have losses for an intact quorum, but none has exposed a rollback. Waiting could deadlock:
		// of two voters, for example, the one with a loss can catch up only after the other is active.
		return Activate
	}
	return Wait
}

// nextAfterLoss decides for a node that has a loss and does not follow yet.
func (m *Machine) nextAfterLoss(l Local) Action {
	voters := m.possibleVoters(l)
	peers := m.Peers(l)
	if len(peers) > 0 && !m.mayHaveCommittedAlone(l, voters) {
		// Once the reports cover the loss, every committed entry is known to be on another voter too. Until then the
		// node waits, and a further report may still show that it committed alone.
		if m.coversLoss(l, voters) {
			return m.beginCatchUp(voters)
		}
		return Wait
	}

	// As far as is known, this node had the only copy of its log.
	switch {
	case !m.allReported(peers):
		return Wait // one of them may know of more voters
	case l.EntriesLost:
		return Refuse
	case l.RolledBack:
		return Refuse // the older copy may lack entries, although its log is readable
	}
	return RestoreTerm // only the term or the vote is lost
}

// mayHaveCommittedAlone reports whether this node's last entries may be on no other voter. A sole voter
// commits alone, up to and including the entry that adds the second voter. The last known voter set decides. That
// is the latest one in a readable log, unless the recorded voters are newer.
func (m *Machine) mayHaveCommittedAlone(l Local, voters []id.DirectoryID) bool {
	latest := m.latestConfig(l)
	if l.VotersIndex <= latest.Index {
		return l.alone(latest.Voters)
	}

	// No readable log has the entry of the recorded voters.
	if l.alone(l.Voters) {
		return true
	}
	// That entry may have added the second voter, if the previous voter set is this node alone or is unknown
	// (index 0). Once all other voters have reported, it is certain that none of them received it.
	mayHaveBeenAlone := l.alone(latest.Voters) || latest.Index == 0
	return mayHaveBeenAlone && m.coversLoss(l, voters)
}

// beginCatchUp sets the target and the voters. They permit nothing until Done has changed the phase.
func (m *Machine) beginCatchUp(voters []id.DirectoryID) Action {
	m.permissions.CatchUpTarget = m.longestLog(voters)
	m.permissions.Voters = voters
	return BeginCatchUp
}

// nextCatchingUp activates the node once its log has reached the target.
func (m *Machine) nextCatchingUp(l Local) Action {
	p := &m.permissions
	p.Voters = m.possibleVoters(l)
	// Any complete set of reports gives a valid target, so the lowest one is used. The first may be
	// unreachable, if it names an entry that a leader then failed to store.
	longest := m.longestLog(p.Voters)
	if m.coversLoss(l, p.Voters) && longest.Before(p.CatchUpTarget) {
		p.CatchUpTarget = longest
	}
	if l.LogEnd.Before(p.CatchUpTarget) {
		return Wait
	}
	return Activate
}

// NeedsCampaignBy reports whether peer must campaign although its log names it as a non-voter. That
// is so if only former voters have reached the catch-up target: this node can vote for no other.
//
// The request is safe, because it only starts an ordinary election. The candidate needs a majority of its latest
// configuration without counting itself, and each voter still compares logs and votes once per term. The winner
// commits the loss of its own vote and steps down.
func (m *Machine) NeedsCampaignBy(peer id.DirectoryID) bool {
	electable := func(v id.DirectoryID) bool {
		return m.reports[v].Intact && m.permissions.MayVote(v, m.reports[v].logEnd())
	}
	// Raft's timers start an election only on a node whose own log names it as a voter.
	campaignsUnasked := func(v id.DirectoryID) bool {
		return electable(v) && slices.Contains(m.reports[v].Voters, v)
	}
	if m.permissions.Phase != CatchingUp {
		return false
	}
	return electable(peer) && !slices.ContainsFunc(m.permissions.Voters, campaignsUnasked)
}

// coversLoss reports whether the reports account for all that this node may have forgotten.
func (m *Machine) coversLoss(l Local, voters []id.DirectoryID) bool {
	intact := m.countIntact(voters)
	if !slices.Contains(voters, l.ID) {
		return intact > len(voters)/2 // a quorum has every committed entry
	}
	// A voter needs every other voter: its vote or acknowledgement may be in flight to any of them.
	others := len(voters) - 1
	return others > 0 && intact == others
}

// HighestTerm returns the highest term that a voter has reported, for itself (Sender) or from its record of this
// node (Receiver). It is valid after Next has returned BeginCatchUp.
//
// After a voter's loss, all other voters have reported. The result then bounds the terms in which this node can have
// voted, because a candidate stores its term before it requests votes. From nextIntact, reports may be missing,
// but the node still has its own term, or an operator has accepted the loss.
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

// possibleVoters returns the voters of each configuration that may be in force. A voter too many only
// makes the node wait, but one too few could be the only holder of a committed entry.
//
// Each source of a configuration is considered: the latest one in any log, that of the longest log, the recorded
// voters, and the voter set that those replaced (Local.PreviousVoters).
func (m *Machine) possibleVoters(l Local) []id.DirectoryID {
	latest := m.latestConfig(l)
	voters := latest.Voters

	// The latest configuration may be an uncommitted one of a deposed leader. The longest log among its
	// voters then has the valid one, unless the local log is longer still and has the latest itself.
	longest := m.longestLog(latest.Voters)
	localLogIsLonger := longest.Before(l.LogEnd)
	localConfigIsOlder := l.Config.Index < latest.Index
	if !localLogIsLonger || localConfigIsOlder {
		for _, v := range latest.Voters {
			// A peer with a loss may match too. That is safe, because it can only add voters.
			if r := m.reports[v]; r.logEnd() == longest {
				voters = union(voters, r.Voters)
			}
		}
	}
	if localLogIsLonger {
		voters = union(voters, l.Config.Voters)
	}

	// The local log has lost a later configuration, which no report shows.
	if l.VotersIndex > latest.Index {
		voters = union(voters, l.Voters)
	}

	// Until a change of voters has reached one of the new voters, entries that precede it may survive
	// only on a former voter.
	localLogLacksChange := l.Config.Index < l.VotersIndex
	hasChange := func(v id.DirectoryID) bool { return m.reports[v].ConfigIndex >= l.VotersIndex }
	if localLogLacksChange && !slices.ContainsFunc(union(l.Voters, latest.Voters), hasChange) {
		voters = union(voters, l.PreviousVoters)
	}
	return voters
}

// longestLog returns the end of the longest log among the intact peers, or zero if there is none.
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
