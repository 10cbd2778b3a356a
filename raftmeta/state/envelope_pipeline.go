package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// pipeline applies a prefix of a session's pipelined requests and returns one result for each.
// Unlike the parts of a transaction, every request has its own zxid and may fail alone.
//
// The proposer authorized each request in the state that it expected the earlier ones to leave. The
// prefix therefore ends before a request whose ACLs have changed, and after one with an unexpected
// outcome. The proposer plans the rest again, so no request overtakes another.
func (s *State) pipeline(session int64, steps []*statepb.PipelineStep) *statepb.Result {
	stale := slices.IndexFunc(steps, func(step *statepb.PipelineStep) bool {
		return slices.ContainsFunc(step.Judged, func(j *statepb.Judged) bool { return s.checkACLVersion(j) != nil })
	})
	if stale >= 0 {
		steps = steps[:stale]
	}
	res := &statepb.Result{}
	for _, step := range steps {
		r := s.pipelineStep(session, step.Command)
		res.Parts = append(res.Parts, r)
		if r.Code != step.Expected {
			break
		}
	}
	res.Zxid = int64(s.meta.ZXID)
	return res
}

func (s *State) pipelineStep(session int64, c *statepb.Command) *statepb.Result {
	if m := c.GetMulti(); Pipelinable(c) || m != nil && len(m.Pipeline) == 0 {
		return s.applyAudited(c, session)
	}
	return s.refuse(statepb.Code_INVALID, "this kind of command cannot be pipelined")
}

// Pipelinable reports whether a command may be a step of a pipeline, alone or as part of a transaction.
func Pipelinable(c *statepb.Command) bool {
	switch c.GetBody().(type) {
	case *statepb.Command_CreateZnode, *statepb.Command_DeleteZnode, *statepb.Command_SetZnode,
		*statepb.Command_SetAcl, *statepb.Command_CheckZnode,
		*statepb.Command_SetConfig:
		return true
	}
	return false
}
