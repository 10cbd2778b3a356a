package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// transactionsTables are written only by transactionsOwner.
//
// staged holds the offsets that an open transaction has sent for a group, which take effect only if it commits.
// markers lists the partitions that have yet to write the commit or abort marker of a transaction. A transaction does
// not wait for a deleted topic, so keptMarkers holds the outcome for its partitions, in case it is undeleted.
type transactionsTables struct {
	transactions table[*Transaction] // by transactional ID; the index has the Unfinished ones
	staged       table[*staged]      // by keyName(group) and transactional ID; only while it is Ongoing
	markers      table[*marker]      // by markerKey: the Partitions of transactions with MarkersMissing
	keptMarkers  table[*KeptMarker]  // by topicPartitionKey, keyU32(leader epoch) and keyU64(producer ID)
}

// transactionsOwner owns producer IDs, transactional IDs and what their transactions have pending.
// The state transitions are listed in transactions_commands.go.
type transactionsOwner struct {
	*applying // the Raft entry that is being applied, and read access to the whole state
	*transactionsTables

	// Other tables are written through their owners.
	topicsOwner interface {
		// commitToDeleted commits a staged offset whose topic is deleted but can be undeleted.
		commitToDeleted(group string, o stagedOffset, zx id.ZXID) bool
	}
	znodesOwner interface {
		// touchRendered records a change of a built-in znode whose data is computed when it is read.
		touchRendered(path string, zx id.ZXID)
	}
	offsetsOwner interface {
		offsetRow(c *statepb.CommitOffsets, it *statepb.OffsetItem) Offset
		putOffset(g, topic string, o *Offset, zx id.ZXID)
		validateCommit(c *statepb.CommitOffsets, kind commitKind) *statepb.Result
	}
	accountsOwner interface {
		chargeGroup(key string, bytes int)
		chargeKeptMarker(key string, bytes int)
		chargeTransaction(key string, bytes int)
	}
}

// defineTables installs the functions that maintain the tables' indexes and sizes.
func (s *transactionsOwner) defineTables() {
	s.transactions.index.define(func(key string) string { return key },
		func(r row) bool { return r.(*Transaction).Unfinished() })
	s.transactions.weigh = func(_ string, t *Transaction) int { return t.size() }
	s.transactions.charge = s.accountsOwner.chargeTransaction
	s.staged.weigh = func(key string, c *staged) int { return c.size(key) }
	s.staged.charge = s.accountsOwner.chargeGroup
	s.keptMarkers.weigh = func(string, *KeptMarker) int { return keptMarkerSize }
	s.keptMarkers.charge = s.accountsOwner.chargeKeptMarker
}

// deriveMarkers rebuilds markers from a snapshot.
func (s *transactionsOwner) deriveMarkers() {
	s.transactions.rows.Scan(func(_ string, t *Transaction) bool {
		if t.MarkersMissing() {
			t.Partitions.Each(func(p TopicIDPartition, _ int32) { s.markers.put(markerKey(p, t.ID), &marker{}) })
		}
		return true
	})
}
