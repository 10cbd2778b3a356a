package zkcompat

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// This file stores the watches and fires them. Server.apply calls fire for each event of a log entry, or
// fireAfterSnapshot after a snapshot, with Server.treeMu locked for writing.
//
// A consumer may see a path through its group's generation, a frozen copy of the members and topics that the coordinator
// publishes (Tree.GenerationZxid). Changes to the live znode then leave its one-time watches armed. They fire when a
// new generation changes the path (the event ztree.Shown), or when the session leaves its group (ztree.Left). Those
// events, like a snapshot, do not say what a client has missed, so fireMissed derives it from the zxid at which each
// watch was set.
//
// A client gets an event only if it may read the watched znode (permissions.may). The event of a single change also
// requires that it may list the child that changed (permissions.mayNotify).

// table is a kind of watch. exists and getData share one (ZooKeeper's dataWatches).
type table uint8

const (
	dataTable table = iota
	childTable
	persistentTable // data and child events; not removed on firing
	recursiveTable  // data events of a whole subtree; not removed on firing
	tables          // the number of kinds
)

// watch is one armed watch of one connection.
type watch struct {
	c      *conn
	chroot string // chroot under which the client sees the path, or ""
	zxid   int64  // of the tree or generation that the client saw when it set the watch
	absent bool   // the node was missing then

	// Guarded by watches.mu.
	slot           int    // its index among the watches of its path
	inGenerationAt uint64 // the latest of Server.updates in which its path was found in a generation
}

// size estimates a watch's memory in bytes, including the client-controlled path.
func (w *watch) size(path string) int { return len(w.chroot) + len(path) + 200 }

// watches has every armed watch of a server: those that are set and have not fired. Each member of a large
// group may watch hundreds of topics, so work for one connection must not visit the other watchers of a path.
//
// Each watch is indexed twice, under mu: in paths by its real path, and in conn.armed by the path that
// the client used, which includes any chroot. count, bytes and holders are sums over the same watches.
type watches struct {
	mu      sync.Mutex
	paths   [tables]map[string][]*watch
	count   int
	bytes   int // estimated memory, at most limit
	limit   int
	holders map[*conn]int // bytes per connection
}

func newWatches(most int) *watches {
	w := &watches{limit: most, holders: make(map[*conn]int)}
	for t := range w.paths {
		w.paths[t] = make(map[string][]*watch)
	}
	return w
}

// addBytes adjusts the watch memory attributed to c.
func (w *watches) addBytes(c *conn, bytes int) {
	w.bytes += bytes
	w.holders[c] += bytes
	if w.holders[c] == 0 {
		delete(w.holders, c)
	}
}

// arm adds a watch unless it exists, and returns the connection's watch count. Over the memory
// limit, it drops all watches of the largest user and returns that connection for the caller to
// close.
func (w *watches) arm(t table, path string, n *watch) (armed int, evicted *conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := n.c
	if c.watchesDropped {
		return 0, nil
	}
	clientPath := underChroot(n.chroot, path)
	if _, armed := c.armed[t][clientPath]; !armed {
		if c.armed[t] == nil {
			c.armed[t] = make(map[string]*watch)
		}
		n.slot = len(w.paths[t][path])
		c.armed[t][clientPath] = n
		w.paths[t][path] = append(w.paths[t][path], n)
		w.count++
		w.addBytes(c, n.size(path))
	}
	if w.bytes > w.limit {
		for c := range w.holders {
			if evicted == nil || w.holders[c] > w.holders[evicted] {
				evicted = c
			}
		}
		w.dropLocked(evicted)
	}
	for _, paths := range c.armed {
		armed += len(paths)
	}
	return armed, evicted
}

// take removes and returns the watches on a path for which keep is false. keep runs with mu held, and
// may modify the watch.
func (w *watches) take(t table, path string, keep func(*watch) bool) (taken []*watch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, n := range w.paths[t][path] {
		if !keep(n) {
			taken = append(taken, n)
		}
	}
	for _, n := range taken {
		w.removeLocked(t, path, n)
	}
	return taken
}

// takeOwn is take for all of a connection's watches in a table.
func (w *watches) takeOwn(t table, c *conn, keep func(path string, n *watch) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for clientPath, n := range c.armed[t] {
		if _, path := c.s.cutChroot(clientPath); !keep(path, n) {
			w.removeLocked(t, path, n)
		}
	}
}

