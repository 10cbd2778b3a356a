package state

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Znodes enter the tree without a client's command in two ways. A restore copies them from the metadata
// of a backup (importZnodes). An Importer copies them from ZooKeeper during a migration (adoptContent and
// adoptStats).

// importZnodes imports the persistent znodes of a backup's metadata.
func (s *znodesOwner) importZnodes(src *View) {
	src.znodes.rows.Scan(func(key string, z *Znode) bool { // parents sort before their children
		if path, _ := znodePath(key); restoresZnode(path, z) {
			s.importZnode(path, *z)
		}
		return true
	})
	s.continueSequences(src)
	s.recountQuotas()
}

// restoresZnode excludes ephemeral znodes, those that describe the cluster, and requests to its
// controller.
func restoresZnode(path string, z *Znode) bool {
	request := strings.HasPrefix(path, "/admin/delete_topics/") ||
		path == "/admin/reassign_partitions" ||
		path == "/admin/preferred_replica_election"
	return z.Stat.Session() == 0 && !request && ParsePath(path).Kind != PathController
}

// importZnode creates or replaces a znode. It skips one whose parent is not stored, or whose path shows a
// committed offset.
func (s *znodesOwner) importZnode(path string, saved Znode) {
	parent, _ := SplitPath(path)
	if _, ok := s.znodes.get(znodeKey(parent)); !ok || s.read.isOffset(path) {
		return
	}
	zx := s.zxid()
	current, exists := s.znodes.get(znodeKey(path))
	switch {
	case !exists:
		s.addImported(path, saved, zx)
	case current.Stat.Session() != 0: // an ephemeral znode would take the saved data with it
		s.removeNode(path, zx)
		s.addImported(path, saved, zx)
	default:
		s.overwriteWithImported(path, current, saved, zx)
	}
}

// addImported creates a znode that keeps its saved Stat, apart from what counts children.
func (s *znodesOwner) addImported(path string, saved Znode, zx id.ZXID) {
	// addNode updates the parent and the quota, and emits the event. It also assigns a new Stat, so it
	// gets a copy, which the saved row then replaces.
	s.addNode(path, new(saved), zx, saved.Stat.EphemeralOwner)
	saved.Stat.Children = 0 // each child counts itself when it is imported
	saved.Stat.Creates = 0  // see continueSequences
	s.noteWritten(&saved)
	s.znodes.put(znodeKey(path), &saved)
	if owner := saved.Stat.EphemeralOwner; owner != 0 { // a container or TTL znode
		s.ephemerals.put(ephemeralKey(owner, path), &marker{})
	}
}

// overwriteWithImported gives a persistent znode the saved data and ACL. The versions of both end above
// the current ones, so that conditional writes based on the replaced znode fail, and no lower than the
// saved ones.
func (s *znodesOwner) overwriteWithImported(path string, current *Znode, saved Znode, zx id.ZXID) {
	next := *current
	next.Data, next.Null = saved.Data, saved.Null
	next.ACL = saved.ACL
	next.Stat.Aversion = max(current.Stat.Aversion+1, saved.Stat.Aversion)
	next.Stat.Version = max(current.Stat.Version, saved.Stat.Version-1) // touch adds one
	s.touch(&next, path, zx)
}

// continueSequences restores the counters of sequential znodes, after all children are imported.
func (s *znodesOwner) continueSequences(src *View) {
	src.znodes.rows.Scan(func(key string, old *Znode) bool {
		if z, ok := s.znodes.get(key); ok && z.Stat.Creates < old.Stat.Creates {
			next := *z
			next.Stat.Creates = old.Stat.Creates
			s.znodes.put(key, &next)
		}
		return true
	})
}

// adoptContent gives a stored znode the data, ACL and age of z. It returns false if path is not stored.
func (s *znodesOwner) adoptContent(path string, z *Znode) bool {
	old, ok := s.znodes.get(znodeKey(path))
	if !ok {
		return false
	}
	next := *old
	next.Data, next.Null = z.Data, z.Null
	next.ACL = z.ACL
	next.ChildDeletedMs = z.ChildDeletedMs
	if next.Stat.timeToLive() > 0 {
		next.WrittenMs = s.clockAt(z.Stat.Mtime)
	}
	s.znodes.put(znodeKey(path), &next)
	return true
}

// adoptStats sets the Stats of znodes in place. Only an Importer may call it, because no View has its
// rows yet.
func (s *znodesOwner) adoptStats(stats map[string]Stat) {
	for path, stat := range stats {
		if z, ok := s.znodes.get(znodeKey(path)); ok {
			// These two must agree with the tables, which may lack some of the source's children and sessions.
			stat.Children = z.Stat.Children
			stat.EphemeralOwner = z.Stat.EphemeralOwner
			stat.Creates = max(stat.Creates, z.Stat.Creates) // sequential names must not repeat
			z.Stat = stat
		}
	}
}
