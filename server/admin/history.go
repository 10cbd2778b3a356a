package admin

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// RebalanceRecords returns a group's rebalances as they are stored, oldest first. The result is not nil.
func RebalanceRecords(g *state.Group) []display.Rebalance {
	records := make([]display.Rebalance, len(g.Rebalances))
	for i, r := range g.Rebalances {
		records[i] = displayed(r)
		records[i].Moved = r.Moved()
	}
	return records
}

// RebalanceEvents returns one entry for each change of a group, oldest first. In a mixed group, an entry
// combines the records of the ZooKeeper-based and the Kafka-protocol members (history_events.go), and counts both.
func RebalanceEvents(v *state.View, g *state.Group) []display.Rebalance {
	present := sizes{kafka: int32(len(g.Members))}
	v.Members(g.Name, func(string, *state.Znode) bool {
		present.zooKeeper++
		return true
	})
	return merge(g.Rebalances, present)
}

// displayed converts a record, except for its moves.
func displayed(r *state.Rebalance) display.Rebalance {
	return display.Rebalance{
		Time:       time.UnixMilli(r.WallMs).UTC(),
		Generation: r.Generation,
		Kind:       r.Kind,
		Cause:      r.Cause,
		Why:        r.Text,
		Before:     r.Before,
		After:      r.After,
		Joined:     r.Joined,
		Left:       r.Left,
		WaitedMs:   r.WaitedMs,
		WaitedFor:  r.WaitedFor,
		Holds:      r.Holds,
	}
}
