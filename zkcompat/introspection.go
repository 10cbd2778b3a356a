package zkcompat

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// This file handles the introspection requests of ZooKeeper 3.5 and later.

// countDescendants handles getAllChildrenNumber.
func (c *conn) countDescendants(r request) {
	var req jute.Path
	if err := req.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	_, path := c.s.cutChroot(req.Path)
	if !c.awaitReceived(r, func(v ztree.Tree, cmd *statepb.Command) bool { return v.MayChangeSubtree(cmd, path) }) {
		return
	}
	t := c.s.published()
	count, code := int32(0), jute.OK
	if !c.may(t, accesses[r.Op], path) {
		code = jute.NoAuth
	} else if _, ok := t.Node(path, c.observer()); !ok {
		code = jute.NoNode
	} else { // counting a large tree is slow, so it runs without Server.gate
		c.awaitLarge()
		count = c.descendants(t, path)
	}
	c.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, code }, func(b []byte) []byte { return jute.AppendInt(b, count) })
	if code == jute.NoAuth {
		c.logDenied(r.Op, path)
	}
}

// descendants counts the znodes below path that are visible to the client.
func (c *conn) descendants(t ztree.Tree, path string) (n int32) {
	names, _, _ := t.Children(path, c.observer(), nil)
	for _, name := range c.visible(t, path, names) {
		n += 1 + c.descendants(t, strings.TrimSuffix(path, "/")+"/"+name)
	}
	return n
}

// listEphemerals handles getEphemerals: it lists the session's ephemeral znodes by path prefix.
func (c *conn) listEphemerals(r request) {
	var req jute.Path
	if err := req.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	as, prefix := c.s.cutChroot(req.Path)
	prefix = strings.TrimSpace(prefix)
	if prefix == "/" {
		prefix = ""
	}
	c.answer(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, func(t ztree.Tree, b []byte) []byte {
		mine := []string{}
		for _, p := range t.Ephemerals(c.caller.Session) {
			if strings.HasPrefix(p, prefix) {
				mine = append(mine, underChroot(as, p))
			}
		}
		slices.Sort(mine)
		return jute.AppendStrings(b, mine)
	})
}

// whoAmI responds with the client's IP address and its authenticated identities.
func (c *conn) whoAmI(r request) {
	who := c.who.Load()
	c.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, func(b []byte) []byte {
		b = jute.AppendInt(b, int32(1+len(who.authIDs)))
		b = jute.AppendString(jute.AppendString(b, "ip"), who.Host)
		for _, p := range who.authIDs {
			user := p.ID
			if p.Scheme == "digest" {
				user, _, _ = strings.Cut(p.ID, ":")
			}
			b = jute.AppendString(jute.AppendString(b, p.Scheme), user)
		}
		return b
	})
}
