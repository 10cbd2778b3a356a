package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

var zookeeperPage = page{"GET /zookeeper", "zookeeper", limitConcurrency(showZooKeeper)}

type zookeeperBody struct {
	Path     string
	Steps    []step // from the root to the node
	Data     formattedBytes
	Hidden   bool // the visitor may not read it
	Facts    []fact
	Children *list[string]
	Watchers []watcher
	Sessions *list[sessionRow]
}

type step struct{ Name, Path string }

type fact struct{ Name, Value string }

// watcher is a session that waits for a change.
type watcher struct {
	Session string
	For     string
}

type sessionRow struct {
	*state.Session
	Watches int
	Holds   cell // ephemeral znodes; set only for visible rows
}

const (
	maxEphemerals  = 3  // listed per session
	maxBreadcrumbs = 20 // bounded because each link repeats the path before it
	maxWatchers    = 20 // listed per znode
)

func ephemeralsCell(paths []string) (c cell) {
	for _, path := range paths[:min(len(paths), maxEphemerals)] {
		c = append(c, piece{Text: path, Link: nodeAt(path), Class: "path"})
	}
	if more := len(paths) - maxEphemerals; more > 0 {
		return c.and("and " + display.Count(more, "more znode"))
	}
	if c == nil {
		return textOr("", "nothing")
	}
	return c
}

// nodeAt returns the URL of a znode's page.
func nodeAt(path string) string { return "?" + url.Values{"path": {path}}.Encode() }

// Watching describes the ZooKeeper watches on one broker.
type Watching struct {
	Data, Children []id.SessionID // sessions with a data or child watch on the znode
	Watches        map[id.SessionID]int
}

// ZnodeAccess describes the restrictions of a ZooKeeper port, which the znode page must not bypass.
type ZnodeAccess struct {
	SkipACL bool // znode ACLs are not enforced
	SetACL  bool // zookeeper.set.acl
	Private bool // anonymous clients on other hosts get no session
}

// showZooKeeper shows a znode, as `barnabas zk` does, and the sessions.
func showZooKeeper(v *visit) (string, any, error) {
	if self, ok := v.view.Broker(v.node.Self()); !ok || self.ZooKeeper.Port == 0 {
		return "", nil, &pageError{http.StatusNotFound, "The ZooKeeper port is disabled", "This broker has zookeeper.port=-1."}
	}
	if v.IsAnonymous() && !v.OnHost && v.node.ZnodeAccess().Private {
		const why = "The ZooKeeper port serves no anonymous clients on other hosts"
		v.Refused(why)
		return "", nil, &pageError{http.StatusForbidden, "Access denied",
			why + ". Authenticate, open the console on the node's host, or use barnabas zk."}
	}
	tree := ztree.New(v.view)
	b := &zookeeperBody{Path: cmp.Or(v.URL.Query().Get("path"), "/")}
	if b.Path != "/" {
		b.Path = strings.TrimSuffix(b.Path, "/")
	}
	n, ok := tree.Node(b.Path, ztree.Observer{})
	// A hidden znode gets the same response as a missing one, which does not reveal that it exists.
	if !v.mayZnode(tree, ztree.See, b.Path) {
		v.Refused("the znode " + b.Path + " needs " + cmp.Or(tree.Needs(ztree.See, b.Path), "another path"))
		ok = false
	}
	if !ok {
		return "", nil, &pageError{
			http.StatusNotFound,
			"Unknown znode " + b.Path,
			"It may have been deleted, or you may lack permission to see it.",
		}
	}
	b.buildBreadcrumbs()
	b.describeZnode(v, tree, &n)
	watching := v.node.Watching(v.Context(), b.Path)
	for _, w := range watching {
		for _, s := range w.Data {
			b.Watchers = append(b.Watchers, watcher{sessionName(s), "data watch"})
		}
		for _, s := range w.Children {
			b.Watchers = append(b.Watchers, watcher{sessionName(s), "child watch"})
		}
	}
	slices.SortFunc(b.Watchers, func(x, y watcher) int { return cmp.Or(cmp.Compare(x.Session, y.Session), cmp.Compare(x.For, y.For)) })
	if more := len(b.Watchers) - maxWatchers; more > 0 {
		b.Watchers = append(b.Watchers[:maxWatchers:maxWatchers], watcher{For: "and " + number(more) + " more"})
	}
	if v.mayDescribeCluster() {
		b.Sessions = newList(v, "session-", "Sessions", sessions(v, watching), func(s *sessionRow) string {
			return fmt.Sprint(sessionName(s.ID), " ", s.Host, " ", v.view.Ephemerals(s.ID))
		}, []column[sessionRow]{
			{name: "Session", render: func(s *sessionRow) cell { return text(sessionName(s.ID)) }},
			{name: "Client", render: func(s *sessionRow) cell { return text(s.Host) }},
			{name: "Broker", class: "wide", render: func(s *sessionRow) cell { return text(number(s.Broker)) }},
			{
				name:  "Timeout",
				help:  "The session expires after this long without a heartbeat",
				class: "n wide",
				render: func(s *sessionRow) cell {
					return text(formatDuration(time.Duration(s.TimeoutMs) * time.Millisecond))
				},
			},
			{
				name:   "Watches",
				class:  "n",
				render: func(s *sessionRow) cell { return text(number(s.Watches)) },
				sort:   "watches",
				by:     func(s *sessionRow) int64 { return int64(s.Watches) },
			},
			{name: "Ephemeral znodes", class: "wide", render: func(s *sessionRow) cell { return s.Holds }},
		})
		for i := range b.Sessions.Rows {
			b.Sessions.Rows[i].Holds = ephemeralsCell(v.view.Ephemerals(b.Sessions.Rows[i].ID))
		}
	}
	return "ZooKeeper " + b.Path, b, nil
}

