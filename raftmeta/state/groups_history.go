package state

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Each group keeps a history of its latest rebalances and rejected joins, which operators read to learn why it
// rebalanced. This file defines those records and appends them.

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

// lastRecord returns the index of the latest Kafka-protocol rebalance record if it is for
// generation, and otherwise -1.
func lastRecord(records []*Rebalance, generation int32) int {
	for i, record := range slices.Backward(records) {
		if record.Kind != KindZooKeeper && record.Cause != "refused" {
			if record.Generation == generation {
				return i
			}
			return -1
		}
	}
	return -1
}

// recordRebalance appends to a group's rebalance history.
func (s *groupsOwner) recordRebalance(group string, r *Rebalance) {
	old, ok := s.groups.get(group)
	if !ok {
		return
	}
	g := *old
	g.Version = uint64(s.index)
	g.Rebalances = withRecord(g.Rebalances, r)
	s.putGroupRow(&g)
	s.changed(Change{Kind: GroupChanged, Group: group})
}

// withRecord returns a copy of history that ends with r, and has at most MaxRebalances records.
func withRecord(history []*Rebalance, r *Rebalance) []*Rebalance {
	kept := history[max(0, len(history)+1-MaxRebalances):]
	return append(slices.Clone(kept), r)
}

// explainRefusal records a rejected join in the group's history.
func (s *groupsOwner) explainRefusal(c *statepb.ExplainRefusal) *statepb.Result {
	old, ok := s.groups.get(c.Group)
	if !ok {
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "there is no group %s", c.Group)
	}
	g := *old // its version stays: no member and no owner has changed
	r := c.GetRebalance()
	n := int32(len(g.Members))
	g.Rebalances = withRecord(g.Rebalances, &Rebalance{WallMs: s.wallMs,
		Generation: r.GetGeneration(), Cause: r.GetCause(), Text: r.GetText(), Before: n, After: n, Kind: r.GetKind()})
	s.putGroupRow(&g)
	s.changed(Change{Kind: GroupChanged, Group: c.Group})
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}

// appendBounded appends an ID to a history record's list, limiting its length and the list's.
// Clients choose the IDs, and each group keeps MaxRebalances records.
func appendBounded(ids []string, id string) []string {
	const most, longest = 50, 200
	switch {
	case len(ids) > most:
		return ids
	case len(ids) == most:
		return append(ids, "...")
	case len(id) > longest:
		id = id[:longest] + "..."
	}
	return append(ids, id)
}
