package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Loss describes records that had been synced and that no replica has any more. Later records reuse
// their offsets, so the logs keep no trace of it. Successive losses merge into one enclosing range.
type Loss struct {
	From, To id.Offset // To is exclusive, and a lower bound: replicas checkpoint their log end once a second
}

func (s *topicsOwner) recordLoss(c *statepb.RecordLoss) *statepb.Result {
	t, old, r := s.partitionByID(c.TopicId, c.Partition)
	switch {
	case r != nil:
		return r
	case int32(old.LeaderEpoch) != c.LeaderEpoch:
		return s.refuse(statepb.Code_STALE, "%s-%d is at leader epoch %d, not %d",
			t.Name, c.Partition, old.LeaderEpoch, c.LeaderEpoch)
	case c.From < 0 || c.To <= c.From:
		return s.refuse(statepb.Code_INVALID, "%s-%d: [%d, %d) is not a range of offsets",
			t.Name, c.Partition, c.From, c.To)
	}
	p, zx := *old, s.zxid()
	p.Loss = &Loss{From: id.Offset(c.From), To: id.Offset(c.To)}
	if earlier := old.Loss; earlier != nil {
		p.Loss = &Loss{From: min(p.Loss.From, earlier.From), To: max(p.Loss.To, earlier.To)}
	}
	p.UncleanEpoch = p.LeaderEpoch // a copy that turns up later must be set aside, not truncated
	s.putPartition(t, c.Partition, &p, zx)
	return &statepb.Result{Zxid: int64(zx)}
}

// acceptLoss clears a partition's Loss for an operator, who must name exactly the recorded range.
func (s *topicsOwner) acceptLoss(c *statepb.AcceptLoss) *statepb.Result {
	t, old, r := s.partitionByID(c.TopicId, c.Partition)
	switch {
	case r != nil:
		return r
	case old.Loss == nil:
		return &statepb.Result{Zxid: int64(s.meta.ZXID)}
	case *old.Loss != Loss{From: id.Offset(c.From), To: id.Offset(c.To)}:
		return s.refuse(statepb.Code_STALE, "%s-%d has lost more records meanwhile: repeat the command",
			t.Name, c.Partition)
	}
	p, zx := *old, s.zxid()
	p.Loss = nil
	s.putPartition(t, c.Partition, &p, zx)
	return &statepb.Result{Zxid: int64(zx)}
}
