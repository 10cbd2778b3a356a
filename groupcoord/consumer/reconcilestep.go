package consumer

import "github.com/barnabas-mq/barnabas/raftmeta/state"

// This file implements the incremental reconciliation of KIP-848 for members of consumer groups.
//
// A member's Target is what it should end up with, Assigned what it may consume, and Revoking what it must
// give up. It is MemberUnrevoked, and keeps its epoch, until it reports that it owns none of Revoking. It
// then moves to the group epoch, and is MemberUnreleased while others hold part of its target, and otherwise
// MemberStable. Each assigned partition carries the epoch in which the member received it.

// reconcileStep moves a member one step toward its target (Kafka's CurrentAssignmentBuilder). It
// receives free partitions only after it has acknowledged its revocations.
//
// epoch is the group epoch. owned is what the member reports owning, and is valid only if reported is
// set. free reports whether nobody holds a partition. The result is m itself if nothing changes.
func reconcileStep(
	m *state.ConsumerMember,
	epoch int32,
	owned state.PartitionSet,
	reported bool,
	free func(state.TopicIDPartition) bool,
) *state.ConsumerMember {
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
		// A partition that the member itself was revoking is not free, but nobody else can hold it.
		case m.Revoking.Has(p) || free(p):
			coming.Put(p.Topic, p.Partition, epoch)
		default:
			waits = true
		}
	})
	n := *m
	if r := revoking.Set(); len(r) > 0 && stillOwns(r, owned, reported) {
		n.Previous = m.Epoch
		n.State = state.MemberUnrevoked
		n.Assigned = kept.Set()
		n.Revoking = r
		return &n
	}
	coming.Set().Each(func(p state.TopicIDPartition, since int32) { kept.Put(p.Topic, p.Partition, since) })
	n.Previous = m.Epoch
	n.Epoch = epoch
	n.State = state.MemberStable
	n.Assigned = kept.Set()
	n.Revoking = nil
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
