package zkcompat

import (
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/author"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// This file records which client has made a change. p.who is the identity of the client on connection p.c.

// Author implements author.Source, which puts the connection's changes of cluster metadata into their history.
func (p *permissions) Author() *statepb.Author {
	return author.New(author.ZooKeeper, p.who.Load().Principal, hostOf(p.c.nc), "")
}

// logZnodeACL logs the client that has set a znode's ACL, which the history omits. The ACL may contain password digests.
func (p *permissions) logZnodeACL(w *ztree.Write) {
	if w.Op == jute.OpSetACL {
		p.s.cfg.Log.Info("zookeeper: znode ACL changed",
			"principal", p.who.Load().Principal, "remote", p.c.nc.RemoteAddr(), "session", p.c.sessionName(), "op", w.Op, "path", w.Path)
	}
}
