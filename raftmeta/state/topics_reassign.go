package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// ReassignedPath exists while any reassignment is in progress. The tools of Kafka 0.8 to 2.x start
// a reassignment by creating it.
const ReassignedPath = "/admin/reassign_partitions"

// reassignPartitions starts or cancels reassignments. The controller completes them
// (raftmeta/controller/reassignments.go).
func (s *topicsOwner) reassignPartitions(c *statepb.ReassignPartitions) *statepb.Result {
	res := &statepb.Result{}
	notified := ""
	for _, r := range c.Reassignments {
		t, part := s.reassign(r)
		res.Parts = append(res.Parts, part)
		if part.Code == statepb.Code_OK && t.Name != notified { // proposers sort by topic
			notified = t.Name
			s.replicasChanged(t)
		}
	}
	res.Zxid = int64(s.meta.ZXID)
	return res
}

// reassign sets a partition's target, and an empty one returns to the replicas from before the reassignment. It
// drops no replica: Replicas becomes the target followed by Removing. A replica that an earlier target added
// and this one lacks is thus in both Adding and Removing, until the controller completes the reassignment.
func (s *topicsOwner) reassign(c *statepb.Reassignment) (*Topic, *statepb.Result) {
	t, old, r := s.partitionByID(c.TopicId, c.Partition)
	if r != nil {
		return nil, r
	}
	before := without(old.Replicas, old.Adding)
	target := make([]id.BrokerID, len(c.Replicas))
	for i, b := range c.Replicas {
		target[i] = id.BrokerID(b)
	}
	if len(target) == 0 {
		if !old.Reassigned() {
			return nil, s.refuse(statepb.Code_NO_REASSIGNMENT, "%s-%d is not being reassigned", t.Name, c.Partition)
		}
		target = before
	} else if r := s.checkAssignments([]*statepb.Assignment{{Replicas: c.Replicas}}); r != nil {
		return nil, r
	}
	p := *old
	p.Removing = without(old.Replicas, target)
	p.Replicas = append(slices.Clone(target), p.Removing...)
	p.Adding = without(p.Replicas, before)
	zx := s.zxid()
	s.putPartition(t, c.Partition, &p, zx)
	return t, &statepb.Result{Zxid: int64(zx), Epoch: uint64(p.Epoch)}
}

// completeReassignments drops the Removing replicas. The leader must have waited out its
// predecessors' leases, since only listed replicas are waited for (docs/dev/design/reassignment.md).
func (s *topicsOwner) completeReassignments(c *statepb.CompleteReassignments) *statepb.Result {
	res := &statepb.Result{}
	for _, r := range c.Reassigned {
		res.Parts = append(res.Parts, s.completeReassignment(r))
	}
	res.Zxid = int64(s.meta.ZXID)
	return res
}

func (s *topicsOwner) completeReassignment(c *statepb.Reassigned) *statepb.Result {
	t, old, r := s.partitionByID(c.TopicId, c.Partition)
	if r != nil {
		return r
	}
	switch {
	case int32(old.Epoch) != c.PartitionEpoch:
		return s.refuse(statepb.Code_STALE, "%s-%d is at partition epoch %d, not %d",
			t.Name, c.Partition, old.Epoch, c.PartitionEpoch)
	case !old.Ready() || !slices.Contains(old.Target(), old.Leader) || old.GraceNeeded:
		return s.refuse(statepb.Code_INVALID, "%s-%d: its new replicas are not ready", t.Name, c.Partition)
	}
	p := *old
	p.Replicas = slices.Clone(old.Target())
	p.ISR = without(old.ISR, old.Removing)
	p.Eligible = without(old.Eligible, old.Removing)
	p.LastKnown = without(old.LastKnown, old.Removing)
	p.Adding, p.Removing = nil, nil
	p.LeaderEpoch++ // a re-added replica must not count as in sync by its earlier fetches
	zx := s.zxid()
	s.putPartition(t, c.Partition, &p, zx)
	for _, b := range old.Removing {
		s.brokersOwner.assignDir(b, t.ID, c.Partition, 0)
	}
	s.replicasChanged(t)
	return &statepb.Result{Zxid: int64(zx), Epoch: uint64(p.Epoch)}
}

// Ready reports whether a reassignment may drop the old replicas: all new replicas are in sync, and
// the ISR would either not shrink or still have the target size.
func (p *Partition) Ready() bool {
	staying := without(p.ISR, p.Removing)
	return len(without(p.Arriving(), staying)) == 0 && len(staying) >= min(len(p.Target()), len(p.ISR))
}

// replicasChanged bumps the version of the topic's znode, which lists the replicas.
func (s *topicsOwner) replicasChanged(old *Topic) {
	now, _ := s.topics.get(old.Name)
	t := *now
	zx := s.zxid()
	t.Stat.Version++
	t.Stat.Mzxid, t.Stat.Mtime = zx, s.wallMs
	s.putTopic(&t)
	s.changed(Change{Kind: TopicGrown, ZXID: zx, Topic: t.Name, TopicID: t.ID, Partition: t.Partitions})
}

// countReassigned counts reassignments in progress, and creates or deletes ReassignedPath.
func (s *topicsOwner) countReassigned(was, is bool, zx id.ZXID) {
	if was == is {
		return
	}
	if is {
		s.moving++
	} else {
		s.moving--
	}
	z, shown := s.read.znodes.get(znodeKey(ReassignedPath)) // clients can also create it, delete it or add children
	switch {
	case s.moving > 0 && !shown && is:
		s.znodesOwner.addNode(ReassignedPath, &Znode{}, zx, 0)
	case s.moving == 0 && shown && z.Stat.Children == 0:
		s.znodesOwner.removeNode(ReassignedPath, zx)
	}
}

func without(all, some []id.BrokerID) []id.BrokerID {
	return slices.DeleteFunc(slices.Clone(all), func(b id.BrokerID) bool { return slices.Contains(some, b) })
}