// removeLocked removes an armed watch in constant time. The path's last watch takes its slot.
func (w *watches) removeLocked(t table, path string, n *watch) {
	all := w.paths[t][path]
	last := len(all) - 1
	all[last].slot = n.slot
	all[n.slot] = all[last]
	all[last] = nil
	if last == 0 {
		delete(w.paths[t], path)
	} else {
		w.paths[t][path] = all[:last]
	}
	delete(n.c.armed[t], underChroot(n.chroot, path))
	w.count--
	w.addBytes(n.c, -n.size(path))
}

// persistent returns the persistent and recursive watches that match an event of kind t on path and
// that match accepts.
func (w *watches) persistent(t table, path string, match func(w *watch, recursive bool) bool) (all []*watch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	add := func(t table, path string) {
		for _, n := range w.paths[t][path] {
			if match(n, t == recursiveTable) {
				all = append(all, n)
			}
		}
	}
	add(persistentTable, path)
	if t == dataTable && len(w.paths[recursiveTable]) > 0 {
		for ; path != ""; path = ztree.Parent(path) {
			add(recursiveTable, path)
		}
	}
	return all
}

// persisting returns the connections that have persistent watches.
func (w *watches) persisting() (all []*conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.holders {
		if len(c.armed[persistentTable])+len(c.armed[recursiveTable]) > 0 {
			all = append(all, c)
		}
	}
	return all
}

// findOrDrop reports whether c watches clientPath, a path including the chroot. It serves both checkWatches and
// removeWatches: with drop, it also removes the watch.
func (w *watches) findOrDrop(t table, c *conn, clientPath string, drop bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, armed := c.armed[t][clientPath]
	if armed && drop {
		_, path := c.s.cutChroot(clientPath)
		w.removeLocked(t, path, n)
	}
	return armed
}

// drop removes every watch of a connection and lets it arm no more.
func (w *watches) drop(c *conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropLocked(c)
}

func (w *watches) dropLocked(c *conn) {
	c.watchesDropped = true
	for t := range c.armed {
		for clientPath, n := range c.armed[t] {
			_, path := c.s.cutChroot(clientPath)
			w.removeLocked(table(t), path, n)
		}
		c.armed[t] = nil
	}
}

// armedPaths lists the paths that have watches in a table.
func (w *watches) armedPaths(t table) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.paths[t]))
}

// missed returns the event that a watch set at zxid has missed, or 0 if none. It follows
// ZooKeeper's DataTree.setWatches.
func missed(tr ztree.Tree, t table, path string, o ztree.Observer, zxid int64, absent bool) jute.EventType {
	last, ok := lastChange(tr, t, path, o)
	switch {
	case absent && ok:
		return jute.NodeCreated
	case absent:
		return 0
	case !ok:
		return jute.NodeDeleted
	case last > zxid:
		return changeEvents[t]
	}
	return 0
}

// lastChange returns the zxid of the last change that fires a data or child watch on path.
func lastChange(tr ztree.Tree, t table, path string, o ztree.Observer) (zxid int64, exists bool) {
	if t == childTable {
		return tr.Pzxid(path, o)
	}
	n, exists := tr.Node(path, o)
	return n.Stat.Mzxid, exists
}

// fire sends the events of one change, in ZooKeeper's order: the node's data watches, for a deletion its child watches
// (one event for a connection with both), then the parent's child watches. before is the tree that still had what
// was deleted. The caller holds Server.treeMu for writing.
func (s *Server) fire(e ztree.Event, before ztree.Tree) {
	node := notification{tree: s.tree, watched: e.Path, changed: e.Path}
	parent := notification{tree: s.tree, watched: ztree.Parent(e.Path), changed: e.Path}
	switch e.Type {
	case ztree.Created:
		s.send(dataTable, node, jute.NodeCreated, nil)
		s.send(childTable, parent, jute.NodeChildrenChanged, nil)
	case ztree.Deleted:
		s.endImpliedWatches(e.Path)
		node.tree = before
		notified := map[recipient]bool{}
		s.send(dataTable, node, jute.NodeDeleted, notified)
		s.send(childTable, node, jute.NodeDeleted, notified)
		s.send(childTable, parent, jute.NodeChildrenChanged, nil)
	case ztree.Changed:
		s.send(dataTable, node, jute.NodeDataChanged, nil)
	case ztree.Shown:
		s.generationPublished(e.Path)
	case ztree.Left:
		s.memberLeft(e.Session)
	}
}

