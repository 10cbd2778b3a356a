package kafkameta

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"path"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// This file turns a planned Rollback into the whole content of a stopped ensemble, which running clients can
// continue with. A client that reconnects presents the last zxid that it has seen, and gets an event for each
// watched znode with a later one. Znodes therefore keep barnabas's Stat unless they differ from what it showed.

// treeBuilder uses a writer's rules for the znodes that the plan does not cover.
type treeBuilder struct {
	*writer
	view  ztree.Tree
	tree  *zkclient.Tree
	nowMs int64
	// changed has the znodes whose child watches must fire.
	changed       map[string]bool
	hasContainers bool // the ensemble is known to support them
}

// Tree returns what Write would make of the adopted tree, with barnabas's Stats, sessions and ephemeral
// znodes. Its zxid is above all that clients have seen. It has no /controller, so Kafka starts as after any restart:
// brokers that wait for a controller deny that their topics exist, which clients take as final.
func (r *Rollback) Tree(view *state.View, in RollbackInput, adopted *zkclient.Tree) (*zkclient.Tree, error) {
	source, err := Parse(adopted, r.Chroot) // unlike in.Source, it has the excluded topics
	if err != nil {
		return nil, err
	}
	// This is the first zxid of an epoch well above barnabas's last.
	zxid := (int64(view.ZXID())>>32+zooKeeperEpochMargin)<<32 | 1
	b := &treeBuilder{
		writer: &writer{Rollback: r, source: source, found: adopted.Nodes}, view: ztree.New(view), nowMs: in.Now.UnixMilli(),
		tree: &zkclient.Tree{Zxid: zxid, Nodes: map[string]zkclient.Node{}, Sessions: map[int64]int32{}},
		// The brokers are about to register, and a consumer may still await its event for a new topic.
		changed: map[string]bool{r.Chroot + "/brokers/ids": true, r.Chroot + topicsPath: true},
	}
	_, b.hasContainers = adopted.Nodes[state.ServersPath] // both came with ZooKeeper 3.5
	b.addPersistent()
	view.Sessions(func(s *state.Session) bool {
		b.addSession(s)
		return true
	})
	all := map[string]bool{"/": true}
	for at := range b.tree.Nodes {
		addWithParents(all, at)
	}
	for at := range all {
		b.tree.Nodes[at] = b.complete(at)
	}
	return b.tree, nil
}

// addPersistent adds the adopted znodes (found) that stay even if the plan lacks them (survives), and then the
// planned ones, which take precedence.
func (b *treeBuilder) addPersistent() {
	for at, n := range b.found {
		if !n.Ephemeral && b.survives(at, n) {
			b.tree.Nodes[at] = n
		}
	}
	maps.Copy(b.tree.Nodes, b.Znodes)
	for at, data := range b.excludedChanges() {
		b.tree.Nodes[at] = zkclient.Node{Data: data}
	}
	root, _ := b.view.Node("/", ztree.Observer{})
	b.tree.Nodes["/"] = nodeOf(root)
}

// survivesRollback reports whether ZooKeeper will accept the password that the session's client has.
func survivesRollback(s *state.Session) bool {
	return string(s.Password) == jute.DerivedPasswordMarker || bytes.Equal(s.Password, jute.DerivedPassword(int64(s.ID)))
}

// addSession leaves out a session that cannot survive, so that its locks are free at once.
func (b *treeBuilder) addSession(s *state.Session) {
	survives := survivesRollback(s)
	if survives {
		b.tree.Sessions[int64(s.ID)] = s.TimeoutMs
	}
	for _, shown := range b.view.Ephemerals(s.ID) {
		at := b.prefixes[topLevel(shown)] + shown
		z, _ := b.view.Node(shown, ztree.Observer{})
		n := nodeOf(z)
		n.Ephemeral, n.Session = true, int64(s.ID)
		if survives {
			b.tree.Nodes[at] = n
		} else {
			b.changed[path.Dir(at)] = true
		}
	}
}

