package zkcompat

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// multi handles a multi request (an atomic transaction) or a multiRead request.
type multi struct {
	c *conn
	r request
}

// decode parses the operations. If ok is false, it has already replied with an error.
func (m multi) decode() (parts []jute.Part, ok bool) {
	var req jute.Multi
	err := req.Decode(m.r.body)
	if writes := m.r.Op == jute.OpMulti; err == nil && len(req.Parts) > 0 && req.Parts[0].Reads() == writes {
		err = fmt.Errorf("%v cannot contain %v", m.r.Op, req.Parts[0].Op)
	}
	if err != nil {
		m.c.malformed(m.r, err)
		return nil, false
	}
	return req.Parts, true
}

// bulkBytes is the request size above which transactions run one at a time. A frame can hold 30,000
// operations, which take about 100 MB to process.
const bulkBytes = 64 << 10

// write executes a transaction and replies.
func (m multi) write() {
	c := m.c
	if len(m.r.body) > bulkBytes {
		c.s.bulk.Lock()
		defer c.s.bulk.Unlock()
	}
	parts, ok := m.decode()
	if !ok {
		return
	}
	if len(parts) > 0 && c.s.published().State().Level() < state.MultiLevel {
		c.unimplemented(m.r)
		return
	}
	orders, err := c.s.writeOpsOf(parts)
	if err != nil {
		c.malformed(m.r, err)
		return
	}
	ws := make([]Write, len(orders))
	for i := range orders {
		ws[i] = orders[i].Write
	}
	if !c.syncIfDenied(m.r, ws...) {
		return
	}
	if results, ok := m.execute(ws); ok {
		m.respond(orders, results)
	}
}

// writeOpsOf returns the writes of a transaction.
func (s *Server) writeOpsOf(parts []jute.Part) ([]writeOp, error) {
	orders := make([]writeOp, len(parts))
	for i, p := range parts {
		p = asPart(p)
		var code jute.Code
		orders[i], code = s.newWriteOp(p.Op, p.Record)
		if code != jute.OK {
			return nil, fmt.Errorf("operation %d has an unknown create mode", i)
		}
	}
	return orders, nil
}

// respond sends the results of a transaction that this node has applied.
func (m multi) respond(orders []writeOp, results []Result) {
	c := m.c
	last := outcome(results)
	for i := range results {
		if last.Code == jute.OK || results[i].Reason != "" {
			c.logWrite(&orders[i], &results[i])
		}
	}
	c.replyAt(last.zxid, func(t Tree) (int32, jute.Code) {
		for i := range results {
			orders[i].finish(t, c.observer(), &results[i])
		}
		return m.r.Xid, jute.OK
	}, func(b []byte) []byte {
		if last.Code != jute.OK {
			return appendMultiFailure(b, len(orders), len(results)-1, last.Code)
		}
		for i := range results {
			b = orders[i].append(jute.AppendMultiHeader(b, orders[i].op, jute.OK), &results[i])
		}
		return jute.AppendMultiEnd(b)
	})
}

// outcome returns the last result, which is the failure if there was one.
func outcome(results []Result) Result {
	if len(results) == 0 {
		return Result{}
	}
	return results[len(results)-1]
}

// execute waits for each operation that the group coordinator would hold, then commits the
// transaction. ok is false if the connection closed.
func (m multi) execute(ws []Write) (results []Result, ok bool) {
	c := m.c
	registrations, claims := heldParts(c.s.published(), ws)
	held := slices.Concat(registrations, claims)
	if len(held) > 0 && len(m.r.body) > bulkBytes { // it would wait while holding Server.bulk
		return []Result{
			{
				Code: jute.BadArguments,
				Reason: fmt.Sprintf("a transaction that registers a consumer or claims a partition is limited to %d bytes: split it",
					bulkBytes),
			},
		}, true
	}
	refused, why := dialectConflict(c.s.published().State(), registrations)
	if why == jute.OK && len(held) > 1 && slices.ContainsFunc(registrations, hasFilter) { // its reservation could lapse during the other waits
		return []Result{
			{
				Code:   jute.BadArguments,
				Reason: "a transaction that registers a consumer with a topic filter cannot contain other registrations or partition claims: split it",
			},
		}, true
	}
	if why == jute.OK {
		refused, why, ok = m.await(held)
		if !ok {
			return nil, false
		}
	}
	e := c.validator(c.s.published())
	results, err := c.s.cfg.Backend.Multi(c.ctx, c.caller, ws, func(t Tree, w *Write) jute.Code {
		if why != jute.OK && w.Op == refused.Op && w.Path == refused.Path {
			return why
		}
		return e.validate(t, w)
	})
	ok = c.awaitApplied(m.r, outcome(results), err)
	hasRegistered := outcome(results).Code == jute.OK && len(registrations) > 0
	if ok && hasRegistered {
		results[len(results)-1].zxid = 0  // the reply's zxid must cover the generation too
		_, _, ok = m.await(registrations) // wait until a generation includes them
	}
	return results, ok
}

