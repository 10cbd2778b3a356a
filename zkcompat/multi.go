package zkcompat

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// multi handles a multi request (an atomic transaction) or a multiRead request.
//
// The group coordinator may hold, that is delay, two kinds of write by a consumer: its registration, and its claim of
// a partition (the creation of an owner znode). A transaction waits for each such part before it is proposed. After a
// registration, it also waits for the group's next generation, the member list that consumers read.
type multi struct {
	c *conn
	r request
}

// decode parses the operations. If ok is false, it has already replied with an error.
func (m multi) decode() (parts []jute.Part, ok bool) {
	var req jute.Multi
	err := req.Decode(m.r.body)
	wantsReads := m.r.Op != jute.OpMulti
	if err == nil && len(req.Parts) > 0 && req.Parts[0].Reads() != wantsReads { // Decode rejects a mixture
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
	ops, err := c.s.writeOpsOf(parts)
	if err != nil {
		c.malformed(m.r, err)
		return
	}
	ws := make([]ztree.Write, len(ops))
	for i := range ops {
		ws[i] = ops[i].Write
	}
	if !c.writer.prepare(m.r, ws...) {
		return
	}
	if results, ok := m.execute(ws); ok {
		m.respond(ops, results)
	}
}

// writeOpsOf returns the writes of a transaction.
func (s *Server) writeOpsOf(parts []jute.Part) ([]writeOp, error) {
	ops := make([]writeOp, len(parts))
	for i, p := range parts {
		p = asPart(p)
		var code jute.Code
		ops[i], code = s.newWriteOp(p.Op, p.Record)
		if code != jute.OK {
			return nil, fmt.Errorf("operation %d has an unknown create mode", i)
		}
	}
	return ops, nil
}

// respond sends the results of a transaction that this node has applied.
func (m multi) respond(ops []writeOp, results []Result) {
	c := m.c
	last := outcome(results)
	for i := range results {
		if last.Code == jute.OK || results[i].Reason != "" {
			c.writer.logWrite(&ops[i], &results[i])
		}
	}
	c.out.replyAt(last.zxid, func(t ztree.Tree) (int32, jute.Code) {
		for i := range results {
			ops[i].finish(t, c.observer(), &results[i])
		}
		return m.r.Xid, jute.OK
	}, func(b []byte) []byte {
		if last.Code != jute.OK {
			return appendMultiFailure(b, len(ops), len(results)-1, last.Code)
		}
		for i := range results {
			b = ops[i].append(jute.AppendMultiHeader(b, ops[i].op, jute.OK), &results[i])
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
func (m multi) execute(ws []ztree.Write) (results []Result, ok bool) {
	c := m.c
	registrations, claims := heldParts(c.s.published(), ws)
	held := slices.Concat(registrations, claims)
	if len(held) > 0 && len(m.r.body) > bulkBytes { // it would wait while holding Server.bulk
		reason := fmt.Sprintf(
			"a transaction that registers a consumer or claims a partition is limited to %d bytes: split it", bulkBytes)
		return []Result{{Code: jute.BadArguments, Reason: reason}}, true
	}
	refused, why := dialectConflict(c.s.published().State(), registrations)
	if why == jute.OK && len(held) > 1 && slices.ContainsFunc(registrations, hasFilter) {
		// The capacity that the coordinator reserves for the filter could lapse during the other waits.
		const reason = "a transaction that registers a consumer with a topic filter " +
			"cannot contain other registrations or partition claims: split it"
		return []Result{{Code: jute.BadArguments, Reason: reason}}, true
	}
	if why == jute.OK {
		refused, why, ok = m.await(held)
		if !ok {
			return nil, false
		}
	}
	// A part that was refused above fails in the Backend's dry run. The reply thus has a result for each
	// earlier part, and reports an earlier failure if there is one.
	e := c.writer.validator(c.s.published())
	results, err := c.s.cfg.Backend.Multi(c.ctx, c.caller, ws, func(t ztree.Tree, w *ztree.Write) jute.Code {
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
func heldParts(t ztree.Tree, ws []ztree.Write) (registrations, claims []ztree.Write) {
	deleted := map[string]bool{}
	for _, w := range ws {
		if !strings.HasPrefix(w.Path, "/consumers/") {
			continue
		}
		switch plan := t.Plan(w, nil); {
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

// hasFilter reports whether a registration subscribes by a whitelist or blacklist instead of naming topics.
func hasFilter(registration ztree.Write) bool {
	reg, ok := state.ParseRegistration(registration.Data)
	return ok && reg.Pattern != "static"
}

// dialectConflict rejects a registration whose client library differs from that of an earlier one
// for the same group. The coordinator cannot detect this: it sees them one at a time and would
// consider the earlier one abandoned.
func dialectConflict(v *state.View, registrations []ztree.Write) (refused ztree.Write, why jute.Code) {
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
	return ztree.Write{}, jute.OK
}

// await validates each write and waits for the coordinator to admit it, up to the first rejection.
func (m multi) await(parts []ztree.Write) (refused ztree.Write, why jute.Code, ok bool) {
	for _, w := range parts {
		if code := m.c.writer.validate(&w); code != jute.OK {
			return w, code, true
		}
		res, err := m.c.s.cfg.Backend.AwaitPart(m.c.ctx, m.c.caller, w)
		if ok := m.c.awaitApplied(m.r, res, err); !ok || res.Code != jute.OK {
			return w, res.Code, ok
		}
	}
	return ztree.Write{}, jute.OK, true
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
	c := m.c
	paths := make([]string, len(parts))
	for i, p := range parts {
		_, paths[i] = c.s.cutChroot(p.Record.(*jute.PathWatch).Path)
		if !c.reader.throttle() || p.Op == jute.OpGetData && !c.reader.awaitRead(paths[i]) {
			return
		}
	}
	affectsRead := func(t ztree.Tree, cmd *statepb.Command) bool {
		mayChange := func(path string) bool { return t.MayChange(cmd, path) }
		return len(paths) > maxComparedPaths || slices.ContainsFunc(paths, mayChange)
	}
	if !c.reader.awaitReceived(m.r, affectsRead) {
		return
	}
	var denied []int
	c.out.replyUnlocked(func(ztree.Tree) (int32, jute.Code) { return m.r.Xid, jute.OK }, func(t ztree.Tree, b []byte) []byte {
		c.reader.awaitLarge()
		names := 0
		for i, p := range parts {
			f, code := readResult{}, jute.MarshallingError
			if len(b) <= maxMultiReadBytes && names <= maxMultiReadNames {
				f, code = c.reader.find(t, p.Op, paths[i])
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
		c.perms.logDenied(parts[i].Op, paths[i])
	}
}
