package ztree

import "github.com/barnabas-mq/barnabas/raftmeta/state"

// oldLevelAdmits reports whether a client without credentials may still write in a group with shared sides. It is
// false from state.SecuredSidesLevel on. Below that, a secured cluster shares the sides of every group by default,
// so refusing all writes would stop the jobs that keep their progress in znodes, and admitting all would open the
// offsets of Kafka-protocol groups. An upgrade therefore changes nothing until the level is raised.
func (tr Tree) oldLevelAdmits(a *Asker, want Access, p state.Path) bool {
	if tr.s.Level() >= state.SecuredSidesLevel {
		return false
	}
	g, exists := tr.s.Group(p.Group)
	if !exists {
		return true
	}
	switch p.Kind {
	case state.PathMember, state.PathOwner:
		return want != Create || len(g.Members) == 0 || a.Policy != nil
	case state.PathOffset:
		var hasOffsets, usesZooKeeper, usesKafka bool
		tr.s.Offsets(p.Group, func(_ string, o *state.Offset) bool {
			inZooKeeper, inKafka := tr.s.OffsetStores(p.Group, o)
			hasOffsets, usesZooKeeper, usesKafka = true, usesZooKeeper || inZooKeeper, usesKafka || inKafka
			return !usesZooKeeper || !usesKafka
		})
		if g.ByKafka() {
			return hasOffsets && !usesKafka
		}
		return !hasOffsets || usesZooKeeper
	}
	return true
}