// heldParts returns the writes that need the group coordinator's approval. It omits claims whose
// owner znode the transaction deletes first.
func heldParts(t Tree, ws []Write) (registrations, claims []Write) {
	deleted := map[string]bool{}
	for _, w := range ws {
		if !strings.HasPrefix(w.Path, "/consumers/") {
			continue
		}
		switch plan := ztree.New(t.State()).Plan(planned(w), nil); {
		case w.Op == jute.OpDelete:
			deleted[w.Path] = true
		case !plan.Coordinator:
		case plan.Command.GetClaimOwner() == nil:
			registrations = append(registrations, w)
		case !deleted[w.Path]:
			claims = append(claims, w)
		}
	}
	return registrations, claims
}

func hasFilter(registration Write) bool {
	reg, ok := state.ParseRegistration(registration.Data)
	return ok && reg.Pattern != "static"
}

// dialectConflict rejects a registration whose client library differs from that of an earlier one
// for the same group. The coordinator cannot detect this: it sees them one at a time and would
// consider the earlier one abandoned.
func dialectConflict(v *state.View, registrations []Write) (refused Write, why jute.Code) {
	families := map[string]string{}
	for _, w := range registrations {
		group := state.ParsePath(w.Path).Group
		reg, ok := state.ParseRegistration(w.Data)
		if !ok || !v.GateOn(group, state.GateDialect) {
			continue
		}
		if earlier, ok := families[group]; ok && earlier != reg.Dialect.Family() {
			return w, jute.NodeExists
		}
		families[group] = reg.Dialect.Family()
	}
	return Write{}, jute.OK
}

// await validates each write and waits for the coordinator to admit it, up to the first rejection.
func (m multi) await(parts []Write) (refused Write, why jute.Code, ok bool) {
	for _, w := range parts {
		if code := m.c.validate(&w); code != jute.OK {
			return w, code, true
		}
		res, err := m.c.s.cfg.Backend.AwaitPart(m.c.ctx, m.c.caller, w)
		if ok := m.c.awaitApplied(m.r, res, err); !ok || res.Code != jute.OK {
			return w, res.Code, ok
		}
	}
	return Write{}, jute.OK, true
}

// asPart normalizes a create within a transaction. There, unlike in a standalone request, the flags
// determine the kind of znode rather than the opcode.
func asPart(p jute.Part) jute.Part {
	if q, ok := p.Record.(*jute.CreateTTLRequest); ok && q.Flags >= 0 && q.Flags <= jute.FlagContainer {
		p = jute.Part{Op: jute.OpCreate, Record: &q.CreateRequest}
	}
	if q, ok := p.Record.(*jute.CreateRequest); ok && q.Flags == jute.FlagContainer {
		p.Op = jute.OpContainer
	}
	return p
}

// appendMultiFailure appends the results of a transaction that failed at index refused.
func appendMultiFailure(b []byte, parts, refused int, code jute.Code) []byte {
	for i := range parts {
		part := jute.OK
		switch {
		case i == refused:
			part = code
		case i > refused:
			part = jute.RuntimeInconsistency
		}
		b = jute.AppendInt(jute.AppendMultiHeader(b, jute.OpError, part), int32(part))
	}
	return jute.AppendMultiEnd(b)
}

// maxMultiReadBytes is the response size after which the remaining reads fail. A small request
// could otherwise fetch the same megabyte 20,000 times. Clients accept only 1 MiB by default.
const maxMultiReadBytes = 16 << 20

// maxMultiReadNames limits the children that a multiRead scans. Names hidden by ACLs cost time
// without counting towards maxMultiReadBytes.
const maxMultiReadNames = 500_000

// maxComparedPaths is the size of a multiRead above which it is cheaper to wait for all unapplied
// commands than to compare each with its paths.
const maxComparedPaths = 100

