package recovery

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// `cluster recover` creates a sole voter without consensus, so a second recovery, or the return of the
// lost voters, leaves logs that Raft cannot reconcile. This file decides which side gives up its log.
// The rules are in docs/dev/design/membership.md.
//
// A recovery advances the log index by at least state.IndexLeap, and adds the new index to the state's
// history (Recoveries). One history is overtaken by another that has a later recovery and lacks its last
// one. Two histories are rivals if either has overtaken the other. Local.Recovered is positive from the
// command until the node may lead, and is higher the newer its metadata was.
//
// A log is discarded without an operator only if its recovery has not led, or if a leader lacks entries
// of its snapshot and the histories cannot decide.

// Resolution is this node's part in a conflict between two logs.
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
	own := l.Recoveries
	bothMayHaveServed := l.established() && r.Established
	if bothMayHaveServed && own.Overtaken(r.Recoveries) {
		return AskOperator, ""
	}

	// The tie is broken by ID, so that exactly one of two recovered nodes discards its log.
	peerWinsTie := r.Recovered == l.Recovered && peer > l.ID
	switch {
	case l.Recovered == 0:
		return Keep, "" // the remaining rules are for a recovery that has not led
	case len(own) > 1 && own[:len(own)-1].Rivals(r.Recoveries):
		return Keep, "" // the operator has repeated the recovery to choose this side of a conflict
	case r.Available:
		return Discard, fmt.Sprintf(
			"`cluster recover` has made this node the only voter, but the cluster of node %s has a leader", peer)
	case r.Recovered > l.Recovered || peerWinsTie:
		return Discard, fmt.Sprintf(
			"`cluster recover` was run on this node and on node %s, whose metadata is at least as new", peer)
	}
	return Keep, ""
}

// DivergesFromLeader reports whether a local snapshot, read before r was requested, ends beyond the
// log of a leader that this node must follow. A leader has every committed entry, so the two stem
// from different recoveries. Recovery histories take precedence where both nodes have them.
func (l Local) DivergesFromLeader(snapshot EntryID, r PeerReport) bool {
	switch {
	case r.LeaderTerm == 0:
		return false // a follower may lag
	case r.LeaderTerm < l.Term:
		return false // so may a deposed leader
	case r.EndIndex >= snapshot.Index:
		return false
	case l.PredatesRecovery(r.EndIndex):
		return false // this node rejects that leader instead
	}
	return !l.Recoveries.Rivals(r.Recoveries)
}

// PredatesRecovery reports whether a log that ends at index end is older than a recovery in which
// this node votes. Terms cannot show that: returning voters learn the new term from any response,
// and may elect a leader in the next one.
func (l Local) PredatesRecovery(end uint64) bool {
	// A recovery that has not led yields to an existing leader, and a non-voter cannot elect another.
	defendsRecovery := l.Recovered == 0 && slices.Contains(l.Config.Voters, l.ID)
	return defendsRecovery && LeapsOver(l.Snapshot, end)
}

// LeapsOver reports whether a recovery lies between index end and a snapshot.
func LeapsOver(snapshot EntryID, end uint64) bool { return end+state.IndexLeap/2 < snapshot.Index }
