package zkcompat

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// writeValidator authorizes writes and performs the checks that ZooKeeper makes before it looks up
// the znode (PrepRequestProcessor.pRequest2Txn). The state machine checks the rest. Each operation
// of a transaction is validated against the tree that the preceding ones produce.
type writeValidator struct {
	c  *conn
	by ztree.Asker
}

// validator returns a writeValidator that uses the Kafka ACLs of t.
func (wr *znodeWriter) validator(t ztree.Tree) *writeValidator {
	return &writeValidator{wr.c, wr.c.perms.asker(t)}
}

func (val *writeValidator) validate(now ztree.Tree, w *ztree.Write) jute.Code {
	if code := val.check(now, w); code != jute.OK {
		return code
	}
	return val.authorize(now, w)
}

func (val *writeValidator) may(now ztree.Tree, want ztree.Access, path string) bool {
	return now.May(&val.by, want, path)
}

// check validates the path, TTL and ACL of w. It replaces w.ACL with its normalized form (see fixACL).
func (val *writeValidator) check(now ztree.Tree, w *ztree.Write) jute.Code {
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
		acl, ok := fixACL(w.ACL, val.c.perms.who.Load().authIDs)
		if !ok {
			return jute.InvalidACL
		}
		w.ACL = acl
	}
	if w.Op == jute.OpCreate {
		return val.checkNewPath(now, w)
	}
	return jute.OK
}

// checkNewPath rejects invalid paths in a create. As in ZooKeeper, a missing parent takes
// precedence over a bad name.
func (val *writeValidator) checkNewPath(now ztree.Tree, w *ztree.Write) jute.Code {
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
	if !val.may(now, ztree.See, parent) {
		return jute.NoAuth
	}
	if _, ok := now.Node(parent, val.c.observer()); !ok {
		return jute.NoNode
	}
	return jute.BadArguments
}

// authorize checks permission for w. On success it records the principal and the authorizing ACL in
// w.
func (val *writeValidator) authorize(now ztree.Tree, w *ztree.Write) jute.Code {
	path := w.ACLPath()
	if val.may(now, accessOf(w), path) {
		w.Principal = val.by.Principal
		if !val.by.Exempt {
			w.Judged = now.Judged(accessOf(w), path)
		}
		return jute.OK
	}
	// Old clients create all parent directories and expect NODEEXISTS.
	if w.Op == jute.OpCreate && ztree.Kafkas(path) && val.may(now, ztree.See, path) {
		if _, there := now.Node(path, val.c.observer()); there {
			return jute.NodeExists
		}
	}
	val.c.perms.logDeniedAccess(w.Op, accessOf(w), path)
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