// notification describes a change for the watchers of a znode or of its parent.
type notification struct {
	tree             ztree.Tree // used to authorize the watchers
	watched, changed string
}

// recipient is the key for deduplicating events: a connection and its chroot, if any.
type recipient struct {
	c      *conn
	chroot string
}

// watchBudget limits the time that one log entry spends on watches that stay armed. They are
// rechecked for every change in the entry, which blocks the node's state machine.
type watchBudget struct {
	checks int
	since  time.Duration // boot time of the first check
	over   bool

	generationLookups int // not limited, because there is at most one per watch; tests check that
}

const (
	maxWatchTime       = 250 * time.Millisecond
	checksPerClockRead = 64
)

// spend counts one watch check and reports whether time remains.
func (p *watchBudget) spend(c clock.Clock) bool {
	p.checks++
	if p.checks == 1 {
		p.since = c.Boot()
	} else if p.checks%checksPerClockRead == 0 {
		p.over = c.Boot()-p.since > maxWatchTime
	}
	return !p.over
}

// send fires the matching watches, once per recipient. If notified is not nil, it skips the recipients
// in it and adds the others. Clients whose watches exceed the watchBudget are disconnected.
func (s *Server) send(t table, n notification, typ jute.EventType, notified map[recipient]bool) {
	path := n.watched
	// inTime charges the budget for a watch that stays armed. Once that is spent, it adds the watch's
	// connection to late, to be closed below.
	var late []*conn
	inTime := func(w *watch) bool {
		ok := s.watchBudget.spend(s.cfg.Clock)
		if !ok {
			late = append(late, w.c)
		}
		return ok
	}
	taken := s.watches.take(t, path, func(w *watch) bool {
		if s.seesGeneration(path, w) {
			return true // it fires in generationPublished instead
		}
		if w.c.perms.mayNotify(n.tree, path, n.changed) {
			return false
		}
		// The client is not authorized for the event, so its watch stays armed while the budget lasts.
		return inTime(w)
	})
	persistent := s.watches.persistent(t, path, func(w *watch, recursive bool) bool {
		return inTime(w) && w.c.perms.mayNotifyPersistent(n.tree, path, n.changed, recursive)
	})
	for _, c := range late { // close first, so that they get no unauthorized event
		c.kill("a change triggered too many watches to process this client's in time")
		s.watches.drop(c)
	}
	if len(taken)+len(persistent) == 0 {
		return
	}
	if len(persistent) > 0 && notified == nil {
		notified = map[recipient]bool{}
	}
	frame := jute.Event{Type: typ, Path: path}.AppendFrame(nil)
	for _, w := range append(taken, persistent...) {
		if notified != nil {
			if notified[recipient{w.c, w.chroot}] {
				continue
			}
			notified[recipient{w.c, w.chroot}] = true
		}
		if w.chroot != "" {
			w.c.out.event(jute.Event{Type: typ, Path: underChroot(w.chroot, path)}.AppendFrame(nil))
			continue
		}
		w.c.out.event(frame)
	}
}

// seesGeneration reports whether a watch's client sees path through a generation. It asks the tree once per log entry,
// because one entry can change the member list for every member that watches it.
func (s *Server) seesGeneration(path string, w *watch) bool {
	if w.inGenerationAt == s.updates {
		return true
	}
	s.watchBudget.generationLookups++
	_, inGeneration := s.tree.GenerationZxid(path, w.c.observer())
	if inGeneration {
		w.inGenerationAt = s.updates
	}
	return inGeneration
}

// cutChroot splits a client's path into a configured chroot, or "", and the real path. A chroot is
// an alias of the root, which clients configured with host:port/chroot prepend to every path.
func (s *Server) cutChroot(clientPath string) (chroot, path string) {
	for _, root := range s.cfg.Chroots {
		rest, ok := strings.CutPrefix(clientPath, root)
		switch {
		case ok && rest == "":
			return root, "/"
		case ok && rest[0] == '/':
			return root, rest
		}
	}
	return "", clientPath
}

// underChroot is cutChroot's inverse.
func underChroot(chroot, path string) string {
	if chroot != "" && path == "/" {
		return chroot
	}
	return chroot + path
}

