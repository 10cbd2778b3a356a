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

// multi is a request of several operations: a transaction, or several reads of one tree.
type multi struct {
	c *conn
	r request
}

// decode reads the parts; ok is false when the request has been answered.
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

// bulkBytes has a transaction that is carried out for one client at a time: a frame may have 30,000 parts, and they take a hundred megabytes.
const bulkBytes = 64 << 10

// write carries out a transaction.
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

// ordersOf returns the writes of a transaction.
func (s *Server) writeOpsOf(parts []jute.Part) ([]writeOp, error) {
	orders := make([]writeOp, len(parts))
	for i, p := range parts {
		p = asPart(p)
		var code jute.Code
		if orders[i], code = s.newWriteOp(p.Op, p.Record); code != jute.OK {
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

// outcome is the result of the last part that was looked at.
func outcome(results []Result) Result {
	if len(results) == 0 {
		return Result{}
	}
	return results[len(results)-1]
}

// carryOut has the whole wait for each part that the group coordinator would hold. ok is false when the connection is over.
func (m multi) execute(ws []Write) (results []Result, ok bool) {
	c := m.c
	registrations, claims := heldParts(c.s.published(), ws)
	held := slices.Concat(registrations, claims)
	if len(held) > 0 && len(m.r.body) > bulkBytes { // others would wait with it
		return []Result{{Code: jute.BadArguments, Reason: fmt.Sprintf("a transaction that registers a consumer or claims a partition is limited to %d bytes: split it", bulkBytes)}}, true
	}
	refused, why := dialectConflict(c.s.published().State(), registrations)
	if why == jute.OK && len(held) > 1 && slices.ContainsFunc(registrations, hasFilter) { // the room that it is promised would go while others wait
		return []Result{{Code: jute.BadArguments, Reason: "a transaction that registers a consumer with a topic filter cannot contain other registrations or partition claims: split it"}}, true
	}
	if why == jute.OK {
		if refused, why, ok = m.await(held); !ok {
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
	if ok = c.awaitApplied(m.r, outcome(results), err); ok && outcome(results).Code == jute.OK && len(registrations) > 0 {
		results[len(results)-1].zxid = 0  // the reply also vouches for the generation
		_, _, ok = m.await(registrations) // now until a generation shows them
	}
	return results, ok
}

// heldParts are the writes that the group coordinator decides. A claim waits for no owner that the transaction itself deletes.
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

// disagreeing refuses a registration of another library than an earlier one of its group. The coordinator is asked about one at a time, and would take the
// earlier one for lost.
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

// await waits for one part after the other, until one is refused.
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

// asPart is the operation that a part of a transaction means. There, unlike in a request of its own, the flags of a new node decide.
func asPart(p jute.Part) jute.Part {
	if q, ok := p.Record.(*jute.CreateTTLRequest); ok && q.Flags >= 0 && q.Flags <= jute.FlagContainer {
		p = jute.Part{Op: jute.OpCreate, Record: &q.CreateRequest}
	}
	if q, ok := p.Record.(*jute.CreateRequest); ok && q.Flags == jute.FlagContainer {
		p.Op = jute.OpContainer
	}
	return p
}

// appendRefusal says that nothing was done, since a part could not be.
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

// mostRead is after how many bytes the rest of a multiRead is refused: a few hundred kilobytes may ask 20,000 times for the same megabyte. Clients take 1 MiB
// unless they are told otherwise.
const maxMultiReadBytes = 16 << 20

// mostNames bounds the names that a multiRead looks at, since a client without rights is shown none of them: its answer stays small.
const maxMultiReadNames = 500_000

// read answers all parts from one tree. Each has a result of its own.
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

// besideQuota is how many parts a transaction may have that makes a quota: the path, the limits, and what is counted.
const maxQuotaMultiOps = 10

// Multi is Backend's. What goes into the log is one command, also for a refusal that others may have caused or lifted meanwhile.
func (b *StateBackend) Multi(ctx context.Context, c Caller, ws []Write, examine func(Tree, *Write) jute.Code) ([]Result, error) {
	if len(ws) > maxQuotaMultiOps && slices.ContainsFunc(ws, makesQuota) {
		return []Result{{Code: jute.BadArguments, Index: b.view.Load().Index(), Reason: fmt.Sprintf("a transaction that creates a quota is limited to %d operations: split it", maxQuotaMultiOps)}}, nil
	}
	end, err := b.throttleQuotaCreation(ctx, ws...)
	if err != nil {
		return nil, err
	}
	defer end()
	for try := range maxReplans {
		t := b.rehearse(c, ws, examine)
		if (len(t.command.Parts) == 0 || len(t.parts) < len(t.results)) && try == 0 { // as in Write: a part is answered without the log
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

// transaction is what a multi becomes.
type transaction struct {
	command statepb.Multi
	parts   []part   // of the command
	results []Result // of the writes; the last may be a refusal
	repeats []int    // the writes that give a topic what earlier ones have given it
}

// part is a write that is a part of the command.
type part struct {
	write int
	plan  ztree.Plan
}

// maxTopics of a transaction are made or deleted in it. Each is looked for in all groups, and no node does anything else until the whole entry is applied.
const maxTopics = 100

// maxListsBytes bounds all access lists of a transaction. The scheme auth makes them larger than they were sent.
const maxMultiACLBytes = 4 << 20

// rehearse plans the writes one after the other, each in the state as those before it leave it.
func (b *StateBackend) rehearse(c Caller, ws []Write, examine func(Tree, *Write) jute.Code) *transaction {
	before := b.view.Load() // never older than what the session has seen
	stage, judged := before.Rehearse(), map[string]bool{}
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
		if lists += aclBytes(w.ACL...); lists > maxMultiACLBytes {
			return refuse(Result{Code: jute.BadArguments, Reason: fmt.Sprintf("the ACLs in a transaction are limited to %d bytes: split it", maxMultiACLBytes)})
		}
		plan := b.plan(now, &w)
		if plan.Command == nil {
			if res := result(plan, &statepb.Result{Code: plan.Code, Text: plan.Text}); res.Code != jute.OK {
				return refuse(res)
			}
			t.results = append(t.results, Result{Path: plan.Path, Stat: plan.Unchanged, Index: before.Index()})
			if plan.Unchanged != nil && plan.Unchanged.Mzxid > int64(before.ZXID()) { // an earlier part has made it, and only in the rehearsal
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
		if w.Judged != nil && !judged[w.Judged.Path] {
			plan.Command.Judged, judged[w.Judged.Path] = before.Judged(w.Judged.Path), true
		}
		t.command.Parts, t.parts = append(t.command.Parts, plan.Command), append(t.parts, part{i, plan})
		if r.Code != statepb.Code_OK {
			t.command.Unfinished = i < len(ws)-1
			break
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

// tellRepeats gives each the Stat of the write of its node before it.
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

// settle takes in what the command came to; false: it is to be planned again.
func (t *transaction) settle(ws []Write, r *statepb.Result) bool {
	switch r.Code {
	case statepb.Code_STALE:
		return false
	case statepb.Code_SESSION_EXPIRED, statepb.Code_SESSION_MOVED:
		t.results = []Result{{Code: codeOf(r.Code), Index: id.Index(r.Index)}}
		return true
	case statepb.Code_OK:
		for i, p := range t.parts {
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
