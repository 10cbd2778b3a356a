package consumer

import (
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// advance reconciles a member and updates its revocation timer.
func (c *Protocol) advance(g *group.Group, m *state.Member, owned state.PartitionSet, reported bool) *state.Member {
	if group.Reconciled(g.Current(), m) {
		return m
	}
	cm := reconcile(m.Consumer, g.Current().Generation, owned, reported, c.Free(g))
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

// reconcile moves a member one step toward its target (Kafka's CurrentAssignmentBuilder). It
// receives free partitions only after it has acknowledged its revocations.
//
// epoch is the group epoch. owned is what the member reports owning, and is valid only if reported is
// set. reconcile returns m itself if nothing changes.
func reconcile(m *state.ConsumerMember, epoch int32, owned state.PartitionSet, reported bool, free func(state.TopicIDPartition) bool) *state.ConsumerMember {
	switch {
	case m.State == state.MemberStable && m.Epoch == epoch:
		return m
	case m.State == state.MemberUnrevoked && stillOwns(m.Revoking, owned, reported):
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
	if r := revoking.Set(); len(r) > 0 && stillOwns(r, owned, reported) {
		n.Previous, n.State, n.Assigned, n.Revoking = m.Epoch, state.MemberUnrevoked, kept.Set(), r
		return &n
	}
	coming.Set().Each(func(p state.TopicIDPartition, since int32) { kept.Put(p.Topic, p.Partition, since) })
	n.Previous, n.Epoch, n.State, n.Assigned, n.Revoking = m.Epoch, epoch, state.MemberStable, kept.Set(), nil
	if waits {
		n.State = state.MemberUnreleased
	}
	if n.State == m.State && n.Epoch == m.Epoch && len(m.Revoking) == 0 && n.Assigned.Equal(m.Assigned) {
		return m // still waiting for a release
	}
	return &n
}

// stillOwns reports whether a member may still be consuming any of ps.
func stillOwns(ps, owned state.PartitionSet, reported bool) bool {
	if !reported {
		return true
	}
	still := false
	ps.Each(func(p state.TopicIDPartition, _ int32) { still = still || owned.Has(p) })
	return still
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
