package recovery

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Resolution is this node's part in a conflict between two logs. `cluster recover` creates a sole
// voter without consensus, so a second recovery, or the return of the lost voters, leaves logs that
// Raft cannot reconcile. The rules are in docs/design/membership.md.
type Resolution int

const (
	// Keep means that there is no conflict, or that the peer must resolve it.
	Keep Resolution = iota
	// Discard stops the node, which sets its log aside at the next start.
	Discard
	// AskOperator stops the node until an operator chooses, because both logs may have served clients.
	AskOperator
)

// established reports whether this node's recoveries count against a peer's. They do not before the
// node may lead, or after it has lost a conflict.
func (l Local) established() bool { return l.Recovered == 0 && !l.Discard && l.Overtaken == "" }

// ResolveConflictingRecovery compares this node's recoveries with a peer's. It returns a reason with
// Discard.
func (l Local) ResolveConflictingRecovery(peer id.DirectoryID, r PeerReport) (Resolution, string) {
	switch own := l.Recoveries; {
	case l.established() && r.Established && own.Overtaken(r.Recoveries):
		return AskOperator, ""
	case l.Recovered == 0:
	case len(own) > 1 && own[:len(own)-1].Rivals(r.Recoveries): // this recovery is the operator's choice
	case r.Available:
		return Discard, fmt.Sprintf("`cluster recover` has made this node the only voter, but the cluster of node %s has a leader", peer)
	case r.Recovered > l.Recovered || r.Recovered == l.Recovered && peer > l.ID:
		return Discard, fmt.Sprintf("`cluster recover` was run on this node and on node %s, whose metadata is at least as new", peer)
	}
	return Keep, ""
}

// DivergesFromLeader reports whether a local snapshot, read before r was requested, ends beyond the
// log of a leader that this node must follow. A leader has every committed entry, so the two stem
// from different recoveries. Recovery histories take precedence where both nodes have them.
func (l Local) DivergesFromLeader(snapshot EntryID, r PeerReport) bool {
	return r.LeaderTerm > 0 && r.LeaderTerm >= l.Term && r.EndIndex < snapshot.Index &&
		!l.PredatesRecovery(r.EndIndex) && !l.Recoveries.Rivals(r.Recoveries)
}

// PredatesRecovery reports whether a log that ends at index end is older than a recovery in which
// this node votes. Terms cannot show that: returning voters learn the new term from any response,
// and may elect a leader in the next one.
func (l Local) PredatesRecovery(end uint64) bool {
	return LeapsOver(l.Snapshot, end) && l.Recovered == 0 && slices.Contains(l.Config.Voters, l.ID)
}

// LeapsOver reports whether a recovery lies between index end and a snapshot.
func LeapsOver(snapshot EntryID, end uint64) bool { return end+state.IndexLeap/2 < snapshot.Index }
