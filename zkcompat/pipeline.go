package zkcompat

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// Limits of one pipeline command. It must fit into a Raft entry, and nodes apply nothing else meanwhile.
const (
	maxPipelineWrites = 1000
	maxPipelineBytes  = 768 << 10
)

// pipeline combines consecutive write requests of one session into one command, so that they share
// a disk sync. Each is authorized and planned against a dry run (state.Rehearsal) of those before
// it. A request that needs more than that ends the pipeline and is executed alone.
//
// before is the metadata that planning began with, and dryRun builds on it. Each step records
// its outcome in the dry run; after any other outcome, the state machine applies no later step. Their
// requests stay queued and are planned again. Only requestQueue.drain uses a pipeline.
type pipeline struct {
	backend   *Backend
	caller    Caller
	validator *writeValidator
	before    *state.View
	dryRun    *state.Rehearsal

	requests      []pipelined
	steps         []*statepb.PipelineStep // one for each request
	writes, bytes int
}

// pipelined is a single write or a transaction.
type pipelined struct {
	request
	ops   []writeOp
	plans []ztree.Plan // parallel to ops
}

// executePipelined executes the writes at the head of the queue together. It returns how many
// requests it has handled. After 0, the caller executes the first.
func (wr *znodeWriter) executePipelined() int {
	c := wr.c
	p := wr.planPipeline()
	if p == nil || len(p.requests) < 2 {
		return 0
	}
	overall, results, err := p.propose(c.ctx)
	if !c.awaitApplied(p.requests[0].request, overall, err) {
		return len(p.requests)
	}
	for i, res := range results {
		if r := &p.requests[i]; r.Op == jute.OpMulti {
			multi{c, r.request}.respond(r.ops, res)
		} else {
			wr.respond(r.request, &r.ops[0], res[0])
		}
	}
	return len(results)
}

// planPipeline returns nil unless the queue starts with two writes.
func (wr *znodeWriter) planPipeline() *pipeline {
	c := wr.c
	b := c.s.cfg.Backend
	if c.readOnly || c.auth.lacksSASL() {
		return nil
	}
	for i := range 2 {
		if _, ok := c.queue.writeAt(i); !ok {
			return nil
		}
	}
	before := b.view.Load()
	c.revocation.sentRequest.Store(true)
	p := &pipeline{backend: b, caller: c.caller, validator: wr.validator(ztree.New(before)), before: before, dryRun: before.Rehearse()}
	for {
		r, ok := c.queue.writeAt(len(p.requests))
		if !ok || !p.add(r, c.s.decodeWrites(r)) {
			return p
		}
	}
}

// decodeWrites returns the writes of a request, or nil if it is malformed.
func (s *Server) decodeWrites(r request) []writeOp {
	if r.Op == jute.OpMulti {
		var req jute.Multi
		if req.Decode(r.body) != nil || len(req.Parts) == 0 || req.Parts[0].Reads() {
			return nil
		}
		ops, _ := s.writeOpsOf(req.Parts) // the error is reported when the request is executed alone
		return ops
	}
	rec := r.Op.Record()
	if rec.Decode(r.body) != nil {
		return nil
	}
	if o, code := s.newWriteOp(r.Op, rec); code == jute.OK {
		return []writeOp{o}
	}
	return nil
}

// add appends a request. After false the rehearsal may contain some of its writes, so nothing more can be added.
func (p *pipeline) add(r request, ops []writeOp) bool {
	p.writes += len(ops)
	if len(ops) == 0 || p.writes > maxPipelineWrites {
		return false
	}
	next, step := pipelined{request: r, ops: ops}, &statepb.PipelineStep{}
	var commands []*statepb.Command
	for i := range ops {
		w := &ops[i].Write
		plan, ok := p.plan(w)
		if !ok {
			return false
		}
		step.Expected = p.dryRun.Do(int64(p.caller.Session), plan.Command).Code
		if r.Op == jute.OpMulti && step.Expected != statepb.Code_OK { // a rehearsal cannot roll back
			return false
		}
		if w.Judged != nil { // a znode ACL authorized the write, so the state machine checks that it is unchanged
			step.Judged = append(step.Judged, p.before.Judged(w.Judged.Path))
		}
		next.plans, commands = append(next.plans, plan), append(commands, plan.Command)
	}
	step.Command = commands[0]
	if r.Op == jute.OpMulti {
		step.Command = &statepb.Command{Body: &statepb.Command_Multi{Multi: &statepb.Multi{Parts: commands}}}
	}
	p.bytes += proto.Size(step)
	if p.bytes > maxPipelineBytes {
		return false
	}
	p.requests, p.steps = append(p.requests, next), append(p.steps, step)
	return true
}

// plan authorizes and plans a write, and returns false if it must be executed alone. That holds for a denial,
// which needs this node to catch up with the leader first, and for a change of Kafka's ACLs
// (state.HoldsACLs), which must apply to the next request. It also holds for a write that creates a quota,
// that needs an implied directory stored, that the coordinator may hold, or whose plan needs an up-to-date view
// (ztree.Plan.NeedsCurrentTree).
func (p *pipeline) plan(w *ztree.Write) (ztree.Plan, bool) {
	now := ztree.New(p.dryRun.View())
	if makesQuota(*w) || state.HoldsACLs(w.Path) {
		return ztree.Plan{}, false
	}
	if _, needed := p.validator.c.implied.neededBy(now, w); needed {
		return ztree.Plan{}, false
	}
	if !p.validator.may(now, accessOf(w), w.ACLPath()) {
		return ztree.Plan{}, false
	}
	code := p.validator.validate(now, w)
	if code != jute.OK {
		return ztree.Plan{}, false
	}
	plan := p.backend.plan(now, w)
	return plan, !plan.Coordinator && !plan.NeedsCurrentTree && state.Pipelinable(plan.Command)
}

// propose returns the outcome of the command, and the results of the requests that were applied. Those of a
// transaction end with the part that failed.
func (p *pipeline) propose(ctx context.Context) (overall Result, results [][]Result, err error) {
	all, err := p.backend.propose(ctx, &statepb.Command{Origin: p.caller.origin(),
		Body: &statepb.Command_Multi{Multi: &statepb.Multi{Pipeline: p.steps}}})
	if err != nil {
		return Result{}, nil, err
	}
	results = make([][]Result, len(all.Parts))
	for i, r := range all.Parts {
		switch plans := p.requests[i].plans; {
		case p.requests[i].Op != jute.OpMulti:
			p.backend.count(p.before, plans[0], r)
			results[i] = []Result{result(plans[0], r)}
		case r.Code != statepb.Code_OK:
			// r.Value is the index of the part that failed.
			results[i] = append(make([]Result, r.Value), result(plans[r.Value], r))
		default:
			for j, part := range r.Parts {
				results[i] = append(results[i], result(plans[j], part))
			}
		}
	}
	// A refusal has no zxid. It takes the one before the next change, so that zxids never fall.
	beforeNext := all.Zxid
	for i, r := range slices.Backward(all.Parts) {
		last := &results[i][len(results[i])-1]
		last.zxid = id.ZXID(beforeNext)
		if r.Code == statepb.Code_OK && r.Zxid != 0 {
			last.zxid = id.ZXID(r.Zxid)
			beforeNext = r.Zxid - 1
		}
	}
	return Result{Code: codeOf(all.Code), Index: id.Index(all.Index)}, results, nil
}
