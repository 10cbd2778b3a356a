package state

import (
	"cmp"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Staged offsets are the commits of an open transaction. Of two commits of a partition, the one
// that was sent later wins, whichever is decided first. For that a staged offset has:
//   - Mzxid, the zxid when it was staged. A committed offset with a higher one supersedes it.
//   - Since, the Raft index at which it was staged, which orders it among other staged offsets.

// stageOffsets validates a transactional offset commit and keeps it pending until the outcome.
func (s *transactionsOwner) stageOffsets(c *statepb.StageOffsets) *statepb.Result {
	t, refused := s.open(c.Id, ProducerEpoch{c.Producer, int16(c.Epoch)})
	if refused != nil {
		return refused
	}
	old, _ := s.transactions.get(c.Id)
	sentAfterEnd := c.MustBeOpen && old.Phase != Ongoing
	if sentAfterEnd && s.meta.Level >= StagedOrderLevel {
		return s.refuse(statepb.Code_TRANSACTION_STATE, "the transaction of %s is %s", c.Id, old)
	}
	o := c.Offsets
	res := s.offsetsOwner.validateCommit(o, transactionalCommit)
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
		row := stagedOffset{topic: it.Topic, offset: s.offsetsOwner.offsetRow(o, it)}
		if t, ok := s.read.topics.get(it.Topic); ok {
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

// settleStaged commits or discards a transaction's pending offsets for a group.
func (s *transactionsOwner) settleStaged(group, transactionalID string, commit bool) {
	key := keyName(group) + transactionalID
	row, ok := s.staged.get(key)
	if !ok {
		return
	}
	s.staged.del(key)
	for i := range row.rows {
		s.changed(Change{
			Kind:      OffsetDecided,
			Group:     group,
			Topic:     row.rows[i].topic,
			Partition: row.rows[i].offset.Partition,
		})
	}
	if !commit {
		return
	}
	zx := s.zxid()
	var committed []stagedOffset
	for i := range row.rows {
		o := row.rows[i]
		if t, ok := s.read.topics.get(o.topic); !ok || t.ID != o.topicID {
			if s.topicsOwner.commitToDeleted(group, o, zx) {
				committed = append(committed, o)
			}
			continue
		}
		if now, ok := s.read.offset(group, o.topic, o.offset.Partition); ok && now.Mzxid > o.offset.Mzxid {
			continue // committed since
		}
		committed = append(committed, o)
		s.offsetsOwner.putOffset(group, o.topic, &o.offset, zx)
	}
	if s.meta.Level >= StagedOrderLevel {
		s.keepNewer(group, committed, zx)
	}
}

// keepNewer ensures that the offsets committed at zx do not supersede pending offsets that other
// transactions sent later.
func (s *transactionsOwner) keepNewer(group string, committed []stagedOffset, zx id.ZXID) {
	keys, all := s.staged.collect(keyName(group))
	for i, other := range all {
		var rows []stagedOffset
		for j, o := range other.rows {
			at, samePartition := slices.BinarySearchFunc(committed, o, compareStaged)
			if sentLater := samePartition && o.offset.Since >= committed[at].offset.Since; sentLater {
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
func (s *transactionsOwner) forgetStaged(group, topic string, partition int32) {
	keys, all := s.staged.collect(keyName(group))
	for i, k := range keys {
		left := &staged{}
		for _, o := range all[i].rows {
			otherTopic := topic != "" && o.topic != topic
			otherPartition := partition >= 0 && o.offset.Partition != partition
			if otherTopic || otherPartition {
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

func compareStaged(a, b stagedOffset) int {
	return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.offset.Partition, b.offset.Partition))
}

// keepStagedAhead ensures that the offsets which an undelete writes at zx do not supersede those
// that open transactions staged after them.
func (s *transactionsOwner) keepStagedAhead(topic id.TopicID, saved deletedPositions, zx id.ZXID) {
	if s.meta.Level < OffsetStepsLevel {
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
