package state

import "github.com/barnabas-mq/barnabas/internal/base/id"

// This file restores the groups' positions in a topic that is undeleted (topics_undelete.go). If they are many,
// that takes several entries before the topic reappears. The topic's name is in the purges table meanwhile, so that
// the offsets of an abandoned undelete are removed again.

// restoreShares returns how many share partitions it restored. It skips groups that are no longer
// share groups.
func (s *offsetsOwner) restoreShares(t *Topic, groups []deletedPositions) (restored int64) {
	for _, at := range groups {
		if g, ok := s.read.groups.get(at.group); ok && g.Share {
			for _, p := range at.shares {
				s.shares.put(sharePartitionKey(at.group, t.ID, p.Partition), p)
				restored++
			}
		}
	}
	return restored
}

// restoreOffsets returns how many offsets it restored. It skips groups that have become share groups.
func (s *offsetsOwner) restoreOffsets(t *Topic, groups []deletedPositions, zx id.ZXID) (restored int64) {
	for _, at := range groups {
		if g, ok := s.read.groups.get(at.group); ok && g.Share {
			continue
		}
		s.transactionsOwner.keepStagedAhead(t.ID, at, zx)
		var chunk []*Offset
		for i, o := range at.offsets.rows {
			row := *o
			row.Version = 0
			chunk = append(chunk, &row)
			if rest := at.offsets.rows[i+1:]; len(rest) == 0 || rest[0].Partition/offsetChunk != o.Partition/offsetChunk {
				s.putOffsets(at.group, t.Name, chunk, zx)
				chunk = nil
			}
			restored++
		}
	}
	return restored
}

// holdPurge records the progress of an undelete, whose offsets are purged unless it continues in time.
func (s *offsetsOwner) holdPurge(topic string, progress purge) {
	s.purges.put(topic, &progress)
}

// cancelPurge keeps the offsets that were prepared for a topic. The same command must undelete it.
func (s *offsetsOwner) cancelPurge(topic string) {
	s.purges.del(topic)
}
