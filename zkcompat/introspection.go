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
func (rd *znodeReader) countDescendants(r request) {
	c := rd.c
	var req jute.Path
	if err := req.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	_, path := c.s.cutChroot(req.Path)
	if !rd.awaitReceived(r, func(t ztree.Tree, cmd *statepb.Command) bool { return t.MayChangeSubtree(cmd, path) }) {
		return
	}
	t := c.s.published()
	count, code := int32(0), jute.OK
	if !c.perms.may(t, accesses[r.Op], path) {
		code = jute.NoAuth
	} else if _, ok := t.Node(path, c.observer()); !ok {
		code = jute.NoNode
	} else { // counting a large tree is slow, so it runs without Server.treeMu
		rd.awaitLarge()
		count = rd.descendants(t, path)
	}
	c.out.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, code }, func(b []byte) []byte { return jute.AppendInt(b, count) })
	if code == jute.NoAuth {
		c.perms.logDenied(r.Op, path)
	}
}

// descendants counts the znodes below path that are visible to the client.
func (rd *znodeReader) descendants(t ztree.Tree, path string) (n int32) {
	names, _, _ := t.Children(path, rd.c.observer(), nil)
	for _, name := range rd.c.perms.visible(t, path, names) {
		n += 1 + rd.descendants(t, strings.TrimSuffix(path, "/")+"/"+name)
	}
	return n
}

// listEphemerals handles getEphemerals: it lists the session's ephemeral znodes by path prefix.
func (rd *znodeReader) listEphemerals(r request) {
	c := rd.c
	var req jute.Path
	if err := req.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	chroot, prefix := c.s.cutChroot(req.Path)
	prefix = strings.TrimSpace(prefix)
	if prefix == "/" {
		prefix = ""
	}
	c.out.replyUnlocked(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, func(t ztree.Tree, b []byte) []byte {
		mine := []string{}
		for _, p := range t.Ephemerals(c.caller.Session) {
			if strings.HasPrefix(p, prefix) {
				mine = append(mine, underChroot(chroot, p))
			}
		}
		slices.Sort(mine)
		return jute.AppendStrings(b, mine)
	})
}

// whoAmI responds with the client's IP address and its authenticated identities.
func (c *conn) whoAmI(r request) {
	who := c.perms.who.Load()
	c.out.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, func(b []byte) []byte {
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
