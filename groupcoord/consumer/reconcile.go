package consumer

import (
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// advance reconciles a member: it moves it one step toward its target (reconcileStep), in the group's draft. It
// also updates the member's revocation timer. owned is valid only if the heartbeat has reported it.
func (c *Protocol) advance(g *group.Group, m *state.Member, owned state.PartitionSet, reported bool) *state.Member {
	if group.Reconciled(g.Current(), m) {
		return m
	}
	cm := reconcileStep(m.Consumer, g.Current().Generation, owned, reported, c.Free(g))
	if cm == m.Consumer {
		return m
	}
	n := *m
	n.Consumer = cm
	g.PutMember(&n)
	s := g.Sessions[m.ID]
	switch {
	case s == nil || n.Classic(): // classic members use JoinBy and SyncBy instead
	case cm.State == state.MemberUnrevoked:
		s.RevokeBy = c.At(c.Now + group.Milliseconds(n.RebalanceMs))
	default:
		s.RevokeBy = core.Never
	}
	c.Converged(g, m.ID)
	return &n
}

// Free returns a predicate for the partitions that nobody holds.
func (c *Protocol) Free(g *group.Group) func(state.TopicIDPartition) bool {
	return func(p state.TopicIDPartition) bool {
		return g.Current().Holder(p.Topic, p.Partition) == nil && c.Others.Free(g.Name, p.Topic, p.Partition)
	}
}

// checkEpoch returns why a heartbeat's member epoch is fenced, or "". Epoch 0 rejoins. The previous
// epoch is accepted if the member owns only assigned partitions, since a response may have been
// lost. known means that owned is reliable: the member reported it, or the request is a node's
// retry and the member has received nothing since.
func checkEpoch(m *state.ConsumerMember, epoch int32, owned state.PartitionSet, known bool) (why string) {
	switch {
	case epoch == 0 || epoch == m.Epoch:
		return ""
	case epoch > m.Epoch:
		return "the member epoch is ahead of the coordinator's: abandon all partitions and rejoin"
	}
	subset := known
	owned.Each(func(p state.TopicIDPartition, _ int32) { subset = subset && m.Assigned.Has(p) })
	if epoch == m.Previous && subset {
		return ""
	}
	return "the member epoch is behind the coordinator's: abandon all partitions and rejoin"
}
