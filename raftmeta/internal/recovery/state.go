package recovery

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// EntryID identifies a log entry. The zero value precedes all entries.
type EntryID struct{ Index, Term uint64 }

// Before reports whether a log that ends at e is less up to date than one that ends at o (Raft
// paper, section 5.4.1). Comments call such a log shorter.
func (e EntryID) Before(o EntryID) bool {
	if e.Term != o.Term {
		return e.Term < o.Term
	}
	return e.Index < o.Index
}

// State is the durable recovery state of a node. The JSON names are a stored format.
type State struct {
	// Generation counts accepted losses. Progress of earlier generations is void.
	Generation uint64 `json:"lives,omitempty"`
	// Starts counts process starts. It is durable before the node sends anything.
	Starts uint64 `json:"starts"`

	Lost        string `json:"lost,omitempty"`   // why Raft state is missing; empty if it is intact
	EntriesLost bool   `json:"gone,omitempty"`   // the loss includes log entries
	Diverged    bool   `json:"undone,omitempty"` // the leader lacks an entry that was applied here
	RolledBack  bool   `json:"back,omitempty"`   // the directory was replaced by an older copy

	// Recovered is 1 + the last index before `cluster recover`, until the node may lead. That command makes it
	// the sole voter without consensus, and conflict.go resolves the logs that diverged through it.
	Recovered uint64 `json:"recovered,omitempty"`
	Discard   bool   `json:"givenUp,omitempty"`   // the next start sets the log aside
	Overtaken string `json:"overtaken,omitempty"` // the node that has a later, conflicting recovery

	// Voters duplicates the last voter set stored in the log, at VotersIndex, so that corruption of
	// the log cannot hide a voter. PreviousVoters is the set that it replaced. Versions before
	// 0.3.0 ignore and drop these fields.
	Voters         []id.DirectoryID `json:"voters,omitempty"`
	VotersIndex    uint64           `json:"votersIndex,omitempty"`
	PreviousVoters []id.DirectoryID `json:"previousVoters,omitempty"`
}

// Progress is a node's position as its peers record it. It decreases only if the node's directory
// is rolled back, that is, replaced by an older copy.
type Progress struct {
	Generation uint64 `json:"lives,omitempty"`
	Starts     uint64 `json:"starts"`
	Run        uint64 `json:"run"` // random per start, because a restored directory repeats Starts
	Term       uint64 `json:"term"`
	Index      uint64 `json:"index"` // of a committed entry that the node has stored
	EntryTerm  uint64 `json:"of"`    // of that entry
}

// Merge returns the furthest position that p and o attest.
func (p Progress) Merge(o Progress) Progress {
	switch {
	case o.Generation > p.Generation:
		return o
	case o.Generation < p.Generation:
		return p
	}
	if o.Starts >= p.Starts {
		p.Starts = o.Starts
		p.Run = o.Run
	}
	if o.Index > p.Index {
		p.Index = o.Index
		p.EntryTerm = o.EntryTerm
	}
	p.Term = max(p.Term, o.Term)
	return p
}

// PeerReport describes a node's term and log. It is both the request and the response of the
// exchange between nodes, so the JSON names are a wire format. Only responses to requests of this process
// count, so a report is later than everything that was forgotten.
type PeerReport struct {
	Sender   Progress `json:"mine"`
	Receiver Progress `json:"yours"` // the sender's record of the receiver
	Record   bool     `json:"note"`  // asks the receiver to record Sender
	Intact   bool     `json:"sound"` // the sender knows of no loss of its own state

	EndIndex uint64 `json:"endIndex"` // the last entry that the sender has stored or is storing
	EndTerm  uint64 `json:"endTerm"`

	ConfigIndex uint64           `json:"confIndex"` // of the sender's latest configuration
	Voters      []id.DirectoryID `json:"voters"`

	LeaderTerm  uint64           `json:"leads,omitempty"`     // 0 unless the sender leads
	Available   bool             `json:"goesOn,omitempty"`    // its cluster has a leader, or it is the sole voter
	Recovered   uint64           `json:"recovered,omitempty"` // see State
	Recoveries  state.Recoveries `json:"recoveries,omitempty"`
	Established bool             `json:"stands,omitempty"`   // see Local.established
	Campaign    bool             `json:"campaign,omitempty"` // see Machine.NeedsCampaignBy
}

func (r PeerReport) logEnd() EntryID { return EntryID{r.EndIndex, r.EndTerm} }

// Config is a Raft configuration and the index of its entry. Members includes Voters.
type Config struct {
	Index           uint64
	Voters, Members []id.DirectoryID
}

// Local is the state of this node at one moment.
type Local struct {
	State
	ID        id.DirectoryID
	Run, Term uint64

	LogEnd, Snapshot EntryID
	Config           Config           // the latest in the readable log; older than State.Voters if the log has lost its end
	Known            []id.DirectoryID // peers known from outside the log
	Recoveries       state.Recoveries
	HasLeader        bool
	LossAccepted     bool // by an operator, at this start
}

// Report describes this node to a peer. applied is an entry known to be committed.
func (l Local) Report(applied EntryID) PeerReport {
	return PeerReport{
		Sender:   Progress{l.Generation, l.Starts, l.Run, l.Term, applied.Index, applied.Term},
		Intact:   l.Lost == "",
		EndIndex: l.LogEnd.Index, EndTerm: l.LogEnd.Term,
		ConfigIndex: l.Config.Index, Voters: l.Config.Voters,
		Available: l.available(),
		Recovered: l.Recovered, Recoveries: l.Recoveries, Established: l.established(),
	}
}

// available reports whether this node's cluster can commit, so that a recovered peer must yield to it.
func (l Local) available() bool {
	switch {
	case l.Recovered > 0:
		return false // this node may have to yield itself
	case l.Discard:
		return false
	case l.HasLeader:
		return true
	}
	return l.Lost == "" && l.alone(l.Config.Voters) // it is about to elect itself
}

// alone reports whether this node is the only one of voters.
func (l Local) alone(voters []id.DirectoryID) bool { return len(voters) == 1 && voters[0] == l.ID }

// Forgotten names the part of a peer's record of this node that the directory lacks, or returns "".
// storedTerm is the term of the local entry at recorded.Index, or 0 if there is none.
func (l Local) Forgotten(recorded Progress, storedTerm uint64) string {
	// A restored directory counts a start for the second time, but with another random Run.
	startWasRepeated := recorded.Starts == l.Starts && recorded.Run != l.Run
	entryTermsAreKnown := storedTerm > 0 && recorded.EntryTerm > 0
	switch {
	case recorded.Generation < l.Generation:
		return "" // the record precedes a loss that was accepted
	case recorded.Generation > l.Generation:
		return "an accepted data loss"
	case recorded.Starts > l.Starts || startWasRepeated:
		return fmt.Sprintf("start number %d", recorded.Starts)
	case recorded.Term > l.Term:
		return fmt.Sprintf("term %d", recorded.Term)
	case l.Lost != "":
		return "" // entries lost to corruption do not imply a rollback
	case recorded.Index > l.LogEnd.Index:
		return fmt.Sprintf("entry %d", recorded.Index)
	case entryTermsAreKnown && storedTerm != recorded.EntryTerm:
		return fmt.Sprintf("entry %d of term %d", recorded.Index, recorded.EntryTerm)
	}
	return ""
}
