package zkcompat

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// An implied directory is /consumers/<group>/ids or owners of a group that commits to Kafka. It is absent, except
// that it can be listed (ztree/implied.go). A client that creates a directory only after a listing has failed is
// misled by that, so the server creates it for such a client.

// impliedDirs records how a connection's client has used implied directories. Only requestQueue.drain uses it.
type impliedDirs struct {
	listed  []string // those that the client has listed, the latest last
	refused []string // those of them in which it has got NONODE for a child with an ACL (storeImpliedDirs)
}

// maxListedDirs bounds the lists of impliedDirs, because a monitor lists the directories of every group.
const maxListedDirs = 64

// withDir adds a directory to one of those lists, and drops the oldest if it is full.
func withDir(dirs []string, path string) []string {
	if slices.Contains(dirs, path) {
		return dirs
	}
	return append(dirs[max(0, len(dirs)+1-maxListedDirs):], path)
}

// list returns the Stat of the implied directory at path, and records that the client has listed it.
func (d *impliedDirs) list(t ztree.Tree, path string) (stat ztree.Stat, implied bool) {
	stat, implied = t.ImpliedDir(path)
	if implied {
		d.listed = withDir(d.listed, path)
	}
	return stat, implied
}

// neededBy returns the implied directory that the client has listed, and that w needs.
func (d *impliedDirs) neededBy(t ztree.Tree, w *ztree.Write) (dir string, needed bool) {
	switch w.Op {
	case jute.OpCreate:
		dir = ztree.Parent(w.Path)
	case jute.OpSetData, jute.OpSetACL:
		dir = w.Path
	}
	if !slices.Contains(d.listed, dir) {
		return "", false
	}
	_, needed = t.ImpliedDir(dir)
	return dir, needed
}

// storeImpliedDirs creates the implied directories that the writes of a request need (impliedDirs.neededBy). It returns
// false if the connection closed.
//
// The directory is open, so that it locks nobody out. A child with another ACL first gets NONODE, upon which most
// libraries create the parent with the ACL of their choice. Only a client that tries again without it gets an open one.
//
// If a creation is refused, either another client was faster, or the request is about to fail by itself.
func (wr *znodeWriter) storeImpliedDirs(r request, ws ...ztree.Write) bool {
	c := wr.c
	created := map[string]bool{} // by the request itself, which must not find them stored
	refusedBefore := c.implied.refused
	for _, w := range ws {
		if w.Op == jute.OpCreate {
			created[w.Path] = true
		}
		path, needed := c.implied.neededBy(c.s.published(), &w)
		if !needed || created[path] {
			continue
		}
		isPrivateChild := w.Op == jute.OpCreate && !slices.Equal(w.ACL, jute.OpenACL)
		if isPrivateChild && !slices.Contains(refusedBefore, path) {
			c.implied.refused = withDir(c.implied.refused, path)
			continue
		}
		dir := ztree.Write{Op: jute.OpCreate, Path: path, ACL: jute.OpenACL}
		if wr.validate(&dir) != jute.OK {
			continue
		}
		res, err := wr.submit(&dir)
		if !c.awaitApplied(r, res, err) {
			return false
		}
	}
	return true
}

// endImpliedWatches fires the child watches on the directories that a deleted znode has implied. The caller
// holds Server.treeMu for writing.
func (s *Server) endImpliedWatches(deleted string) {
	for _, dir := range ztree.ImpliedPaths(deleted) {
		s.fireMissed(childTable, dir, nil)
	}
}
