package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// multi applies a ZooKeeper multi atomically, with one zxid. Its parts are its operations. If one fails, nothing
// is applied, and the result is that part's refusal, with its index in Value.
func (s *State) multi(session int64, c *statepb.Multi) *statepb.Result {
	// The same message also carries independent requests (envelope_pipeline.go).
	if len(c.Pipeline) > 0 && s.meta.Level >= PipelinedWritesLevel {
		return s.pipeline(session, c.Pipeline)
	}
	for _, part := range c.Parts {
		if r := s.checkACLVersion(part.Judged); r != nil {
			return r
		}
	}
	undo := s.savepoint()
	s.sharedZXID = s.zxid()
	s.changes = slices.Grow(s.changes, len(c.Parts))
	res := &statepb.Result{Zxid: int64(s.sharedZXID), Parts: slices.Grow([]*statepb.Result(nil), len(c.Parts))}
	for i, part := range c.Parts {
		r := s.multiOp(session, part)
		if r.Code != statepb.Code_OK {
			undo()
			r.Value = int64(i)
			return r
		}
		res.Parts = append(res.Parts, r)
	}
	// The proposer expected the last part to fail, and so omitted the parts after it. It must plan again.
	if c.Unfinished {
		undo()
		return s.refuse(statepb.Code_STALE, "part %d of the transaction was taken to fail, and does not", len(c.Parts)-1)
	}
	s.sharedZXID = 0
	return res
}

// multiOp applies one operation of a multi. Other command types could change state that savepoint
// does not restore.
func (s *State) multiOp(session int64, c *statepb.Command) *statepb.Result {
	switch c.Body.(type) {
	case *statepb.Command_CreateZnode, *statepb.Command_DeleteZnode, *statepb.Command_SetZnode,
		*statepb.Command_CheckZnode, *statepb.Command_ClaimOwner,
		*statepb.Command_CreateTopic, *statepb.Command_DeleteTopic, *statepb.Command_CreatePartitions, *statepb.Command_SetConfig,
		*statepb.Command_ReassignPartitions, *statepb.Command_ElectLeaders:
		return s.applyAudited(c, session)
	}
	return s.refuse(statepb.Code_INVALID, "a transaction of ZooKeeper's has no such part")
}

// savepoint returns a function that rolls the state back to this point, except for sequences. The
// owners point into s, so they stay valid when it is overwritten.
//
// Most tables are unchanged since the last View, which then has the copy to return to. A Rehearsal publishes no Views.
func (s *State) savepoint() (undo func()) {
	before := *s
	var sum uint64
	if s.sum != nil {
		sum = *s.sum
	}
	hasCopy := func(t anyTable) bool { return s.shown != nil && t.isShown() }
	for _, t := range s.written {
		if !hasCopy(t.anyTable) {
			t.fork()
		}
	}
	return func() {
		*s = before
		for i, t := range s.written {
			if hasCopy(t.anyTable) {
				t.revert(s.shown[i].anyTable)
			}
		}
		if s.sum != nil {
			*s.sum = sum
		}
	}
}
