package state

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// GroupFieldsLevel stores in fields what 0.11.0 could only read from the wording of a group's messages
// (groups_oldtexts.go).
const GroupFieldsLevel = release012Level

// MaxRebalances bounds how many Rebalances a group keeps.
const MaxRebalances = 100

// Rebalance is an entry in a group's rebalance history. In a mixed group, the ZooKeeper-based and the
// Kafka-protocol members have separate entries.
type Rebalance struct {
	WallMs        int64 // for display only
	Generation    int32
	Cause         string // a keyword from a small set
	Text          string // with member, client and address; for display only
	Before, After int32  // members of this Kind
	Joined, Left  []string
	WaitedMs      int64
	WaitedFor     string
	Kind          string   // KindZooKeeper; "": classic or consumer members
	Holds         []string // requests that were held for it

	routine   bool     // see IsRoutine
	moves     []Move   // what the coordinator reassigned among ZooKeeper-based consumers
	morePairs int32    // the pairs of members that moves omits
	oldMoves  []string // the same as text, below GroupFieldsLevel
}

// Move describes the partitions whose target changed from one ZooKeeper-based consumer to another.
type Move struct {
	Partitions string // their names or their number, for display
	From, To   string // member IDs; "" if no ZooKeeper-based consumer had them, or gets them
}

// CauseRefused is the Rebalance.Cause of an entry that records the rejection of a member.
const CauseRefused = "refused"

// IsRefusal reports whether the entry records a rejection, which changed nothing in the group.
func (r *Rebalance) IsRefusal() bool { return r.Cause == CauseRefused }

// IsReaction reports whether one kind of member only adjusted to the other kind, so that the actual cause is in
// another entry.
func (r *Rebalance) IsReaction() bool {
	keepsMembers := len(r.Joined) == 0 && len(r.Left) == 0
	return keepsMembers && (r.Cause == "legacy" || r.Cause == "members" || r.Cause == "mode")
}

// IsRoutine reports whether Text says no more than that the other kind of member has changed.
func (r *Rebalance) IsRoutine() bool { return r.routine || isOldRoutineText(r.Text) }

// Moved describes the partitions that the coordinator reassigned, with one line for each pair of members.
func (r *Rebalance) Moved() []string {
	return r.MovedWith(func(m Move) string { return m.Partitions + " from " + m.From + " to no ZooKeeper-based member" })
}

// MovedWith is like Moved, but release words the moves that have no destination.
func (r *Rebalance) MovedWith(release func(Move) string) (lines []string) {
	for _, line := range r.oldMoves {
		if m, ok := parseOldRelease(line); ok {
			line = release(m)
		}
		lines = append(lines, line)
	}
	for _, m := range r.moves {
		switch {
		case m.To == "":
			lines = append(lines, release(m))
		case m.From == "":
			lines = append(lines, m.Partitions+" to "+m.To)
		default:
			lines = append(lines, m.Partitions+" from "+m.From+" to "+m.To)
		}
	}
	if r.morePairs > 0 {
		lines = append(lines, fmt.Sprintf("partitions between %d more pairs of members", r.morePairs))
	}
	return lines
}

// WithDetails copies the moves and the routine flag from a command, as far as a feature level stores them, and
// returns r.
func (r *Rebalance) WithDetails(level uint32, from *statepb.Rebalance) *Rebalance {
	r.oldMoves = from.GetMoved()
	if level < GroupFieldsLevel {
		return r
	}
	r.routine, r.morePairs = from.GetRoutine(), from.GetMorePairs()
	for _, m := range from.GetMoves() {
		r.moves = append(r.moves, Move{Partitions: m.GetPartitions(), From: m.GetFrom(), To: m.GetTo()})
	}
	return r
}
