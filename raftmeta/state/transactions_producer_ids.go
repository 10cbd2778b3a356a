package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

func (s *transactionsOwner) allocateProducerIDs(c *statepb.AllocateProducerIds) *statepb.Result {
	if c.Count < 1 || c.Count > 1_000_000 {
		return s.refuse(statepb.Code_INVALID, "a block of %d producer ids", c.Count)
	}
	first := s.meta.NextProducer
	s.meta.NextProducer += int64(c.Count)
	zx := s.zxid()
	s.znodesOwner.touchRendered("/latest_producer_id_block", zx)
	return &statepb.Result{Zxid: int64(zx), Value: first}
}

func (s *transactionsOwner) newProducerID() int64 {
	return s.allocateProducerIDs(&statepb.AllocateProducerIds{Count: 1}).Value
}

// raiseNextProducer skips producer IDs that were issued elsewhere. The counter never falls, because
// two producers with one ID would have their batches dropped as duplicates.
func (s *transactionsOwner) raiseNextProducer(next int64) {
	s.meta.NextProducer = max(s.meta.NextProducer, next)
}
