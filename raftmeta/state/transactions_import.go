package state

import (
	"math"
	"slices"
)

// This file adapts transactions to a state that does not follow from the log: after metadata loss (resume.go),
// and in an import from Kafka. A decided transaction has MarkersMissing until each of its partitions has a
// marker with the producer in Marker. hadOwnEpoch means that its end bumped the epoch, so that its records,
// which carry Former, can be told from those of the producer's next transaction.

// abortOutdated turns into aborts the pending markers that could end a later transaction.
func (s *transactionsOwner) abortOutdated(before *View) {
	before.Transactions(func(old *Transaction) bool {
		if old.MarkersMissing() && !old.hadOwnEpoch() {
			t := *old
			t.Phase = Aborted
			s.putTransaction(&t)
		}
		return true
	})
}

// resumeTransactions fences every producer after metadata loss. Producer epochs are too small to
// jump, so producers get new IDs. Partition leaders end the old IDs' open transactions.
func (s *transactionsOwner) resumeTransactions(before *View) {
	before.Transactions(func(old *Transaction) bool {
		t := *old
		if t.Phase == Ongoing {
			s.finishTransaction(&t, Aborted, bumpEpoch)
		} else if t.MarkersMissing() && t.hadOwnEpoch() {
			t.Marker = t.Former // the next transaction may be open in the logs, with the next epoch
		}
		t.Producer, t.Former = ProducerEpoch{ID: s.newProducerID()}, ProducerEpoch{ID: -1}
		s.putTransaction(&t)
		return true
	})
}

// adoptTransaction implements Importer.AddTransaction.
func (s *transactionsOwner) adoptTransaction(t Transaction, pending []GroupOffset) {
	t.Former, t.Marker, t.Began = ProducerEpoch{ID: -1}, t.Producer, s.index
	if t.Producer.Epoch == math.MaxInt16 { // Kafka uses the last epoch only to fence a producer
		t.Producer = ProducerEpoch{ID: s.newProducerID()}
	}
	if t.MarkersMissing() {
		t.Partitions.Each(func(p TopicIDPartition, _ int32) { s.markers.put(markerKey(p, t.ID), &marker{}) })
	}
	byGroup := map[string][]stagedOffset{}
	for _, o := range pending {
		topic, ok := s.read.topics.get(o.Topic)
		if !ok {
			continue
		}
		if byGroup[o.Group] == nil {
			t.Groups = append(t.Groups, o.Group)
		}
		o.Offset.Mzxid, o.Offset.Since = s.meta.ZXID, uint64(s.index)
		byGroup[o.Group] = append(byGroup[o.Group], stagedOffset{o.Topic, topic.ID, o.Offset})
	}
	for _, g := range t.Groups {
		slices.SortFunc(byGroup[g], compareStaged)
		s.staged.put(keyName(g)+t.ID, &staged{byGroup[g]})
	}
	s.putTransaction(&t)
}
