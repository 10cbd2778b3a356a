package coordinator

import (
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// ZooKeeper-based consumers release a joining member's partitions at once, but a classic member
// would learn of that only from its next heartbeat, 3 s later by default. Its first SyncGroup
// therefore waits for the partitions, and then makes it rejoin.
//
// The same applies to a member that rejoins during an interim generation, in which the consumers read all that no
// Kafka-protocol member holds (zookeeper/interim.go). Such a member polls rarely, so without the wait its new
// partitions would go unread until its next poll.

const (
	// maxFirstSyncWait limits that wait while the member has no target, because it may get no partitions at all,
	// and if it already has some to read.
	maxFirstSyncWait = 2 * time.Second
	// maxHandoverWait applies otherwise. It is below the 30 s after which most clients give up a request.
	maxHandoverWait = 25 * time.Second
)

// isIdleNewcomer reports whether a member has joined a mixed group only once, and got no partitions. Previous
// is its epoch before the current one.
func (c *migration) isIdleNewcomer(g *group.Group, m *state.Member) bool {
	return m.Consumer.Previous == 0 && len(m.Consumer.Assigned)+len(m.Consumer.Revoking) == 0 && c.Others.Assigns(g.Name)
}

// expectsHandover reports whether ZooKeeper-based consumers are about to release partitions for a member.
func (c *migration) expectsHandover(g *group.Group, m *state.Member) bool {
	s := g.Sessions[m.ID]
	return c.isIdleNewcomer(g, m) || s != nil && s.JoinedInInterim && m.Consumer.State == state.MemberUnreleased
}

// firstPartitionsFree reports whether such a member would get its partitions by rejoining.
func (c *migration) firstPartitionsFree(g *group.Group, m *state.Member) bool {
	return c.expectsHandover(g, m) && len(m.Consumer.Target) > 0 && !c.awaitsHeldPartitions(g, m)
}

// awaitsFirstPartitions reports whether a member's SyncGroup should be postponed.
func (c *migration) awaitsFirstPartitions(g *group.Group, m *state.Member) bool {
	s := g.Sessions[m.ID]
	if s == nil || s.SyncBy == core.Never || !c.expectsHandover(g, m) || c.firstPartitionsFree(g, m) {
		return false
	}
	// SyncBy was set to one rebalance timeout after the JoinGroup. The wait must end before that deadline or
	// the session's end removes the member.
	joined := s.SyncBy - group.Milliseconds(m.RebalanceMs)
	nearRemoval := min(s.Ends, s.SyncBy)-c.Now < maxFirstSyncWait
	limit := maxFirstSyncWait
	if len(m.Consumer.Target) > 0 && len(m.Consumer.Assigned) == 0 {
		limit = maxHandoverWait
	}
	return c.Now < joined+limit && !nearRemoval
}
