package consumer

import (
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// advance reconciles a member and keeps its clock.
func (c *Protocol) advance(g *group.Group, m *state.Member, owned state.PartitionSet, heard bool) *state.Member {
	if group.Reconciled(g.Current(), m) {
		return m
	}
	cm := reconcile(m.Consumer, g.Current().Generation, owned, heard, c.Free(g))
	if cm == m.Consumer {
		return m
	}
	n := *m
	n.Consumer = cm
	g.PutMember(&n)
	s := g.Sessions[m.ID]
	switch {
	case s == nil || n.Classic(): // classic members have the time for a join and for a sync
	case cm.State == state.MemberUnrevoked:
		s.RevokeBy = c.At(c.Now + group.Milliseconds(n.RebalanceMs))
	default:
		s.RevokeBy = core.Never
	}
	c.Converged(g, m.ID)
	return &n
}

// Free tells which partitions nobody holds.
func (c *Protocol) Free(g *group.Group) func(state.TopicIDPartition) bool {
	var held map[state.TopicIDPartition]bool
	return func(p state.TopicIDPartition) bool {
		if held == nil {
			held = map[state.TopicIDPartition]bool{}
			for _, m := range g.Members() {
				hold := func(p state.TopicIDPartition, _ int32) { held[p] = true }
				m.Consumer.Assigned.Each(hold)
				m.Consumer.Revoking.Each(hold)
			}
		}
		return !held[p] && c.Others.Free(g.Name, p.Topic, p.Partition)
	}
}

// reconcile moves a member of a consumer group one step towards its target (Kafka's CurrentAssignmentBuilder): it is told to give up
// what it must, and only when it is heard to have done so it is given what nobody else holds. epoch is the group's. owned is what the
// member says that it owns; heard is false when it did not say. free tells whether a partition that it does not hold may be given to it.
// The member itself is returned when nothing changes.
func reconcile(m *state.ConsumerMember, epoch int32, owned state.PartitionSet, heard bool, free func(state.TopicIDPartition) bool) *state.ConsumerMember {
	switch {
	case m.State == state.MemberStable && m.Epoch == epoch:
		return m
	case m.State == state.MemberUnrevoked && stillOwns(m.Revoking, owned, heard):
		return m
	}
	var kept, revoking, coming state.PartitionSetBuilder
	waits := false
	target := m.Target
	m.Assigned.Each(func(p state.TopicIDPartition, since int32) {
		if target.Has(p) {
			kept.Put(p.Topic, p.Partition, since)
		} else {
			revoking.Put(p.Topic, p.Partition, since)
		}
	})
	target.Each(func(p state.TopicIDPartition, _ int32) {
		switch {
		case m.Assigned.Has(p):
		case m.Revoking.Has(p) || free(p):
			coming.Put(p.Topic, p.Partition, epoch)
		default:
			waits = true
		}
	})
	n := *m
	if r := revoking.Set(); len(r) > 0 && stillOwns(r, owned, heard) {
		n.Previous, n.State, n.Assigned, n.Revoking = m.Epoch, state.MemberUnrevoked, kept.Set(), r
		return &n
	}
	coming.Set().Each(func(p state.TopicIDPartition, since int32) { kept.Put(p.Topic, p.Partition, since) })
	n.Previous, n.Epoch, n.State, n.Assigned, n.Revoking = m.Epoch, epoch, state.MemberStable, kept.Set(), nil
	if waits {
		n.State = state.MemberUnreleased
	}
	if n.State == m.State && n.Epoch == m.Epoch && len(m.Revoking) == 0 && n.Assigned.Equal(m.Assigned) {
		return m // it waited, and goes on waiting
	}
	return &n
}

// stillOwns reports whether a member may still read any of some partitions.
func stillOwns(ps, owned state.PartitionSet, heard bool) bool {
	if !heard {
		return true
	}
	still := false
	ps.Each(func(p state.TopicIDPartition, _ int32) { still = still || owned.Has(p) })
	return still
}

// checkEpoch judges the epoch that a member comes with. It may be one behind, as long as it owns nothing that it was not given: the
// answer that told it the present one may have been lost. known is false when it does not say what it owns; a request that is repeated for it need
// not, for it has been told nothing since. 0 joins again and owns nothing.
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
