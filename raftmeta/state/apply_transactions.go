package state

import (
	"cmp"
	"math"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// One entry decides a transaction's outcome, its offsets and the producer's next epoch. Partition
// leaders write the markers afterwards. See docs/design/transactions.md.

// maxTransactionalID is the maximum length of a transactional ID in bytes.
const maxTransactionalID = math.MaxInt16

func (s *State) initTransactionalID(c *statepb.InitTransactionalId) *statepb.Result {
	if c.Id == "" || len(c.Id) > maxTransactionalID || c.TimeoutMs < 1 {
		return s.refuse(statepb.Code_INVALID, "a transactional id has 1 to %d bytes, and a timeout of 1 ms or more", maxTransactionalID)
	}
	old, known := s.transactions.get(c.Id)
	if !known {
		t := &Transaction{ID: c.Id, Producer: ProducerEpoch{ID: s.newProducerID()}, Former: ProducerEpoch{ID: -1}, TimeoutMs: c.TimeoutMs}
		return s.putProducer(t)
	}
	asker := ProducerEpoch{c.Producer, int16(c.Epoch)}
	if asker.ID >= 0 && asker != old.Producer && asker != old.Former {
		return s.refuse(statepb.Code_PRODUCER_FENCED, "transactional id %s has producer %d in epoch %d, not %d in epoch %d", c.Id, old.Producer.ID,
			old.Producer.Epoch, asker.ID, asker.Epoch)
	}
	t := *old
	if t.Phase == Ongoing {
		s.finishTransaction(&t, false, true)
	}
	if t.MarkersMissing() {
		if old.Phase == Ongoing {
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
		t.Former = ProducerEpoch{ID: -1}
	}
	t.Phase = NoTransaction
	return s.putProducer(&t)
}

// putProducer stores t and returns its producer ID and epoch.
func (s *State) putProducer(t *Transaction) *statepb.Result {
	s.putTransaction(t)
	return &statepb.Result{Value: t.Producer.ID, Epoch: uint64(t.Producer.Epoch)}
}

func (s *State) putTransaction(t *Transaction) {
	t.UsedMs = s.meta.ClockMs
	s.transactions.put(t.ID, t)
	s.changed(Change{Kind: TransactionChanged, Name: t.ID})
}

func (s *State) newProducerID() int64 {
	return s.allocateProducerIDs(&statepb.AllocateProducerIds{Count: 1}).Value
}

// nextEpoch bumps the producer epoch, or allocates a new ID when epochs run out. The highest epoch
// is reserved for a fencing marker.
func (s *State) nextEpoch(t *Transaction) {
	t.Former = t.Producer
	if t.Producer.Epoch++; t.Producer.Epoch == math.MaxInt16 {
		t.Producer = ProducerEpoch{ID: s.newProducerID()}
	}
}

// checkProducer looks up a transactional ID and verifies the producer's ID and epoch.
func (s *State) checkProducer(id string, p ProducerEpoch) (*Transaction, *statepb.Result) {
	t, ok := s.transactions.get(id)
	switch {
	case !ok || t.Producer.ID != p.ID && t.Former != p:
		return nil, s.refuse(statepb.Code_UNKNOWN_PRODUCER, "transactional id %q does not belong to producer %d", id, p.ID)
	case t.Producer != p:
		return t, s.refuse(statepb.Code_PRODUCER_FENCED, "transactional id %s has epoch %d now, not %d", id, t.Producer.Epoch, p.Epoch)
	}
	return t, nil
}

// open returns a writable copy of the ongoing transaction, beginning one if needed.
func (s *State) open(id string, p ProducerEpoch) (*Transaction, *statepb.Result) {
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
		t.Phase, t.Began, t.BeganMs, t.BeganWall, t.Partitions, t.Groups = Ongoing, s.index, s.meta.ClockMs, s.wallMs, nil, nil
	}
	return &t, nil
}

func (s *State) addToTransaction(c *statepb.AddToTransaction) *statepb.Result {
	t, refused := s.open(c.Id, ProducerEpoch{c.Producer, int16(c.Epoch)})
	if refused != nil {
		return refused
	}
	var all PartitionSetBuilder
	t.Partitions.Each(func(p TopicIDPartition, _ int32) { all.Add(p.Topic, p.Partition) })
	for _, tp := range partsRow(c.Partitions) {
		row, ok := s.names.get(string(tp.TopicID[:]))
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

// stageOffsets validates a transactional offset commit and keeps it pending until the outcome.
func (s *State) stageOffsets(c *statepb.StageOffsets) *statepb.Result {
	t, refused := s.open(c.Id, ProducerEpoch{c.Producer, int16(c.Epoch)})
	if refused != nil {
		return refused
	}
	if old, _ := s.transactions.get(c.Id); s.meta.Level >= StagedOrderLevel && c.MustBeOpen && old.Phase != Ongoing {
		return s.refuse(statepb.Code_TRANSACTION_STATE, "the transaction of %s is %s", c.Id, old)
	}
	o := c.Offsets
	res := s.validateCommit(o, true)
	if res.Code != statepb.Code_OK {
		return res
	}
	key := keyName(o.Group) + c.Id
	next := &staged{}
	if old, ok := s.staged.get(key); ok {
		next.rows = slices.Clone(old.rows)
	}
	for i, it := range o.Items {
		if res.Parts != nil && res.Parts[i].Code != statepb.Code_OK {
			continue
		}
		row := stagedOffset{topic: it.Topic, offset: s.offsetRow(o, it)}
		if t, ok := s.topics.get(it.Topic); ok {
			row.topicID = t.ID
		}
		row.offset.Mzxid = s.meta.ZXID // a later non-transactional commit wins
		at, had := slices.BinarySearchFunc(next.rows, row, compareStaged)
		if had {
			next.rows[at] = row
		} else {
			next.rows = slices.Insert(next.rows, at, row)
		}
	}
	if len(next.rows) > 0 {
		s.staged.put(key, next)
		if !slices.Contains(t.Groups, o.Group) {
			t.Groups = append(slices.Clone(t.Groups), o.Group)
		}
	}
	s.putTransaction(t)
	return res
}

func compareStaged(a, b stagedOffset) int {
	return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.offset.Partition, b.offset.Partition))
}

func (s *State) endTransaction(c *statepb.EndTransaction) *statepb.Result {
	p, outcome := ProducerEpoch{c.Producer, int16(c.Epoch)}, Aborted
	if c.Commit {
		outcome = Committed
	}
	old, refused := s.checkProducer(c.Id, p)
	if old != nil && refused != nil && c.NextEpoch && old.Former == p && old.Phase == outcome {
		return &statepb.Result{Value: old.Producer.ID, Epoch: uint64(old.Producer.Epoch)} // a retry
	}
	//plant:fenced-end skip if old != nil
	if refused != nil {
		return refused
	}
	if c.Began != 0 && (old.Phase != Ongoing || uint64(old.Began) != c.Began) {
		return s.refuse(statepb.Code_STALE, "the transaction of %s has ended", c.Id)
	}
	t := *old
	switch {
	case t.Phase == Ongoing:
		s.finishTransaction(&t, c.Commit, c.NextEpoch)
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

// finishTransaction commits or aborts an ongoing transaction. t must be a private copy, which the
// caller stores.
func (s *State) finishTransaction(t *Transaction, commit, nextEpoch bool) {
	t.Phase, t.Marker = Aborted, t.Producer
	if commit {
		t.Phase = Committed
	}
	if s.meta.Level >= Release03Level {
		t.Decided = s.index
	}
	if nextEpoch {
		t.Marker.Epoch++
		s.nextEpoch(t)
	} else if s.meta.Level >= FormerLevel {
		t.Former = ProducerEpoch{ID: -1} // the producer has used its current epoch, so no retry can follow
	}
	for _, g := range t.Groups {
		s.settleStaged(g, t.ID, commit)
	}
	t.Groups = nil
	var due PartitionSetBuilder
	t.Partitions.Each(func(p TopicIDPartition, _ int32) {
		topic, ok := s.names.get(string(p.Topic[:]))
		if !ok {
			return // deleted
		}
		//plant:marker-forgotten if p.Partition == 1 { return }
		due.Add(p.Topic, p.Partition)
		s.markers.put(markerKey(p, t.ID), &marker{})
		s.changed(Change{Kind: MarkerDue, Name: t.ID, Topic: topic.Name, TopicID: p.Topic, Partition: p.Partition})
	})
	t.Partitions = due.Set()
}

// settleStaged commits or discards a transaction's pending offsets for a group.
func (s *State) settleStaged(group, transactionalID string, commit bool) {
	key := keyName(group) + transactionalID
	row, ok := s.staged.get(key)
	if !ok {
		return
	}
	s.staged.del(key)
	for i := range row.rows {
		s.changed(Change{Kind: OffsetDecided, Group: group, Topic: row.rows[i].topic, Partition: row.rows[i].offset.Partition})
	}
	if !commit {
		return
	}
	zx := s.zxid()
	var committed []stagedOffset
	for i := range row.rows {
		o := row.rows[i]
		if t, ok := s.topics.get(o.topic); !ok || t.ID != o.topicID {
			continue // deleted
		}
		if now, ok := s.offset(group, o.topic, o.offset.Partition); ok && now.Mzxid > o.offset.Mzxid {
			continue // committed since
		}
		committed = append(committed, o)
		s.putOffset(group, o.topic, &o.offset, zx)
	}
	if s.meta.Level >= StagedOrderLevel {
		s.keepNewer(group, committed, zx)
	}
}

// keepNewer ensures that the offsets committed at zx do not supersede pending offsets that other
// transactions sent later.
func (s *State) keepNewer(group string, committed []stagedOffset, zx id.ZXID) {
	keys, all := s.staged.collect(keyName(group))
	for i, other := range all {
		var rows []stagedOffset
		for j, o := range other.rows {
			if at, same := slices.BinarySearchFunc(committed, o, compareStaged); same && o.offset.Since >= committed[at].offset.Since {
				if rows == nil {
					rows = slices.Clone(other.rows)
				}
				rows[j].offset.Mzxid = zx
			}
		}
		if rows != nil {
			s.staged.put(keys[i], &staged{rows})
		}
	}
}

// forgetStaged discards pending offsets, so that a later commit does not undo a deletion. Partition
// -1 matches all partitions, and an empty topic all topics.
func (s *State) forgetStaged(group, topic string, partition int32) {
	keys, all := s.staged.collect(keyName(group))
	for i, k := range keys {
		left := &staged{}
		for _, o := range all[i].rows {
			if topic != "" && o.topic != topic || partition >= 0 && o.offset.Partition != partition {
				left.rows = append(left.rows, o)
				continue
			}
			s.changed(Change{Kind: OffsetDecided, Group: group, Topic: o.topic, Partition: o.offset.Partition})
		}
		switch len(left.rows) {
		case len(all[i].rows):
		case 0:
			s.staged.del(k)
		default:
			s.staged.put(k, left)
		}
	}
}

func (s *State) markersWritten(c *statepb.MarkersWritten) *statepb.Result {
	for _, w := range c.Transactions {
		t, ok := s.transactions.get(w.Id)
		if !ok || !t.MarkersMissing() || t.Marker != (ProducerEpoch{w.Producer, int16(w.Epoch)}) || w.Began != 0 && w.Began != uint64(t.Began) {
			continue // duplicate
		}
		written := partsRow(w.Partitions)
		s.clearMarkers(t, written.Has)
	}
	return &statepb.Result{}
}

// clearMarkers removes the partitions that match done from those awaiting the transaction's marker.
func (s *State) clearMarkers(old *Transaction, done func(TopicIDPartition) bool) {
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

// dropMarkers cancels a deleted topic's pending markers. Open transactions skip it when they end.
func (s *State) dropMarkers(topic id.TopicID) {
	keys, _ := s.markers.collect(string(topic[:]))
	for _, k := range keys {
		if t, ok := s.transactions.get(k[len(topic)+4:]); ok {
			s.clearMarkers(t, func(p TopicIDPartition) bool { return p.Topic == topic })
		}
	}
}

func (s *State) forgetTransactionalIDs(c *statepb.ForgetTransactionalIds) *statepb.Result {
	for _, f := range c.Ids {
		t, ok := s.transactions.get(f.Id)
		if !ok || t.UsedMs != f.UsedMs || t.Phase == Ongoing || t.MarkersMissing() {
			continue
		}
		s.transactions.del(f.Id)
		s.changed(Change{Kind: TransactionChanged, Name: f.Id})
	}
	return &statepb.Result{}
}
