package state

import (
	"math"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// One entry decides a transaction's outcome, its offsets and the producer's next epoch. Partition
// leaders write the markers afterwards. See docs/dev/design/transactions.md.
//
// The Phase of a transactional ID changes as follows:
//
//	From         Command                          To
//	(no row)     InitTransactionalId              NoTransaction
//	not Ongoing  AddToTransaction, StageOffsets   Ongoing
//	Ongoing      EndTransaction                   Committed or Aborted
//	Ongoing      InitTransactionalId              Aborted, then as in the next line
//	not Ongoing  InitTransactionalId              NoTransaction
//	not Ongoing  EndTransaction that fences       Aborted
//	not Ongoing  ForgetTransactionalIds           (no row)
//
// Committed and Aborted are left only after MarkersWritten has covered every partition. Otherwise a
// late marker could end the producer's next transaction.
//
// These fields tell current requests from retries and stale ones:
//   - Producer is the only producer ID and epoch that may write.
//   - Former is Producer before the last epoch bump. Its holder may have missed the response, so it
//     may repeat that request or initialize again. It is noProducer once that must not happen.
//   - Began is the Raft index that opened the transaction. Several transactions can share an epoch,
//     so timeouts and marker confirmations name theirs by Began.

// noProducer is a Former that matches no producer.
var noProducer = ProducerEpoch{ID: -1}

// epochPolicy says what happens to the producer's epoch when a transaction ends.
type epochPolicy bool

const (
	keepEpoch epochPolicy = false // clients before KIP-890 use one epoch for many transactions
	bumpEpoch epochPolicy = true  // fences the transaction's requests that are still in flight
)

// maxTransactionalID is the maximum length of a transactional ID in bytes.
const maxTransactionalID = math.MaxInt16

// initTransactionalID gives the caller a new epoch, after aborting any open transaction. A new
// producer instance sends producer ID -1. One that recovers from an error sends its own (KIP-360).
func (s *transactionsOwner) initTransactionalID(c *statepb.InitTransactionalId) *statepb.Result {
	if c.Id == "" || len(c.Id) > maxTransactionalID || c.TimeoutMs < 1 {
		return s.refuse(statepb.Code_INVALID, "a transactional id has 1 to %d bytes, and a timeout of 1 ms or more",
			maxTransactionalID)
	}
	old, known := s.transactions.get(c.Id)
	if !known {
		t := &Transaction{
			ID:        c.Id,
			Producer:  ProducerEpoch{ID: s.newProducerID()},
			Former:    noProducer,
			TimeoutMs: c.TimeoutMs,
		}
		return s.putProducer(t)
	}
	asker := ProducerEpoch{c.Producer, int16(c.Epoch)}
	if asker.ID >= 0 && asker != old.Producer && asker != old.Former {
		return s.refuse(statepb.Code_PRODUCER_FENCED, "transactional id %s has producer %d in epoch %d, not %d in epoch %d",
			c.Id, old.Producer.ID, old.Producer.Epoch, asker.ID, asker.Epoch)
	}
	t := *old
	if t.Phase == Ongoing {
		s.finishTransaction(&t, Aborted, bumpEpoch)
	}
	if t.MarkersMissing() {
		if old.Phase == Ongoing { // the abort takes effect although the caller has to retry
			s.putTransaction(&t)
		}
		return s.refuse(statepb.Code_MARKERS_MISSING, "the last transaction of %s is being ended", c.Id)
	}
	t.TimeoutMs = c.TimeoutMs
	switch asker {
	case t.Former: // already bumped by an earlier attempt, or when its transaction ended
	case t.Producer:
		s.nextEpoch(&t)
	default: // a new producer instance: the previous one must not resume
		s.nextEpoch(&t)
		t.Former = noProducer
	}
	t.Phase = NoTransaction
	return s.putProducer(&t)
}

// putProducer stores t and returns its producer ID and epoch.
func (s *transactionsOwner) putProducer(t *Transaction) *statepb.Result {
	s.putTransaction(t)
	return &statepb.Result{Value: t.Producer.ID, Epoch: uint64(t.Producer.Epoch)}
}

// putTransaction stores t and restarts the expiry of its ID.
func (s *transactionsOwner) putTransaction(t *Transaction) {
	t.UsedMs = s.meta.ClockMs
	s.transactions.put(t.ID, t)
	s.changed(Change{Kind: TransactionChanged, Name: t.ID})
}

// nextEpoch bumps the producer epoch, or allocates a new ID when epochs run out. The highest epoch
// is reserved for a fencing marker.
func (s *transactionsOwner) nextEpoch(t *Transaction) {
	t.Former = t.Producer
	t.Producer.Epoch++
	if t.Producer.Epoch == math.MaxInt16 {
		t.Producer = ProducerEpoch{ID: s.newProducerID()}
	}
}

// checkProducer looks up a transactional ID and verifies the producer's ID and epoch. For a fenced
// producer it returns both the row and the refusal.
func (s *transactionsOwner) checkProducer(id string, p ProducerEpoch) (*Transaction, *statepb.Result) {
	t, ok := s.transactions.get(id)
	switch {
	case !ok || t.Producer.ID != p.ID && t.Former != p:
		return nil, s.refuse(statepb.Code_UNKNOWN_PRODUCER, "transactional id %q does not belong to producer %d", id, p.ID)
	case t.Producer != p:
		return t, s.refuse(statepb.Code_PRODUCER_FENCED, "transactional id %s has epoch %d now, not %d",
			id, t.Producer.Epoch, p.Epoch)
	}
	return t, nil
}

// open returns a writable copy of the ongoing transaction, beginning one if needed.
func (s *transactionsOwner) open(id string, p ProducerEpoch) (*Transaction, *statepb.Result) {
	old, refused := s.checkProducer(id, p)
	if refused != nil {
		return nil, refused
	}
	//plant:late-marker skip
	if old.MarkersMissing() {
		return nil, s.refuse(statepb.Code_MARKERS_MISSING, "the last transaction of %s is being ended", id)
	}
	t := *old
	if t.Phase != Ongoing {
		t.Phase, t.Began = Ongoing, s.index
		t.BeganMs, t.BeganWall = s.meta.ClockMs, s.wallMs
		t.Partitions, t.Groups = nil, nil
	}
	return &t, nil
}

// addToTransaction registers partitions, all or none, before the producer writes to them.
func (s *transactionsOwner) addToTransaction(c *statepb.AddToTransaction) *statepb.Result {
	t, refused := s.open(c.Id, ProducerEpoch{c.Producer, int16(c.Epoch)})
	if refused != nil {
		return refused
	}
	var all PartitionSetBuilder
	t.Partitions.Each(func(p TopicIDPartition, _ int32) { all.Add(p.Topic, p.Partition) })
	for _, tp := range partsRow(c.Partitions) {
		row, ok := s.read.names.get(string(tp.TopicID[:]))
		if !ok || slices.ContainsFunc(tp.Partitions, func(n int32) bool { return n < 0 || n >= row.Partitions }) {
			return s.refuse(statepb.Code_UNKNOWN_TOPIC, "a partition for the transaction of %s does not exist", c.Id)
		}
		if row.Mirror != "" {
			return s.refuse(statepb.Code_TOPIC_MIRRORED, "%s", row.ReadOnlyReason())
		}
		all.Add(tp.TopicID, tp.Partitions...)
	}
	t.Partitions = all.Set()
	s.putTransaction(t)
	return &statepb.Result{}
}

// endTransaction commits or aborts, and returns the producer ID and epoch for the next transaction.
// NextEpoch is set by KIP-890 clients, and by timeouts and operators, which also set Began.
//
//	Sender    Phase                  NextEpoch  Result
//	Former    the requested outcome  yes        a retry: succeeds without a change
//	Producer  Ongoing                any        the transaction ends
//	Producer  markers missing        yes        MARKERS_MISSING, which is retriable
//	Producer  the requested outcome  no         a retry: succeeds without a change
//	Producer  any other, to abort    yes        only the epoch is bumped
//
// Everything else is refused, so a transaction's outcome never changes.
func (s *transactionsOwner) endTransaction(c *statepb.EndTransaction) *statepb.Result {
	p := ProducerEpoch{c.Producer, int16(c.Epoch)}
	outcome := Aborted
	if c.Commit {
		outcome = Committed
	}
	old, refused := s.checkProducer(c.Id, p)
	fenced := old != nil && refused != nil
	fencedByOwnRequest := fenced && c.NextEpoch && old.Former == p
	if fencedByOwnRequest && old.Phase == outcome {
		return &statepb.Result{Value: old.Producer.ID, Epoch: uint64(old.Producer.Epoch)} // a retry
	}
	//plant:fenced-end skip if old != nil
	if refused != nil {
		return refused
	}
	stillOpen := old.Phase == Ongoing && uint64(old.Began) == c.Began
	if c.Began != 0 && !stillOpen { // a late timeout must not abort the next transaction
		return s.refuse(statepb.Code_STALE, "the transaction of %s has ended", c.Id)
	}
	t := *old
	switch {
	case t.Phase == Ongoing:
		s.finishTransaction(&t, outcome, epochPolicy(c.NextEpoch))
		s.putTransaction(&t)
	case c.NextEpoch && t.MarkersMissing():
		return s.refuse(statepb.Code_MARKERS_MISSING, "the last transaction of %s is being ended", c.Id)
	case t.Phase == outcome && !c.NextEpoch: // a retry
		return &statepb.Result{Value: t.Producer.ID, Epoch: uint64(t.Producer.Epoch)}
	case c.NextEpoch && !c.Commit: // nothing was written, but fence requests in flight
		s.nextEpoch(&t)
		t.Phase = Aborted
		s.putTransaction(&t)
	default:
		return s.refuse(statepb.Code_TRANSACTION_STATE, "the transaction of %s is %s", c.Id, &t)
	}
	return &statepb.Result{Value: t.Producer.ID, Epoch: uint64(t.Producer.Epoch)}
}

// finishTransaction gives an ongoing transaction its outcome, Committed or Aborted. It settles the
// staged offsets and leaves in t.Partitions those that need a marker. t must be a private copy,
// which the caller stores.
func (s *transactionsOwner) finishTransaction(t *Transaction, outcome TransactionPhase, epoch epochPolicy) {
	t.Phase, t.Marker = outcome, t.Producer
	if s.meta.Level >= DecisionIndexLevel {
		t.Decided = s.index
	}
	if epoch == bumpEpoch {
		t.Marker.Epoch++ // the marker keeps the producer ID of the records, even if nextEpoch replaces it
		s.nextEpoch(t)
	} else if s.meta.Level >= FormerLevel {
		t.Former = noProducer // the producer has used its current epoch, so no retry can follow
	}
	for _, g := range t.Groups {
		s.settleStaged(g, t.ID, outcome == Committed)
	}
	t.Groups = nil
	var due PartitionSetBuilder
	t.Partitions.Each(func(p TopicIDPartition, _ int32) {
		topic, ok := s.read.names.get(string(p.Topic[:]))
		if !ok {
			s.keepMarker(t, p)
			return
		}
		//plant:marker-forgotten if p.Partition == 1 { return }
		due.Add(p.Topic, p.Partition)
		s.markers.put(markerKey(p, t.ID), &marker{})
		s.changed(Change{Kind: MarkerDue, Name: t.ID, Topic: topic.Name, TopicID: p.Topic, Partition: p.Partition})
	})
	t.Partitions = due.Set()
}

// markersWritten records partition leaders' confirmations, which may be repeated or late.
func (s *transactionsOwner) markersWritten(c *statepb.MarkersWritten) *statepb.Result {
	for _, w := range c.Transactions {
		t, ok := s.transactions.get(w.Id)
		if !ok || !t.MarkersMissing() {
			continue
		}
		sameEpoch := t.Marker == ProducerEpoch{w.Producer, int16(w.Epoch)}
		sameTransaction := w.Began == 0 || w.Began == uint64(t.Began) // 0: the sender did not name one
		if !sameEpoch || !sameTransaction {
			continue // it confirms an earlier transaction's marker
		}
		written := partsRow(w.Partitions) // not a valid set: a leader repeats topics, in any order
		s.clearMarkers(t, func(p TopicIDPartition) bool {
			return slices.ContainsFunc(written, func(one TopicPartitions) bool { return PartitionSet{one}.Has(p) })
		})
	}
	return &statepb.Result{}
}

// clearMarkers removes the partitions that match done from those awaiting the transaction's marker.
func (s *transactionsOwner) clearMarkers(old *Transaction, done func(TopicIDPartition) bool) {
	t := *old
	var left PartitionSetBuilder
	old.Partitions.Each(func(p TopicIDPartition, _ int32) {
		if done(p) {
			s.markers.del(markerKey(p, t.ID))
		} else {
			left.Add(p.Topic, p.Partition)
		}
	})
	t.Partitions = left.Set()
	s.putTransaction(&t)
}

// dropMarkers stops transactions from waiting for markers in a deleted topic; see KeptMarker.
func (s *transactionsOwner) dropMarkers(topic id.TopicID) {
	keys, _ := s.markers.collect(string(topic[:]))
	for _, k := range keys {
		if t, ok := s.transactions.get(k[len(topic)+4:]); ok {
			s.keepMarker(t, parseTopicPartitionKey(k))
			s.clearMarkers(t, func(p TopicIDPartition) bool { return p.Topic == topic })
		}
	}
}

// forgetTransactionalIDs deletes idle IDs. It skips one that was used after the proposer saw it, and
// one with an unfinished transaction, whose row is the only record of the markers to write.
func (s *transactionsOwner) forgetTransactionalIDs(c *statepb.ForgetTransactionalIds) *statepb.Result {
	for _, f := range c.Ids {
		t, ok := s.transactions.get(f.Id)
		if !ok || t.UsedMs != f.UsedMs || t.Unfinished() {
			continue
		}
		s.transactions.del(f.Id)
		s.changed(Change{Kind: TransactionChanged, Name: f.Id})
	}
	return &statepb.Result{}
}

// abortTransactionsOn aborts the local transactions that include a topic. They write no markers to
// it: the source's log decides.
func (s *transactionsOwner) abortTransactionsOn(topic id.TopicID) {
	for _, old := range s.read.unfinishedTransactions() {
		if old.Phase == Ongoing && slices.ContainsFunc(old.Partitions, func(p TopicPartitions) bool { return p.TopicID == topic }) {
			t := *old
			s.finishTransaction(&t, Aborted, bumpEpoch)
			s.putTransaction(&t)
		}
	}
	s.dropMarkers(topic)
}
