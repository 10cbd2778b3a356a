package zkcompat

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// Each request is judged by ztree.View.May in the tree that it is answered from, and each event before it is sent.

// accesses is what each operation wants of the node that it names. An operation without a row is not served.
var accesses = map[jute.Op]ztree.Access{
	jute.OpCreate: ztree.Create, jute.OpDelete: ztree.Delete, jute.OpExists: ztree.See, jute.OpGetData: ztree.Read, jute.OpSetData: ztree.SetData,
	jute.OpGetACL: ztree.ReadACL, jute.OpSetACL: ztree.SetACL, jute.OpGetChildren: ztree.Read, jute.OpGetChildren2: ztree.Read,
	jute.OpCreate2: ztree.Create, jute.OpDescendants: ztree.Read, jute.OpCheck: ztree.Read,
	jute.OpContainer: ztree.Create, jute.OpCreateTTL: ztree.Create, jute.OpDropUnowned: ztree.Delete,
	jute.OpRaiseCounter: ztree.SetACL,                                 // it can use up all names
	jute.OpMulti:        noPermission, jute.OpMultiRead: noPermission, // each part is judged
	jute.OpEphemerals: noPermission, jute.OpWhoAmI: noPermission, jute.OpCheckWatches: noPermission, jute.OpDropWatches: noPermission, // of what is the client's own
	jute.OpAddWatch: noPermission, jute.OpSetWatches2: noPermission, // each event is judged
	jute.OpSync: noPermission, jute.OpAuth: noPermission, jute.OpSASL: noPermission, jute.OpClose: noPermission, jute.OpReconfig: noPermission,
	jute.OpSetWatches: noPermission, // each path is judged as it is armed
}

// free is for what tells and changes nothing.
const noPermission ztree.Access = 0

// may says whether the client may do something with a node of t.
func (c *conn) may(t Tree, want ztree.Access, path string) bool {
	by := c.asker(t)
	return want == noPermission || ztree.New(t.State()).May(&by, want, path)
}

// asker is the client to the lists of t.
func (c *conn) asker(t Tree) ztree.Asker {
	who := c.who.Load()
	by := ztree.Asker{Client: who.Client, Means: who.matches, Exempt: who.super || c.s.cfg.SkipACL, Restricted: c.s.restricts(who)}
	if a := c.s.cfg.Authorizer; a != nil {
		by.Policy, by.Rules = &a.Policy, a.Rules(t.State())
	}
	return by
}

// restricts reports whether zookeeper.set.acl keeps a client from the znodes that it protects.
func (s *Server) restricts(who *identity) bool {
	if !s.cfg.SetACL || who.super {
		return false
	}
	return who.Principal == authorizer.Anonymous || s.cfg.Admins != nil && !slices.Contains(s.cfg.Admins, who.Principal)
}

// visible leaves out the names below a path that the client may not know.
func (c *conn) visible(t Tree, path string, names []string) []string {
	if c.s.cfg.Authorizer == nil || !ztree.Kafkas(path) {
		return names
	}
	shown := names[:0]
	for _, name := range names {
		if c.may(t, ztree.List, strings.TrimSuffix(path, "/")+"/"+name) {
			shown = append(shown, name)
		}
	}
	return shown
}

// hears says whether the client may be told that something happened to a node, by its watch on that node or on the parent.
func (c *conn) mayNotify(t Tree, watched, changed string) bool {
	return c.may(t, ztree.Read, watched) && (watched == changed || c.may(t, ztree.List, changed))
}

// hearsAlways is hears for persistent watches, which may tell names. What came and went in one entry has no list in t: the nearest stored node above it decides too.
func (c *conn) mayNotifyPersistent(t Tree, watched, changed string) bool {
	nearest := watched
	for !c.s.cfg.SkipACL && nearest != "/" {
		if _, there := t.State().Znode(nearest); there {
			break
		}
		nearest = ztree.Parent(nearest)
	}
	return c.mayNotify(t, watched, changed) && (nearest == watched || c.may(t, ztree.Read, nearest))
}

// deny has the log say what the client wanted without the right to it.
func (c *conn) logDenied(op jute.Op, path string) { c.logDeniedAccess(op, accesses[op], path) }

func (c *conn) logDeniedAccess(op jute.Op, want ztree.Access, path string) {
	who := c.who.Load()
	needs := ztree.New(c.s.published().State()).Needs(want, path)
	if c.s.restricts(who) && ztree.Protected(want, path) {
		needs = "authentication as an administrator: see zookeeper.set.acl and zookeeper.sasl.jaas.config"
	}
	c.s.logLimited(slog.LevelWarn, logKey{host: who.Host, why: "denied " + who.Principal + op.String()}, "not authorized", "principal", who.Principal, "remote", c.nc.RemoteAddr(),
		"session", c.sessionName(), "op", op, "path", clip(path), "needs", clip(needs))
}

// shownACL has no digest of a password for those who may not change the list, as in ZooKeeper.
func (c *conn) redactACL(t Tree, list []ztree.ACL, path string) []ztree.ACL {
	if c.may(t, ztree.SetACL, path) {
		return list
	}
	list = slices.Clone(list)
	for i, e := range list {
		if user, _, ok := strings.Cut(e.ID, ":"); ok && e.Scheme == "digest" {
			list[i].ID = user + ":x"
		}
	}
	return list
}

// logChange writes down who changes the cluster itself: nobody else does.
func (c *conn) logChange(w *Write) {
	top, _, _ := strings.Cut(strings.TrimPrefix(w.Path, "/"), "/")
	tell := func(what string, more ...any) {
		c.s.cfg.Log.Info(what, append([]any{"principal", c.who.Load().Principal, "remote", c.nc.RemoteAddr(), "session", c.sessionName(), "op", w.Op, "path", w.Path}, more...)...)
	}
	switch top {
	case "kafka-acl", "kafka-acl-extended":
		tell("zookeeper: Kafka ACL changed", "to", string(w.Data))
	case "brokers", "config", "admin", "delegation_token":
		tell("zookeeper: cluster metadata changed by a client")
	default:
		if w.Op == jute.OpSetACL { // the list itself may have what proves a password
			tell("zookeeper: znode ACL changed")
		}
	}
}
