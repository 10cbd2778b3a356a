package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// RestoreGap is a range of offsets, [From, To), that a restore skipped because their objects were
// corrupt or missing. A gap is committed before any replica skips it, and then binds all of them, so
// their logs are equal even if the store's responses differ. It lasts as long as the topic.
type RestoreGap struct {
	From, To id.Offset
	// Aborted counts the transactions that were open at From and whose outcome is unknown.
	Aborted int32
}

// RestoreGaps returns a partition's gaps in order. They neither overlap nor touch.
func (v *View) RestoreGaps(t id.TopicID, partition int32) []*RestoreGap {
	_, all := v.restoreGaps.collect(topicPartitionKey(t, partition))
	return all
}

func (s *backupOwner) allowRestoreGaps(c *statepb.AllowRestoreGaps) *statepb.Result {
	if s.meta.Level < RestoreGapsLevel {
		return s.refuse(statepb.Code_LEVEL, "needs feature level %d, the cluster is at %d",
			RestoreGapsLevel, s.meta.Level)
	}
	for _, topicID := range c.TopicIds {
		if old, ok := s.topicRestores.get(string(topicID)); ok {
			next := *old
			next.SkipCorrupt = true
			s.topicRestores.put(string(topicID), &next)
		}
	}
	return &statepb.Result{}
}

// recordRestoreGap adds a gap, merged with those that it touches. The partition's restore must still be pending
// (RestoreTarget), and the operator must have allowed gaps (TopicRestore.SkipCorrupt).
func (s *backupOwner) recordRestoreGap(c *statepb.RecordRestoreGap) *statepb.Result {
	t, _, r := s.topicsOwner.partitionByID(c.TopicId, c.Partition)
	if r != nil {
		return r
	}
	key, gap := topicPartitionKey(t.ID, c.Partition), RestoreGap{
		From:    id.Offset(c.From),
		To:      id.Offset(c.To),
		Aborted: c.Aborted,
	}
	target, pending := s.restoreTargets.get(key)
	switch origin, _ := s.topicRestores.get(string(t.ID[:])); {
	case !pending || !origin.SkipCorrupt:
		return s.refuse(statepb.Code_STALE, "%s-%d has no pending restore that may skip offsets", t.Name, c.Partition)
	case gap.From < 0 || gap.To <= gap.From || gap.To > target.End:
		return s.refuse(statepb.Code_INVALID, "%s-%d: [%d, %d) is not a range of its restored offsets",
			t.Name, c.Partition, c.From, c.To)
	}
	keys, earlier := s.restoreGaps.collect(key)
	for i, old := range earlier {
		if known := old.From <= gap.From && gap.To <= old.To; known {
			return &statepb.Result{}
		}
		if touches := old.From <= gap.To && gap.From <= old.To; touches {
			gap = RestoreGap{From: min(gap.From, old.From), To: max(gap.To, old.To), Aborted: max(gap.Aborted, old.Aborted)}
			s.restoreGaps.del(keys[i])
		}
	}
	s.restoreGaps.put(key+keyU64(uint64(gap.From)), &gap)
	next := *target
	next.done = nil // a replica that has finished has records in the new gap
	s.restoreTargets.put(key, &next)
	return &statepb.Result{}
}
