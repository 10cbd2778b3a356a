package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func (t *tables) unfinishedTransactions() (all []*Transaction) {
	for _, name := range t.transactions.index.suffixes("") {
		row, _ := t.transactions.get(name)
		all = append(all, row)
	}
	return all
}

// UnfinishedTransactions calls fn for each transaction that is open or lacks markers, in ascending ID,
// until it returns false.
func (v *View) UnfinishedTransactions(fn func(*Transaction) bool) {
	slices.Values(v.unfinishedTransactions())(fn)
}

// Transaction returns a transactional id.
func (v *View) Transaction(id string) (*Transaction, bool) { return v.transactions.get(id) }

// Transactions calls fn for each transactional id in ascending order until it returns false.
func (v *View) Transactions(fn func(*Transaction) bool) { walk(v.transactions.rows, "", fn) }

// TransactionsFrom is Transactions for the IDs from first on.
func (v *View) TransactionsFrom(first string, fn func(*Transaction) bool) {
	ascend(v.transactions.rows, first, func(_ string, t *Transaction) bool { return fn(t) })
}

// MarkersDue calls fn for each transaction that has ended and whose marker a partition lacks, until
// it returns false.
func (v *View) MarkersDue(tp TopicIDPartition, fn func(*Transaction) bool) {
	prefix := markerKey(tp, "")
	walkKeys(v.markers.rows, prefix, func(k string, _ *marker) bool {
		t, ok := v.transactions.get(k[len(prefix):])
		return !ok || fn(t)
	})
}

// StagedOffsets calls fn for each pending transactional offset of a group, until it returns false.
func (v *View) StagedOffsets(group string, fn func(topic string, partition int32, t *Transaction) bool) {
	walkKeys(v.staged.rows, keyName(group), func(k string, s *staged) bool {
		t, ok := v.transactions.get(k[len(group)+1:])
		for i := range s.rows {
			if o := &s.rows[i]; ok && !fn(o.topic, o.offset.Partition, t) {
				return false
			}
		}
		return true
	})
}

// OffsetStaged returns a transaction with a pending offset for the group and partition.
func (v *View) OffsetStaged(group, topic string, partition int32) (by *Transaction, ok bool) {
	v.StagedOffsets(group, func(in string, n int32, t *Transaction) bool {
		if in == topic && n == partition {
			by, ok = t, true
		}
		return !ok
	})
	return by, ok
}

// pendingOffsets returns the partitions for which an open transaction commits a group's offset. If
// it aborts, the group resumes from the current offset, which therefore must not expire.
func (t *tables) pendingOffsets(group string) map[id.TopicPartition]bool {
	pending := map[id.TopicPartition]bool{}
	_, transactions := t.staged.collect(keyName(group))
	for _, row := range transactions {
		for i := range row.rows {
			pending[id.TopicPartition{Topic: row.rows[i].topic, Partition: row.rows[i].offset.Partition}] = true
		}
	}
	return pending
}

// PendingOffsets returns the offsets that an open transaction would commit now.
func (v *View) PendingOffsets(t *Transaction) (pending []GroupOffset) {
	for _, g := range t.Groups {
		row, ok := v.staged.get(keyName(g) + t.ID)
		if !ok {
			continue
		}
		for _, o := range row.rows {
			_, exists := v.TopicByID(o.topicID)
			if now, ok := v.Offset(g, o.topic, o.offset.Partition); exists && (!ok || now.Mzxid <= o.offset.Mzxid) {
				pending = append(pending, GroupOffset{g, o.topic, o.offset})
			}
		}
	}
	return pending
}
