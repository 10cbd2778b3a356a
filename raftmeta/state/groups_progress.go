package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// GroupFactsLevel is the feature level that stores MemberView.Progress, a group's recreated topics and its need
// of the shared view, in which consumers run their own assignor. It also enables ZooKeeperGroup.Omitted.
const GroupFactsLevel = release06Level

// RebalanceProgress is how far a member with a member view has come in its latest rebalance, as its node saw it.
type RebalanceProgress uint8

const (
	// RebalanceUnknown means that the member is starting, or that the outcome could not be observed.
	RebalanceUnknown RebalanceProgress = iota
	// RebalanceUnfinished means that it has stopped its fetchers and not started them again.
	RebalanceUnfinished
	// RebalanceFailing means that, in addition, its attempts fail before it releases its partitions.
	RebalanceFailing
	// RebalanceFinished means that it has started its fetchers.
	RebalanceFinished
)

// Unfinished reports whether the member has partitions, and has stopped its fetchers for a rebalance.
func (m *MemberView) Unfinished() bool {
	return m != nil && len(m.Assigned)+len(m.Revoking) > 0 && (m.Progress == RebalanceUnfinished || m.Progress == RebalanceFailing)
}

// reportRebalance stores a member's progress. No assignment depends on it, so ZooKeeperGroup.Revision stays.
func (s *groupsOwner) reportRebalance(c *statepb.ReportRebalance) *statepb.Result {
	old, _ := s.zooKeeperGroups.get(c.Group)
	switch {
	case s.meta.Level < GroupFactsLevel:
		return s.refuse(statepb.Code_LEVEL, "storing a member's progress needs feature level %d", GroupFactsLevel)
	case c.Progress > uint32(RebalanceFinished):
		return s.refuse(statepb.Code_INVALID, "unknown rebalance progress %d", c.Progress)
	case old.MemberViewOf(c.Member) == nil:
		return s.refuse(statepb.Code_STALE, "member %s of group %s has no view", Clip(c.Member), c.Group)
	}
	was := old.Shows(c.Member)
	g, member, view := *old, *was, *was.MemberView
	g.Members, member.MemberView, view.Progress = slices.Clone(old.Members), &view, RebalanceProgress(c.Progress)
	g.Members[slices.Index(g.Members, was)] = &member
	s.zooKeeperGroups.put(c.Group, &g)
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}
