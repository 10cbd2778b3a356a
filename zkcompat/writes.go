package zkcompat

import (
	"cmp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// A single write is decoded (newWriteOp), validated and authorized against the published tree
// (writeValidator), and passed to the Backend. Its reply is sent once the published tree includes it.
// Transactions (multi.go) and pipelines (pipeline.go) use the same steps.

// writeOp is a ztree.Write with the details needed to encode its response.
type writeOp struct {
	ztree.Write
	op     jute.Op // selects the response format, such as create or create2
	chroot string  // stripped from the client's path
}

// newWriteOp converts a decoded request or multi operation. A code other than OK means invalid
// flags.
func (s *Server) newWriteOp(op jute.Op, r jute.Record) (o writeOp, code jute.Code) {
	o.op, o.Op = op, op
	switch q := r.(type) {
	case *jute.CreateRequest:
		o.create(q)
		o.Ephemeral, o.Sequential = q.Flags&jute.FlagEphemeral != 0, q.Flags&jute.FlagSequential != 0
		if op == jute.OpContainer { // FlagContainer alone makes a plain node, as in ZooKeeper
			o.op, o.Container, o.Ephemeral = jute.OpCreate2, true, false
		}
		if q.Flags < 0 || q.Flags > jute.FlagContainer {
			code = jute.BadArguments
		}
	case *jute.CreateTTLRequest:
		o.create(&q.CreateRequest)
		o.op, o.Timed, o.Sequential = jute.OpCreate2, true, q.Flags == jute.FlagTTLSequential
		if o.Sequential || q.Flags == jute.FlagTTL {
			o.TTL = q.TTL
		}
	case *jute.Path:
		// This is deleteContainer, which has no version and must not delete an ephemeral znode.
		o.Op = jute.OpDelete
		o.Path = q.Path
		o.Version = -1
		o.NoEphemeral = true
	case *jute.PathVersion:
		o.Path, o.Version = q.Path, q.Version
	case *jute.SetDataRequest:
		o.Path, o.Data, o.Version = q.Path, q.Data, q.Version
	case *jute.SetACLRequest:
		o.Path, o.ACL, o.Version = q.Path, q.ACL, q.Version
	}
	o.chroot, o.Path = s.cutChroot(o.Path)
	if len(s.cfg.Chroots) > 0 {
		o.Root = cmp.Or(o.chroot, "/")
	}
	return o, code
}

func (o *writeOp) create(q *jute.CreateRequest) {
	o.Op = jute.OpCreate
	o.Path = q.Path
	o.Data = q.Data
	o.ACL = q.ACL
}

// finish reads the Stat from t if the response needs one and res lacks it.
func (o *writeOp) finish(t ztree.Tree, by ztree.Observer, res *Result) {
	if res.Code != jute.OK {
		return
	}
	switch o.op {
	case jute.OpSetData, jute.OpSetACL:
		if res.Stat != nil {
			return
		}
		n, ok := t.Node(o.Path, by)
		if !ok {
			res.Code = jute.NoNode // the write was a no-op, and the znode has since been deleted
		}
		res.Stat = &n.Stat
	case jute.OpCreate2:
		if res.Stat == nil {
			n, _ := t.Node(res.Path, by) // zero if already gone, like a topic deletion request
			res.Stat = &n.Stat
		}
	}
}

// append appends the response body of a successful write.
func (o *writeOp) append(b []byte, res *Result) []byte {
	if o.Op == jute.OpCreate {
		b = jute.AppendString(b, underChroot(o.chroot, res.Path))
	}
	switch o.op {
	case jute.OpCreate2, jute.OpSetData, jute.OpSetACL:
		st := jute.Stat(*res.Stat)
		b = st.Append(b)
	}
	return b
}

// write executes a single write. It blocks until the write is rejected or applied on this node.
func (c *conn) write(r request) {
	rec := r.Op.Record()
	if err := rec.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	o, code := c.s.newWriteOp(r.Op, rec)
	if code == jute.OK {
		if !c.prepareWrites(r, o.Write) {
			return
		}
		code = c.validate(&o.Write)
	}
	if code != jute.OK {
		c.reply(r.Xid, code)
		return
	}
	res, err := c.executeWrite(&o.Write)
	if c.awaitApplied(r, res, err) {
		c.respondToWrite(r, &o, res)
	}
}

// respondToWrite sends the result of a write that this node has applied.
func (c *conn) respondToWrite(r request, o *writeOp, res Result) {
	c.logWrite(o, &res)
	// The writes of a JVM consumer show how far its rebalance has got (memberviews.go).
	c.trackWrite(&o.Write, res.Code)
	c.replyAt(res.zxid, func(t ztree.Tree) (int32, jute.Code) {
		o.finish(t, c.observer(), &res)
		return r.Xid, res.Code
	}, func(b []byte) []byte { return o.append(b, &res) })
}

// prepareWrites must precede the validation of a request's writes. It returns false if the connection closed.
func (c *conn) prepareWrites(r request, ws ...ztree.Write) bool {
	open := c.syncIfDenied(r, ws...)
	if !open {
		return false
	}
	// The missing ids and owners directories of a group that commits to Kafka can be listed. A client that
	// has done so may write to such an implied directory without creating it.
	return c.storeImpliedDirs(r, ws...)
}

// syncIfDenied catches up with the Raft leader if any of ws would be denied, since the permission
// may just have been granted through another node. It returns false if the connection closed.
func (c *conn) syncIfDenied(r request, ws ...ztree.Write) bool {
	t := c.s.published()
	e := c.validator(t)
	if !slices.ContainsFunc(ws, func(w ztree.Write) bool { return !e.may(t, accessOf(&w), w.ACLPath()) }) {
		return true
	}
	index, err := c.s.cfg.Backend.Sync(c.ctx)
	return c.awaitApplied(r, Result{Index: index}, err)
}

// logWrite logs notable rejections and changes of znode ACLs. After an ephemeral create it also schedules
// a check by revokeSessions.
func (c *conn) logWrite(o *writeOp, res *Result) {
	if res.Reason != "" {
		c.warn("write not applied", "op", o.op, "path", o.Path, "code", res.Code, "reason", res.Reason)
	}
	if res.Code == jute.OK && o.Op != jute.OpCheck {
		c.logZnodeACL(&o.Write)
		if o.Ephemeral {
			c.checkedACLs.Store(0) // the permission may have been revoked while the write was held
		}
	}
}

// executeWrite submits an authorized write, and authorizes it again if its znode ACL changes first.
func (c *conn) executeWrite(w *ztree.Write) (Result, error) {
	c.activeWrite.Store(w)
	defer c.activeWrite.Store(nil)
	c.checkedACLs.Store(0) // revokeSessions may have just missed this write
	for {
		res, err := c.s.cfg.Backend.Write(c.ctx, c.caller, *w)
		if err != nil || !res.Stale {
			return res, err
		}
		if err := c.s.awaitIndex(c.ctx, res.Index); err != nil {
			return Result{}, err
		}
		if code := c.validate(w); code != jute.OK {
			return Result{Code: code, Index: res.Index}, nil
		}
	}
}

// validate checks and authorizes a write against the published tree.
func (c *conn) validate(w *ztree.Write) jute.Code {
	t := c.s.published()
	return c.validator(t).validate(t, w)
}

// writeValidator authorizes writes and performs the checks that ZooKeeper makes before it looks up
// the znode (PrepRequestProcessor.pRequest2Txn). The state machine checks the rest. Each operation
// of a transaction is validated against the tree that the preceding ones produce.
type writeValidator struct {
	c  *conn
	by ztree.Asker
}

// validator returns a writeValidator that uses the Kafka ACLs of t.
func (c *conn) validator(t ztree.Tree) *writeValidator { return &writeValidator{c, c.asker(t)} }

func (e *writeValidator) validate(now ztree.Tree, w *ztree.Write) jute.Code {
	if code := e.check(now, w); code != jute.OK {
		return code
	}
	return e.authorize(now, w)
}

func (e *writeValidator) may(now ztree.Tree, want ztree.Access, path string) bool {
	return now.May(&e.by, want, path)
}

// check validates the path, TTL and ACL of w. It replaces w.ACL with its normalized form (see fixACL).
func (e *writeValidator) check(now ztree.Tree, w *ztree.Write) jute.Code {
	switch w.Op {
	case jute.OpDelete:
		switch {
		case !hasParent(w.Path), w.Path == "/", w.Path == "/zookeeper", w.Path == "/zookeeper/quota", w.Path == state.ServersPath:
			return jute.BadArguments
		case !validPath(w.Path): // ZooKeeper does not validate further and just finds no znode
			return jute.NoNode
		}
		return jute.OK
	case jute.OpCreate:
		if !hasParent(w.Path) || w.Timed && (w.TTL < 1 || w.TTL > state.MaxTTL) {
			return jute.BadArguments
		}
	default:
		if !validPath(w.Path) {
			return jute.BadArguments
		}
	}
	if w.Op == jute.OpCreate || w.Op == jute.OpSetACL {
		acl, ok := fixACL(w.ACL, e.c.who.Load().authIDs)
		if !ok {
			return jute.InvalidACL
		}
		w.ACL = acl
	}
	if w.Op == jute.OpCreate {
		return e.checkNewPath(now, w)
	}
	return jute.OK
}

// checkNewPath rejects invalid paths in a create. As in ZooKeeper, a missing parent takes
// precedence over a bad name.
func (e *writeValidator) checkNewPath(now ztree.Tree, w *ztree.Write) jute.Code {
	path := w.Path
	if w.Sequential {
		path += "0"
	} else if path == "/" {
		return jute.NodeExists
	}
	if validPath(path) {
		return jute.OK
	}
	parent := w.Path[:strings.LastIndexByte(w.Path, '/')]
	if !e.may(now, ztree.See, parent) {
		return jute.NoAuth
	}
	if _, ok := now.Node(parent, e.c.observer()); !ok {
		return jute.NoNode
	}
	return jute.BadArguments
}

// authorize checks permission for w. On success it records the principal and the authorizing ACL in
// w.
func (e *writeValidator) authorize(now ztree.Tree, w *ztree.Write) jute.Code {
	path := w.ACLPath()
	if e.may(now, accessOf(w), path) {
		w.Principal = e.by.Principal
		if !e.by.Exempt {
			w.Judged = now.Judged(accessOf(w), path)
		}
		return jute.OK
	}
	// Old clients create all parent directories and expect NODEEXISTS.
	if w.Op == jute.OpCreate && ztree.Kafkas(path) && e.may(now, ztree.See, path) {
		if _, there := now.Node(path, e.c.observer()); there {
			return jute.NodeExists
		}
	}
	e.c.logDeniedAccess(w.Op, accessOf(w), path)
	return jute.NoAuth
}

// accessOf returns the access that w needs on its ACLPath.
func accessOf(w *ztree.Write) ztree.Access {
	if w.Op == jute.OpCreate && !w.Ephemeral {
		if kind := state.ParsePath(w.ACLPath()).Kind; kind == state.PathMember || kind == state.PathOwner {
			return ztree.CreateLasting
		}
	}
	return accesses[w.Op]
}