// mayZnode authorizes as the ZooKeeper port does. A browser has no ZooKeeper identity, so among
// znode ACL entries only the world scheme matches.
func (v *visit) mayZnode(tree ztree.Tree, want ztree.Access, path string) bool {
	port := v.node.ZnodeAccess()
	by := ztree.Asker{
		Client:     v.Client,
		Means:      func(e jute.ACL) bool { return e.Scheme == "world" },
		Exempt:     port.SkipACL,
		Restricted: port.SetACL && v.IsAnonymous(),
	}
	if a := v.Authorizer; a != nil {
		by.Policy, by.Rules = &a.Policy, a.Rules(v.view)
	} else if strings.HasPrefix(path, "/config/users/") || strings.HasPrefix(path, "/delegation_token/") { // these hold credentials
		return false
	}
	return tree.May(&by, want, path)
}

func (b *zookeeperBody) buildBreadcrumbs() {
	b.Steps = []step{{"/", "/"}}
	for i := 1; i < len(b.Path); {
		end := len(b.Path)
		if n := strings.IndexByte(b.Path[i:], '/'); n >= 0 {
			end = i + n
		}
		b.Steps = append(b.Steps, step{b.Path[i:end], b.Path[:end]})
		i = end + 1
	}
	if above := len(b.Steps) - maxBreadcrumbs; above > 1 {
		b.Steps = slices.Replace(b.Steps, 1, above+1, step{"…", b.Steps[above].Path})
	}
}

func (b *zookeeperBody) describeZnode(v *visit, tree ztree.Tree, n *ztree.Node) {
	b.Hidden = !v.mayZnode(tree, ztree.Read, b.Path)
	var names []string
	path := func(name string) string { return strings.TrimSuffix(b.Path, "/") + "/" + name }
	if !b.Hidden {
		b.Data = readable(beginning(n.Data), "auto")
		names, _, _ = tree.Children(b.Path, ztree.Observer{}, nil)
		names = slices.DeleteFunc(names, func(name string) bool { return !v.mayZnode(tree, ztree.List, path(name)) })
		slices.Sort(names)
	}
	b.Children = newList(v, "", "Children", names, func(name *string) string { return *name }, []column[string]{
		{name: "Znode", render: func(name *string) cell { return linked(*name, nodeAt(path(*name))) }},
		{name: "Children", class: "n", render: func(name *string) cell {
			below, ok := tree.Node(path(*name), ztree.Observer{})
			if !ok || below.Stat.NumChildren == 0 {
				return nil
			}
			return text(number(below.Stat.NumChildren))
		}},
	})
	say := func(name, format string, args ...any) {
		b.Facts = append(b.Facts, fact{name, fmt.Sprintf(format, args...)})
	}
	if n.Stat.Ctime > 0 {
		say("Created", "%s ago", v.since(n.Stat.Ctime))
		say("Modified", "%s ago", v.since(n.Stat.Mtime))
	}
	say("Version", "%d", n.Stat.Version)
	if owner := id.SessionID(n.Stat.EphemeralOwner); owner != 0 {
		if _, lives := v.view.Session(owner); lives {
			say("Ephemeral owner", "session %s", sessionName(owner))
		} else {
			say("Ephemeral owner", "the broker")
		}
	}
}

func sessionName(s id.SessionID) string { return fmt.Sprintf("0x%x", uint64(s)) }

// sessions lists all sessions in the cluster with their watch counts.
func sessions(v *visit, watching []Watching) (out []sessionRow) {
	v.view.Sessions(func(s *state.Session) bool {
		r := sessionRow{Session: s}
		for _, w := range watching {
			r.Watches += w.Watches[s.ID]
		}
		out = append(out, r)
		return true
	})
	return out
}
