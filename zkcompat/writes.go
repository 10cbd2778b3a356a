package zkcompat

import (
	"cmp"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// znodeWriter executes a connection's writes. Only requestQueue.drain uses it.
//
// A single write is decoded (newWriteOp), validated and authorized against the published tree
// (writeValidator), and passed to the Backend. Its reply is sent once the published tree includes it.
// Transactions (multi.go) and pipelines (pipeline.go) use the same steps.
type znodeWriter struct{ c *conn }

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
func (wr *znodeWriter) write(r request) {
	c := wr.c
	rec := r.Op.Record()
	if err := rec.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	o, code := c.s.newWriteOp(r.Op, rec)
	if code == jute.OK {
		if !wr.prepare(r, o.Write) {
			return
		}
		code = wr.validate(&o.Write)
	}
	if code != jute.OK {
		c.out.reply(r.Xid, code)
		return
	}
	res, err := wr.submit(&o.Write)
	if c.awaitApplied(r, res, err) {
		wr.respond(r, &o, res)
	}
}

// respond sends the result of a write that this node has applied.
func (wr *znodeWriter) respond(r request, o *writeOp, res Result) {
	c := wr.c
	wr.logWrite(o, &res)
	// The writes of a JVM consumer show how far its rebalance has got (consumertracker.go).
	c.consumer.trackWrite(&o.Write, res.Code)
	c.out.replyAt(res.zxid, func(t ztree.Tree) (int32, jute.Code) {
		o.finish(t, c.observer(), &res)
		return r.Xid, res.Code
	}, func(b []byte) []byte { return o.append(b, &res) })
}

// prepare must precede the validation of a request's writes. It returns false if the connection closed.
func (wr *znodeWriter) prepare(r request, ws ...ztree.Write) bool {
	open := wr.syncIfDenied(r, ws...)
	if !open {
		return false
	}
	// The missing ids and owners directories of a group that commits to Kafka can be listed. A client that
	// has done so may write to such an implied directory without creating it.
	return wr.storeImpliedDirs(r, ws...)
}

// syncIfDenied catches up with the Raft leader if any of ws would be denied, since the permission
// may just have been granted through another node. It returns false if the connection closed.
func (wr *znodeWriter) syncIfDenied(r request, ws ...ztree.Write) bool {
	c := wr.c
	t := c.s.published()
	e := wr.validator(t)
	if !slices.ContainsFunc(ws, func(w ztree.Write) bool { return !e.may(t, accessOf(&w), w.ACLPath()) }) {
		return true
	}
	index, err := c.s.cfg.Backend.Sync(c.ctx)
	return c.awaitApplied(r, Result{Index: index}, err)
}

// logWrite logs notable rejections and changes of znode ACLs. After an ephemeral create it also schedules
// a check by revokeSessions.
func (wr *znodeWriter) logWrite(o *writeOp, res *Result) {
	c := wr.c
	if res.Reason != "" {
		c.warn("write not applied", "op", o.op, "path", o.Path, "code", res.Code, "reason", res.Reason)
	}
	if res.Code == jute.OK && o.Op != jute.OpCheck {
		c.perms.logZnodeACL(&o.Write)
		if o.Ephemeral {
			c.revocation.checkedACLs.Store(0) // the permission may have been revoked while the write was held
		}
	}
}

// submit passes an authorized write to the Backend, and authorizes it again if its znode ACL changes first.
func (wr *znodeWriter) submit(w *ztree.Write) (Result, error) {
	c := wr.c
	c.revocation.activeWrite.Store(w)
	defer c.revocation.activeWrite.Store(nil)
	c.revocation.checkedACLs.Store(0) // revokeSessions may have just missed this write
	for {
		res, err := c.s.cfg.Backend.Write(c.ctx, c.caller, *w)
		if err != nil || !res.Stale {
			return res, err
		}
		if err := c.s.awaitIndex(c.ctx, res.Index); err != nil {
			return Result{}, err
		}
		if code := wr.validate(w); code != jute.OK {
			return Result{Code: code, Index: res.Index}, nil
		}
	}
}

// validate checks and authorizes a write against the published tree.
func (wr *znodeWriter) validate(w *ztree.Write) jute.Code {
	t := wr.c.s.published()
	return wr.validator(t).validate(t, w)
}
