package state

import "strings"

// importZnodes imports the persistent znodes of a recovery point.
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
	request := strings.HasPrefix(path, "/admin/delete_topics/") || path == "/admin/reassign_partitions" || path == "/admin/preferred_replica_election"
	return z.Stat.Session() == 0 && !request && ParsePath(path).Kind != PathController
}

// importZnode creates or replaces a znode. It keeps its Stat, apart from what counts children.
func (s *znodesOwner) importZnode(path string, z Znode) {
	parent, _ := SplitPath(path)
	if _, ok := s.znodes.get(znodeKey(parent)); !ok || s.read.isOffset(path) {
		return
	}
	key, zx := znodeKey(path), s.zxid()
	own, exists := s.znodes.get(key)
	if exists && own.Stat.Session() != 0 {
		s.removeNode(path, zx)
		exists = false
	}
	if exists {
		// Versions rise, so that conditional writes based on the replaced znode fail.
		next := *own
		next.Data, next.Null, next.ACL = z.Data, z.Null, z.ACL
		next.Stat.Version, next.Stat.Aversion = max(own.Stat.Version, z.Stat.Version-1), max(own.Stat.Aversion+1, z.Stat.Aversion)
		s.touch(&next, path, zx)
		return
	}
	s.addNode(path, new(z), zx, z.Stat.EphemeralOwner)
	z.Stat.Children, z.Stat.Creates = 0, 0
	s.noteWritten(&z)
	s.znodes.put(key, &z)
	if owner := z.Stat.EphemeralOwner; owner != 0 {
		s.ephemerals.put(ephemeralKey(owner, path), &marker{})
	}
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
	next.Data, next.Null, next.ACL, next.ChildDeletedMs = z.Data, z.Null, z.ACL, z.ChildDeletedMs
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
			stat.Children, stat.EphemeralOwner, stat.Creates = z.Stat.Children, z.Stat.EphemeralOwner, max(stat.Creates, z.Stat.Creates)
			z.Stat = stat
		}
	}
}
