package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// A transaction does not wait for markers in a deleted topic, because its producer would stall for
// the whole delete delay. From Release04Level its outcome is kept with the topic instead, so that an
// undelete brings back all or nothing of it.

// KeptMarker is the marker of a transaction that a partition could not write, because its topic was
// deleted. It applies only to records up to LeaderEpoch, and an undelete begins a later epoch. It
// therefore never ends a later transaction, needs no confirmation, and lasts as long as the topic.
type KeptMarker struct {
	Producer    ProducerEpoch // as in Transaction.Marker
	Commit      bool
	LeaderEpoch id.LeaderEpoch // of the partition while it was deleted
}

// KeptMarkers returns a partition's kept markers in ascending order of LeaderEpoch.
func (v *View) KeptMarkers(p TopicIDPartition) []*KeptMarker {
	if v.keptMarkers.size() == 0 { // spares appends the key's allocation
		return nil
	}
	_, all := v.keptMarkers.collect(topicPartitionKey(p.Topic, p.Partition))
	return all
}

// keepMarker records the outcome of t for a partition, if its topic can be undeleted.
func (s *State) keepMarker(t *Transaction, p TopicIDPartition) {
	d := s.deletedTopic(p.Topic[:])
	if d == nil || s.meta.Level < Release04Level {
		return
	}
	epoch := d.partitions.rows[p.Partition].LeaderEpoch
	key := topicPartitionKey(p.Topic, p.Partition) + keyU32(uint32(epoch)) + keyU64(uint64(t.Marker.ID))
	s.keptMarkers.put(key, &KeptMarker{Producer: t.Marker, Commit: t.Phase == Committed, LeaderEpoch: epoch})
}

// commitToDeleted commits a staged offset whose topic can be undeleted. The group would otherwise
// process the transaction's input a second time. It reports whether the offset took effect.
func (s *State) commitToDeleted(group string, o stagedOffset, zx id.ZXID) bool {
	old := s.deletedTopic(o.topicID[:])
	if old == nil || s.meta.Level < Release04Level {
		return false
	}
	d := *old
	d.groups = slices.Clone(old.groups)
	g := slices.IndexFunc(d.groups, func(at deletedPositions) bool { return at.group == group })
	if g < 0 {
		g, d.groups = len(d.groups), append(d.groups, deletedPositions{group: group})
	}
	saved := &d.groups[g].offsets
	saved.rows = slices.Clone(saved.rows)
	switch i, had := saved.find(o.offset.Partition); {
	case !had:
		saved.rows = slices.Insert(saved.rows, i, &o.offset)
	case saved.rows[i].Mzxid > o.offset.Mzxid:
		return false // committed since
	default:
		saved.rows[i] = &o.offset
	}
	o.offset.Mzxid = zx
	s.restorable.put(d.key(), &d)
	if prepared, _ := s.preparation(&d); g < prepared.groups { // the undelete has already passed this group
		s.putOffset(group, d.Topic.Name, new(o.offset), zx)
	}
	return true
}

// keepStagedAhead ensures that the offsets which an undelete writes at zx do not supersede those
// that open transactions staged after them.
func (s *State) keepStagedAhead(topic id.TopicID, saved deletedPositions, zx id.ZXID) {
	if s.meta.Level < Release04Level {
		return
	}
	keys, all := s.staged.collect(keyName(saved.group))
	for i, pending := range all {
		rows := slices.Clone(pending.rows)
		for j, o := range rows {
			at, had := saved.offsets.find(o.offset.Partition)
			if stagedLater := o.topicID == topic && had && o.offset.Mzxid >= saved.offsets.rows[at].Mzxid; stagedLater {
				rows[j].offset.Mzxid = zx
			}
		}
		s.staged.put(keys[i], &staged{rows})
	}
}

func (m *KeptMarker) encode(e *enc) {
	e.sub(1, m.Producer.encode)
	e.flag(2, m.Commit)
	e.i64(3, int64(m.LeaderEpoch))
}

func (m *KeptMarker) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			d.sub(m.Producer.decode)
		case 2:
			m.Commit = d.flag()
		case 3:
			m.LeaderEpoch = id.LeaderEpoch(d.i32())
		default:
			d.unknown()
		}
	}
}
