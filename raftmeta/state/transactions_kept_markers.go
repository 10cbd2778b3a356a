package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A transaction does not wait for markers in a deleted topic, because its producer would stall for
// the whole delete delay. From KeptMarkersLevel its outcome is kept with the topic instead, so that an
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
func (s *transactionsOwner) keepMarker(t *Transaction, p TopicIDPartition) {
	d := s.read.deletedTopic(p.Topic[:])
	if d == nil || s.meta.Level < KeptMarkersLevel {
		return
	}
	epoch := d.partitions.rows[p.Partition].LeaderEpoch
	key := topicPartitionKey(p.Topic, p.Partition) + keyU32(uint32(epoch)) + keyU64(uint64(t.Marker.ID))
	s.keptMarkers.put(key, &KeptMarker{Producer: t.Marker, Commit: t.Phase == Committed, LeaderEpoch: epoch})
}

// dropKeptMarkers forgets the outcomes in a topic whose deletion is final.
func (s *transactionsOwner) dropKeptMarkers(topic id.TopicID) {
	delPrefix(&s.keptMarkers, string(topic[:]))
}