func nodeOf(z ztree.Node) zkclient.Node {
	n := zkclient.Node{Data: z.Data}
	for _, a := range z.ACL {
		n.ACL = append(n.ACL, jute.ACL(a))
	}
	return n
}

// shown returns the znode that barnabas's clients saw at an absolute path.
func (b *treeBuilder) shown(at string) (ztree.Node, bool) {
	inside := below(at, b.Chroot)
	switch {
	case at == b.Chroot:
		at = "/"
	case at == "/":
	case b.foreign(at), !inside && ztree.Kafkas(at):
		return ztree.Node{}, false
	case inside:
		at = strings.TrimPrefix(at, b.Chroot)
	}
	if isCoordination(at) {
		return ztree.Node{}, false
	}
	return b.view.Node(at, ztree.Observer{})
}

// complete returns a znode with its ACL, Stat and type. A parent that nothing has added is taken from barnabas,
// or else from the adopted tree.
func (b *treeBuilder) complete(at string) zkclient.Node {
	n, added := b.tree.Nodes[at]
	old, had := b.found[at]
	z, wasShown := b.shown(at)
	// own means that the znode is one of Kafka's, and inside is then its path within the chroot.
	inside, own := b.kafkaPath(at)
	if !added {
		n = old
		n.Ephemeral, n.Session = false, 0
	}
	keepsAdoptedACL := had && n.Aversion <= old.Aversion
	switch {
	case len(n.ACL) > 0 || !own:
	case keepsAdoptedACL: // barnabas has none for the znodes that it renders
		n.ACL = old.ACL
	case !had:
		n.ACL = b.kafkaACL(at)
	}

	// before is the znode as clients last saw it: in barnabas, or else in the adopted tree. A znode that
	// neither had is created now. Data that differs from before gets the new zxid, and so fires a watch.
	before := zkclient.Node{Data: n.Data, Czxid: b.tree.Zxid, Mzxid: b.tree.Zxid, Pzxid: b.tree.Zxid, Ctime: b.nowMs, Mtime: b.nowMs}
	switch s := z.Stat; {
	case wasShown:
		before.Stat = zkclient.Stat{Czxid: s.Czxid, Mzxid: s.Mzxid, Pzxid: s.Pzxid, Ctime: s.Ctime, Mtime: s.Mtime, Version: s.Version, Aversion: s.Aversion}
		before.Creates = int32(uint32(s.Cversion+s.NumChildren) >> 1) // see state.Stat.Cversion
		// A topic's znode differs only in form, and its event would make consumers rebalance without brokers.
		if own && path.Dir(inside) != topicsPath {
			before.Data = z.Data
		}
	case had && !old.Ephemeral:
		before = old
	}
	n.Stat = before.Stat
	n.Creates = max(n.Creates, before.Creates)
	if own { // Kafka's notifications are numbered
		n.Creates = max(n.Creates, old.Creates)
	}
	if !bytes.Equal(n.Data, before.Data) {
		n.Mzxid, n.Mtime = b.tree.Zxid, b.nowMs
		n.Version++
	}
	if b.changed[at] {
		n.Pzxid = b.tree.Zxid
	}
	// A server that lacks a type would take such a znode for an ephemeral one without a session, and delete it.
	n.Container = n.Container && b.hasContainers
	if !b.keepsTTLs {
		n.TTL = 0
	}
	return n
}

// warnOfExpiringSessions names the sessions that Tree leaves out.
func (p *planner) warnOfExpiringSessions() {
	p.view.Sessions(func(s *state.Session) bool {
		if survivesRollback(s) {
			return true
		}
		client := fmt.Sprintf("%#x at %s", uint64(s.ID), cmp.Or(s.Host, "an unknown address"))
		if owned := p.view.Ephemerals(s.ID); len(owned) > 0 {
			client += " (with " + owned[0] + ")"
		}
		p.Expiring = append(p.Expiring, client)
		return true
	})
	p.warn("ZooKeeper sessions with random passwords will expire", "their clients must open new sessions, as consumers and Curator do", p.Expiring...)
}
