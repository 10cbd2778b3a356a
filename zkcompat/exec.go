package zkcompat

import (
	"errors"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// execute handles one request. It returns once the reply is queued or the connection has closed.
func (c *conn) execute(r request) {
	if _, known := accesses[r.Op]; !known {
		c.unimplemented(r)
		return
	}
	if c.auth.lacksSASL() && r.Op != jute.OpSASL && r.Op != jute.OpAuth && r.Op != jute.OpClose {
		c.auth.demandSASL(r)
		return
	}
	if c.readOnly && needsQuorum(r.Op) {
		c.out.reply(r.Xid, jute.NotReadOnly)
		return
	}
	if r.Op != jute.OpSASL && r.Op != jute.OpAuth {
		c.revocation.sentRequest.Store(true)
	}
	switch r.Op {
	case jute.OpExists, jute.OpGetData, jute.OpGetChildren, jute.OpGetChildren2, jute.OpGetACL:
		if c.reader.throttle() {
			c.reader.read(r)
		}
	case jute.OpCreate, jute.OpCreate2, jute.OpDelete, jute.OpSetData, jute.OpSetACL,
		jute.OpContainer, jute.OpCreateTTL, jute.OpDropUnowned, jute.OpRaiseCounter:
		c.writer.write(r)
	case jute.OpMulti:
		multi{c, r}.write()
	case jute.OpMultiRead:
		multi{c, r}.read()
	case jute.OpDescendants:
		if c.reader.throttle() {
			c.reader.countDescendants(r)
		}
	case jute.OpEphemerals:
		c.reader.listEphemerals(r)
	case jute.OpWhoAmI:
		c.whoAmI(r)
	case jute.OpCheckWatches, jute.OpDropWatches:
		watchRequest{c, r}.checkOrRemove()
	case jute.OpAddWatch:
		watchRequest{c, r}.add()
	case jute.OpSync:
		c.sync(r)
	case jute.OpSetWatches, jute.OpSetWatches2:
		watchRequest{c, r}.restore()
	case jute.OpReconfig: // as in ZooKeeper with reconfigEnabled=false
		if err := new(jute.Reconfig).Decode(r.body); err != nil {
			c.malformed(r, err)
			return
		}
		c.out.reply(r.Xid, jute.ReconfigDisabled)
	case jute.OpAuth:
		c.auth.authenticate(r)
	case jute.OpSASL:
		c.auth.saslStep(r)
	case jute.OpClose:
		c.closeSession(r)
	default:
		c.unimplemented(r)
	}
}

func (c *conn) unimplemented(r request) {
	c.warn("unsupported operation", "op", r.Op)
	c.out.reply(r.Xid, jute.Unimplemented)
}

// warn logs a rate-limited warning with the client's address and session.
func (c *conn) warn(what string, args ...any) {
	c.s.logLimited(slog.LevelWarn, logKey{host: hostOf(c.nc), why: what}, what,
		append(args, "remote", c.nc.RemoteAddr(), "session", c.sessionName())...)
}

// malformed answers a request whose body could not be read, as ZooKeeper does.
func (c *conn) malformed(r request, err error) {
	c.warn("malformed request", "op", r.Op, "bytes", len(r.body), "error", err)
	c.out.reply(r.Xid, jute.MarshallingError)
}

// awaitApplied waits until the published tree includes res, and reports whether to reply. If the
// outcome is unknown it closes the connection: the client then sees CONNECTIONLOSS, whereas an
// error reply would claim that the write failed.
func (c *conn) awaitApplied(r request, res Result, err error) bool {
	if err == nil {
		err = c.s.awaitIndex(c.ctx, res.Index)
	}
	switch {
	case c.ctx.Err() != nil:
		return false
	case err != nil:
		c.warn("request outcome unknown, closing the connection", "op", r.Op, "error", err)
		c.kill("request outcome unknown")
		return false
	case res.Code == jute.SessionMoved, res.Code == jute.SessionExpired:
		c.kill("session lost: " + res.Code.String())
		return false
	}
	return true
}

// sync replies once this node has applied every write that any node has acknowledged.
func (c *conn) sync(r request) {
	var req jute.Path
	if err := req.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	index, err := c.s.cfg.Backend.Sync(c.ctx)
	if !c.awaitApplied(r, Result{Index: index}, err) {
		return
	}
	c.out.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, req.Append)
}

// closeSession ends the session: its ephemerals are gone before the reply, then the connection is closed.
func (c *conn) closeSession(r request) {
	if !c.readOnly {
		res, err := c.s.cfg.Backend.CloseSession(c.ctx, c.caller)
		if errors.Is(err, ErrSessionGone) {
			err = nil // already closed
		}
		if !c.awaitApplied(r, res, err) {
			return
		}
	}
	c.out.reply(r.Xid, jute.OK)
	c.out.finish()
}
