package state

import (
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// lowerOffsets keeps groups from skipping the records that will take the offsets of lost ones.
func (s *offsetsOwner) lowerOffsets(c *statepb.LowerOffsets) *statepb.Result {
	t, p, r := s.topicsOwner.partitionByID(c.TopicId, c.Partition)
	if r != nil {
		return r
	}
	if int32(p.LeaderEpoch) != c.LeaderEpoch {
		return s.refuse(statepb.Code_STALE, "%s-%d is at leader epoch %d, not %d", t.Name, c.Partition, p.LeaderEpoch, c.LeaderEpoch)
	}
	end, zx := id.Offset(c.LogEnd), s.zxid()
	for _, row := range s.read.groupsOf(t.Name, t.ID) {
		g := row.Name
		if old, ok := s.read.offset(g, t.Name, c.Partition); ok && old.Offset > end {
			s.putOffset(g, t.Name, new(old.loweredTo(end)), zx)
		}
		key := sharePartitionKey(g, t.ID, c.Partition)
		if old, ok := s.shares.get(key); ok && old.MayExceed(end) {
			s.shares.put(key, &SharePartition{Topic: t.ID, Partition: c.Partition, Began: max(uint64(s.index), old.Began+1),
				LeaderEpoch: -1, Start: min(old.Start, end), Of: old.Of})
		}
	}
	return &statepb.Result{Zxid: int64(zx)}
}

// MayExceed reports whether the group may have acknowledged offsets at or beyond end. Records is
// opaque here, so any acknowledgement after Start counts.
func (p *SharePartition) MayExceed(end id.Offset) bool { return p.Start > end || p.Done > 0 }