// read serves a multiRead from a single tree. Its operations fail independently.
func (m multi) read() {
	parts, ok := m.decode()
	if !ok {
		return
	}
	c, paths := m.c, make([]string, len(parts))
	for i, p := range parts {
		_, paths[i] = c.s.cutChroot(p.Record.(*jute.PathWatch).Path)
		if !c.throttleRead() || p.Op == jute.OpGetData && !c.awaitRead(paths[i]) {
			return
		}
	}
	if !c.awaitReceived(m.r, func(v ztree.View, cmd *statepb.Command) bool {
		return len(paths) > maxComparedPaths || slices.ContainsFunc(paths, func(path string) bool { return v.MayChange(cmd, path) })
	}) {
		return
	}
	var denied []int
	c.answer(func(Tree) (int32, jute.Code) { return m.r.Xid, jute.OK }, func(t Tree, b []byte) []byte {
		c.awaitLarge()
		names := 0
		for i, p := range parts {
			f, code := readResult{}, jute.MarshallingError
			if len(b) <= maxMultiReadBytes && names <= maxMultiReadNames {
				f, code = c.find(t, p.Op, paths[i])
			}
			if watched(p.Op) == childTable {
				names += int(f.Stat.NumChildren)
			}
			if code != jute.OK {
				b = jute.AppendInt(jute.AppendMultiHeader(b, jute.OpError, code), int32(code))
			} else {
				b = f.append(jute.AppendMultiHeader(b, p.Op, code), p.Op)
			}
			if code == jute.NoAuth {
				denied = append(denied, i)
			}
		}
		return jute.AppendMultiEnd(b)
	})
	for _, i := range denied {
		c.logDenied(parts[i].Op, paths[i])
	}
}

// maxQuotaMultiOps limits a transaction that creates a quota. It suffices for the quota's path,
// limits and stats znodes.
const maxQuotaMultiOps = 10

// Multi implements Backend by proposing one command. It proposes even if an operation fails in the
// dry run, because concurrent writes may change that outcome.
func (b *StateBackend) Multi(ctx context.Context, c Caller, ws []Write, examine func(Tree, *Write) jute.Code) ([]Result, error) {
	if len(ws) > maxQuotaMultiOps && slices.ContainsFunc(ws, makesQuota) {
		return []Result{
			{
				Code:   jute.BadArguments,
				Index:  b.view.Load().Index(),
				Reason: fmt.Sprintf("a transaction that creates a quota is limited to %d operations: split it", maxQuotaMultiOps),
			},
		}, nil
	}
	end, err := b.throttleQuotaCreation(ctx, ws...)
	if err != nil {
		return nil, err
	}
	defer end()
	for try := range maxReplans {
		t := b.rehearse(c, ws, examine)
		if (len(t.command.Parts) == 0 || len(t.parts) < len(t.results) || t.current) && try == 0 { // as in Write: sync before deciding locally
			if _, err := b.Sync(ctx); err != nil {
				return nil, err
			}
			continue
		}
		if len(t.command.Parts) == 0 {
			return t.results, nil
		}
		r, err := b.propose(ctx, &statepb.Command{Level: state.MultiLevel, Origin: c.origin(), Body: &statepb.Command_Multi{Multi: &t.command}})
		if err != nil {
			return nil, err
		}
		if t.lacksStat(r) {
			return nil, errNoStat
		}
		if t.settle(ws, r) {
			return t.results, nil
		}
	}
	return nil, fmt.Errorf("zkcompat: transaction of %d operations keeps conflicting with concurrent changes", len(ws))
}

// transaction is the plan for a multi.
type transaction struct {
	command statepb.Multi
	parts   []part   // parallel to command.Parts
	results []Result // one per write; the last may be a failure
	repeats []int    // indexes of writes that repeat an earlier write's topic assignment
	current bool     // some plan is ztree.Plan.Current
}

// part links a subcommand to the index of its write.
type part struct {
	write int
	plan  ztree.Plan
	then  bool // the subcommand is plan.Then, whose result is not reported
}

// maxTopics limits the topics that one transaction creates or deletes. Each requires a scan of all
// groups, during which every node's state machine is blocked.
const maxTopics = 100

// maxMultiACLBytes limits the total size of a transaction's ACLs after "auth" entries are expanded.
const maxMultiACLBytes = 4 << 20