// generationPublished fires the watches on path of group members for whom the new generation
// changes the znode. Intermediate changes collapse into one event. Non-members already saw the live
// znode and get none.
func (s *Server) generationPublished(path string) {
	s.fireMissed(childTable, path, nil)
	s.fireMissed(dataTable, path, nil)
}

// memberLeft fires the watches that a session missed while it saw a generation instead of the live
// tree. A session that has ended needs no events.
func (s *Server) memberLeft(session id.SessionID) {
	c := s.bySession[session]
	if _, lives := s.tree.Session(session); c == nil || !lives {
		return
	}
	for _, t := range []table{childTable, dataTable} {
		var due []firing
		s.watches.takeOwn(t, c, func(path string, w *watch) bool {
			typ := s.missedEvent(t, path, w)
			if typ != 0 {
				due = append(due, firing{w, path, typ})
			}
			return typ == 0
		})
		sendAll(due)
	}
}

// fireAfterSnapshot rechecks all watches after a snapshot, which has no list of changes. Clients with
// persistent watches are disconnected, the only signal that makes them reread everything. So are
// clients that await a znode that may have been created and deleted meanwhile.
func (s *Server) fireAfterSnapshot(before ztree.Tree) {
	for _, c := range s.watches.persisting() {
		c.kill("this node installed a snapshot, so the client's persistent watches may have missed events")
	}
	for _, t := range []table{childTable, dataTable} {
		for _, p := range s.watches.armedPaths(t) {
			s.fireByComparison(t, p, before)
			s.fireMissed(t, p, nil)
		}
	}
}

// fireByComparison fires the events that can only be derived from the tree before a snapshot. The clients stayed
// connected, so they must see a deletion even if the znode was recreated. If neither tree has the znode, it
// may have existed in between, so it disconnects the clients that await its creation.
func (s *Server) fireByComparison(t table, path string, before ztree.Tree) {
	was, had := before.Node(path, ztree.Observer{})
	is, has := s.tree.Node(path, ztree.Observer{})
	switch {
	case !had && !has:
		for _, w := range s.watches.take(t, path, func(w *watch) bool { return !w.absent }) {
			w.c.kill("this node installed a snapshot, so the client's exists watches may have missed events")
		}
	case !had || !has: // created or deleted, which fireMissed detects
	case is.Stat.Czxid != was.Stat.Czxid:
		s.send(t, notification{before, path, path}, jute.NodeDeleted, nil)
	case t == childTable && is.Stat.NumChildren != was.Stat.NumChildren:
		// /config/users/<user>/clients records no pzxid for deletions.
		s.send(t, notification{s.tree, path, path}, jute.NodeChildrenChanged, nil)
	}
}

// fireMissed fires the watches on path that have missed a change, and leaves the others armed, as well as
// those for which skip is true. skip may be nil. The caller holds Server.treeMu for writing.
func (s *Server) fireMissed(t table, path string, skip func(*watch) bool) {
	var due []firing
	s.watches.take(t, path, func(w *watch) bool {
		if skip != nil && skip(w) {
			return true
		}
		typ := s.missedEvent(t, path, w)
		if typ != 0 {
			due = append(due, firing{w, path, typ})
		}
		return typ == 0
	})
	sendAll(due)
}

// missedEvent returns the event that an armed watch is due, or 0. The caller must send it.
func (s *Server) missedEvent(t table, path string, w *watch) jute.EventType {
	switch {
	case !w.c.perms.mayWatch(s.tree, path):
		return 0
	case w.absent && w.c.perms.hidesTopic(s.tree, path):
		return 0 // to this client the topic still does not exist
	}
	typ := missed(s.tree, t, path, w.c.observer(), w.zxid, w.absent)
	// For a consumer with a member view, the state of its rebalance decides whether this watch fires.
	if t == childTable && jvmconsumer.IsMemberList(path) {
		return w.memberListEvent(s.tree, path, typ)
	}
	return typ
}

// firing is the event of a watch that has been taken.
type firing struct {
	*watch
	path string
	typ  jute.EventType
}

func sendAll(due []firing) {
	for _, f := range due {
		f.c.out.event(jute.Event{Type: f.typ, Path: underChroot(f.chroot, f.path)}.AppendFrame(nil))
	}
}
