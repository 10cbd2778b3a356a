package zkcompat

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// An implied directory is /consumers/<group>/ids or owners of a group that commits to Kafka. The tree shows it,
// because old monitors expect it, although it is not stored (ztree/implied.go). It must be stored before a client
// can write to it.

// storeImpliedDirs creates the implied directories that the writes of a request need (ztree.View.DirToStore).
// A client that has seen such a directory does not create it. It returns false if the connection closed.
//
// If a creation is refused, either another client was faster, or the request is about to fail by itself.
func (c *conn) storeImpliedDirs(r request, ws ...Write) bool {
	created := map[string]bool{} // by the request itself, which must not find them stored
	for _, w := range ws {
		if w.Op == jute.OpCreate {
			created[w.Path] = true
		}
		path, needed := ztree.New(c.s.published().State()).DirToStore(planned(w))
		if !needed || created[path] {
			continue
		}
		dir := Write{Op: jute.OpCreate, Path: path, ACL: directoryACL(w)}
		if c.validate(&dir) != jute.OK {
			continue
		}
		res, err := c.executeWrite(&dir)
		if !c.awaitApplied(r, res, err) {
			return false
		}
	}
	return true
}

// directoryACL returns the ACL for the implied directory that a write needs. Client libraries give the missing
// parents of a znode its own ACL, so a directory gets that of its first child, unless nobody could use it then.
func directoryACL(w Write) []jute.ACL {
	grantsAll := func(entry jute.ACL) bool { return entry.Perms == jute.PermAll }
	if w.Op == jute.OpCreate && slices.ContainsFunc(w.ACL, grantsAll) {
		return slices.Clone(w.ACL)
	}
	return jute.OpenACL
}