// rehearse plans a transaction by a dry run, in which each write sees the effects of earlier ones.
func (b *StateBackend) rehearse(c Caller, ws []Write, examine func(Tree, *Write) jute.Code) *transaction {
	before := b.view.Load() // never older than what the session has seen
	stage, aclChecked := before.Rehearse(), map[string]bool{}
	t := &transaction{}
	refuse := func(r Result) *transaction {
		r.Index = before.Index()
		t.results = append(t.results, r)
		t.command.Parts = nil
		return t
	}
	topics, lists := 0, 0
	for i, w := range ws {
		now := ztree.New(stage.View())
		if code := examine(now, &w); code != jute.OK {
			return refuse(Result{Code: code})
		}
		lists += aclBytes(w.ACL...)
		if lists > maxMultiACLBytes {
			return refuse(Result{Code: jute.BadArguments, Reason: fmt.Sprintf("the ACLs in a transaction are limited to %d bytes: split it", maxMultiACLBytes)})
		}
		plan := b.plan(now, &w)
		t.current = t.current || plan.Current
		if plan.Command == nil {
			if res := result(plan, &statepb.Result{Code: plan.Code, Text: plan.Text}); res.Code != jute.OK {
				return refuse(res)
			}
			t.results = append(t.results, Result{Path: plan.Path, Stat: plan.Unchanged, Index: before.Index()})
			if plan.Unchanged != nil && plan.Unchanged.Mzxid > int64(before.ZXID()) { // this Stat exists only in the dry run
				t.results[i].Stat, t.repeats = nil, append(t.repeats, i)
			}
			continue
		}
		if plan.Command.GetCreateTopic() != nil || plan.Command.GetDeleteTopic() != nil {
			if topics++; topics > maxTopics {
				return refuse(Result{Code: jute.BadArguments, Reason: fmt.Sprintf("a transaction can create or delete at most %d topics: split it", maxTopics)})
			}
		}
		t.results = append(t.results, Result{Path: plan.Path, Index: before.Index()})
		r := stage.Do(int64(c.Session), plan.Command)
		if r.Code == plan.Known && r.Code != statepb.Code_OK {
			continue
		}
		if w.Judged != nil && !aclChecked[w.Judged.Path] {
			plan.Command.Judged, aclChecked[w.Judged.Path] = before.Judged(w.Judged.Path), true
		}
		t.command.Parts, t.parts = append(t.command.Parts, plan.Command), append(t.parts, part{write: i, plan: plan})
		if r.Code != statepb.Code_OK {
			t.command.Unfinished = i < len(ws)-1
			break
		}
		if plan.Then != nil {
			stage.Do(int64(c.Session), plan.Then)
			t.command.Parts, t.parts = append(t.command.Parts, plan.Then), append(t.parts, part{write: i, then: true})
		}
	}
	return t
}

// lacksStat is ztree.Plan.LacksStat for all parts.
func (t *transaction) lacksStat(r *statepb.Result) bool {
	for i, part := range r.Parts {
		if r.Code == statepb.Code_OK && t.parts[i].plan.LacksStat(part) {
			return true
		}
	}
	return false
}

// fillRepeatStats gives each repeated write the Stat of the previous write to the same znode.
func (t *transaction) fillRepeatStats(ws []Write) {
	last, left := map[string]*ztree.Stat{}, t.repeats
	for i := 0; len(left) > 0; i++ {
		if res := &t.results[i]; i == left[0] {
			res.Stat, left = last[ws[i].Path], left[1:]
		} else if res.Stat != nil {
			last[ws[i].Path] = res.Stat
		}
	}
}

// settle fills t.results from the command's result. It returns false if the transaction must be
// replanned.
func (t *transaction) settle(ws []Write, r *statepb.Result) bool {
	switch r.Code {
	case statepb.Code_STALE:
		return false
	case statepb.Code_SESSION_EXPIRED, statepb.Code_SESSION_MOVED:
		t.results = []Result{{Code: codeOf(r.Code), Index: id.Index(r.Index)}}
		return true
	case statepb.Code_OK:
		for i, p := range t.parts {
			if p.then {
				continue
			}
			t.results[p.write] = result(p.plan, r.Parts[i])
			t.results[p.write].Index = id.Index(r.Index)
		}
		t.fillRepeatStats(ws)
		t.results[len(t.results)-1].zxid = id.ZXID(r.Zxid)
		return true
	}
	refused := t.parts[r.Value]
	if r.Code == refused.plan.Known {
		return false
	}
	t.results = append(t.results[:refused.write], result(refused.plan, r))
	return true
}
