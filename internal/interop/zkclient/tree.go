// Package zkclient is a pipelined ZooKeeper client (Conn, Ensemble) and a reader of ZooKeeper's
// data files (Files), for tools that copy a whole Tree. Conn and Ensemble are safe for concurrent
// use.
//
// Other commands use go-zookeeper, an independent client that manages sessions and watches. It
// cannot copy a tree: it lacks persistent recursive watches and barnabas's import extension.
package zkclient

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// Node is one znode.
type Node struct {
	Data      []byte     // nil is null, which is not empty
	ACL       []jute.ACL `json:",omitempty"` // empty: open
	Creates   int32      `json:",omitempty"` // the number of the next sequential child
	Children  int32      `json:",omitempty"`
	Ephemeral bool       `json:",omitempty"`
	Session   int64      `json:",omitempty"` // the owner of an ephemeral znode
	// These two are read only from ZooKeeper's files.
	Container bool  `json:",omitempty"`
	TTL       int64 `json:",omitempty"` // milliseconds
	Stat
}

// Stat holds a znode's zxids, times and versions.
type Stat struct {
	Czxid, Mzxid, Pzxid int64
	Ctime, Mtime        int64
	Version, Aversion   int32
}

// Tree is a copy of all znodes of an ensemble.
type Tree struct {
	Zxid       int64           // every change up to this one is included
	Live       bool            // read from a running server, so its ephemeral znodes are current
	Nodes      map[string]Node // by path
	Unreadable []string        // roots of the subtrees that are missing for lack of permission
	Omitted    []string        `json:",omitempty"` // roots of the subtrees that exist, but that Omit has removed
	// Sessions has the timeout of each open session, in milliseconds. It is nil if the tree is Live.
	Sessions map[int64]int32 `json:",omitempty"`
}

func (t *Tree) add(path string, n Node) {
	if slices.Equal(n.ACL, jute.OpenACL) {
		n.ACL = nil
	}
	t.Nodes[path] = n
}

// Omit removes the subtrees with these roots.
func (t *Tree) Omit(roots []string) {
	for _, root := range roots {
		if _, exists := t.Nodes[root]; exists || slices.Contains(t.Unreadable, root) {
			t.Omitted = append(t.Omitted, root)
		}
	}
	maps.DeleteFunc(t.Nodes, func(path string, _ Node) bool { return isWithinAny(path, roots) })
	t.Unreadable = slices.DeleteFunc(t.Unreadable, func(path string) bool { return isWithinAny(path, roots) })
}

func isWithinAny(path string, roots []string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return path == root || strings.HasPrefix(path, root+"/") })
}

// Tree returns all znodes.
func (f *Files) Tree() *Tree {
	t := &Tree{Zxid: f.Zxid, Sessions: f.sessions, Nodes: make(map[string]Node, len(f.nodes))}
	for path := range f.nodes {
		n, _ := f.Node(path)
		t.add(path, n)
		t.Zxid = max(t.Zxid, n.Mzxid, n.Pzxid)
	}
	return t
}

// ReadLive copies the tree of a running ensemble, regardless of s.Chroot. Writes made meanwhile may
// be missing.
func ReadLive(ctx context.Context, s Servers) (*Tree, error) {
	s.Chroot = ""
	e := NewEnsemble(s, 0, nil)
	defer e.Close()
	return e.Tree(ctx)
}

// Tree copies all znodes, level by level. Of an omitted subtree it reads only the root, to learn whether it exists.
func (e *Ensemble) Tree(ctx context.Context) (*Tree, error) {
	t, err := e.PartialTree(ctx, func(at string) bool { return !e.Omits(path.Dir(at)) })
	if err != nil {
		return nil, err
	}
	t.Omit(e.Omitted)
	return t, nil
}

// PartialTree is Tree without the subtrees whose roots wants rejects.
func (e *Ensemble) PartialTree(ctx context.Context, wants func(path string) bool) (*Tree, error) {
	if err := e.Sync(ctx); err != nil {
		return nil, err
	}
	c, err := e.Conn(ctx)
	if err != nil {
		return nil, err
	}
	t := &Tree{Zxid: c.session.Zxid.Load(), Live: true, Nodes: map[string]Node{}}
	var mu sync.Mutex
	for level := []string{"/"}; len(level) > 0; {
		var next []string
		err := Each(ctx, level, func(ctx context.Context, p string) error {
			var names []string
			n, code, err := e.Node(ctx, p)
			if err == nil && code == jute.OK && n.Children > 0 {
				names, n.Creates, code, err = e.Children(ctx, p)
			}
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil || code == jute.NoNode:
				return err
			case code == jute.NoAuth || slices.ContainsFunc(n.ACL, masked):
				t.Unreadable = append(t.Unreadable, p)
			case code != jute.OK:
				return fmt.Errorf("cannot read the znode %s: %v", p, code)
			default:
				t.add(p, n)
				for _, name := range names {
					if child := path.Join(p, name); wants(child) {
						next = append(next, child)
					}
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		level = next
	}
	slices.Sort(t.Unreadable)
	return t, nil
}

// masked reports whether the server hid a digest from a client without ADMIN permission.
func masked(a jute.ACL) bool { return a.Scheme == "digest" && strings.HasSuffix(a.ID, ":x") }
