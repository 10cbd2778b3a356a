package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Neither protocol has a request for an offset reset. A tool commits like a consumer that assigns its own
// partitions, so these rules guess. A wrong guess only adds or omits an entry of the history.

// LooksLikeReset reports whether a non-member's write moves an offset back, or is the first since the group's last
// member left.
func (v *View) LooksLikeReset(from statepb.OffsetOrigin, group, topic string, partition int32, to id.Offset) bool {
	old, exists := v.replacedBy(from, group, &statepb.OffsetItem{Topic: topic, Partition: partition}, v.meta)
	if !exists {
		return v.Deserted(from, group)
	}
	read := old // as the writer last read it
	if from == statepb.OffsetOrigin_ORIGIN_ZNODE {
		read = old.ForNonMembers()
	}
	return to < read.Offset || v.desertedSince(from, group, old)
}

// Deserted reports whether a group has had members, and has none now. If its sides are separate, only that of from counts.
func (v *View) Deserted(from statepb.OffsetOrigin, group string) bool {
	return v.desertedSince(from, group, &Offset{})
}

// desertedSince is Deserted, if the last member left after the offset was written.
func (v *View) desertedSince(from statepb.OffsetOrigin, group string, o *Offset) bool {
	shared, viaZnode := !v.SidesSeparate(group), from == statepb.OffsetOrigin_ORIGIN_ZNODE
	countsKafka, countsZooKeeper := shared || !viaZnode, shared || viaZnode
	left := false
	if g, ok := v.Group(group); ok && countsKafka {
		if len(g.Members) > 0 {
			return false
		}
		left = g.Generation > 0 && o.CommittedMs <= max(g.EmptySinceMs, 0) // the clock began at 0 with an import
	}
	if ids, ok := v.Znode(GroupDir(group) + "/ids"); ok && countsZooKeeper {
		if ids.Stat.Children > 0 {
			return false
		}
		left = left || ids.Stat.Pzxid > max(ids.Stat.Czxid, o.Mzxid)
	}
	return left
}
