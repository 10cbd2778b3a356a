package state

import (
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// importCluster imports the metadata that belongs to no topic or group. The cluster keeps its own
// ID, nodes and sessions.
func (s *State) importCluster(src *View) {
	src.znodes.rows.Scan(func(key string, z *Znode) bool { // parents sort before their children
		if path, _ := znodePath(key); restoresZnode(path, z) {
			s.importZnode(path, *z)
		}
		return true
	})
	s.meta.MemberViews = src.meta.MemberViews
	s.continueSequences(src)
	s.recountQuotas()
	walk(src.configs.rows, "", func(c *Config) bool {
		if c.Type != "topics" && (c.Type != "brokers" || c.Name == AllBrokers) { // broker IDs now name other machines
			s.importConfig(c)
		}
		return true
	})
	s.writeConfig("brokers", AllBrokers, []*statepb.ConfigEntry{{Name: RetentionPaused, Value: "true"}}, false)
	// The logs have the markers of all decided transactions, and their leaders abort the others. A
	// new producer ID fences producers that outlived the source.
	src.Transactions(func(t *Transaction) bool {
		if _, exists := s.transactions.get(t.ID); !exists {
			s.initTransactionalID(&statepb.InitTransactionalId{Id: t.ID, TimeoutMs: t.TimeoutMs})
		}
		return true
	})
	for _, old := range src.Mirrors() {
		m := *old
		m.Version, m.Paused = uint64(s.index), !m.Finished // a drill must not contact the mirror's source
		s.mirrors.put(m.Name, &m)
		s.changed(Change{Kind: MirrorChanged, Name: m.Name})
	}
}

// importConfig keeps the values that are already set, such as the operator's password.
func (s *State) importConfig(c *Config) {
	own, ok := s.configs.get(keyNames(c.Type, c.Name))
	if !ok {
		own = &Config{}
	}
	s.writeConfig(c.Type, c.Name, configEntries(c, func(key string) bool {
		_, set := own.Get(key)
		return !set && key != VoterCount
	}), false)
}

// restoresZnode excludes ephemeral znodes, those that describe the cluster, and requests to its
// controller.
func restoresZnode(path string, z *Znode) bool {
	request := strings.HasPrefix(path, "/admin/delete_topics/") || path == "/admin/reassign_partitions" || path == "/admin/preferred_replica_election"
	return z.Stat.Session() == 0 && !request && ParsePath(path).Kind != PathController
}

// importZnode creates or replaces a znode. It keeps its Stat, apart from what counts children.
func (s *State) importZnode(path string, z Znode) {
	parent, _ := SplitPath(path)
	if _, ok := s.znodes.get(znodeKey(parent)); !ok || s.isOffset(path) {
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
func (s *State) continueSequences(src *View) {
	src.znodes.rows.Scan(func(key string, old *Znode) bool {
		if z, ok := s.znodes.get(key); ok && z.Stat.Creates < old.Stat.Creates {
			next := *z
			next.Stat.Creates = old.Stat.Creates
			s.znodes.put(key, &next)
		}
		return true
	})
}
