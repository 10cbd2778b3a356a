package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// TransactionPhase is the state of a transactional ID's latest transaction.
type TransactionPhase uint8

// Committed and Aborted are final, whether or not the markers have been written.
const (
	NoTransaction TransactionPhase = iota
	Ongoing
	Committed
	Aborted
)

// String is Kafka's name of the state (TransactionState).
func (t *Transaction) String() string {
	switch {
	case t.Phase == Ongoing:
		return "Ongoing"
	case t.Phase == Committed && t.MarkersMissing():
		return "PrepareCommit"
	case t.Phase == Committed:
		return "CompleteCommit"
	case t.Phase == Aborted && t.MarkersMissing():
		return "PrepareAbort"
	case t.Phase == Aborted:
		return "CompleteAbort"
	}
	return "Empty"
}

// ProducerEpoch is a producer ID and epoch.
type ProducerEpoch struct {
	ID    int64
	Epoch int16
}

// Transaction is the state of a transactional ID: its producer and its latest transaction.
type Transaction struct {
	ID       string
	Producer ProducerEpoch
	// Former is Producer before the last epoch bump, kept to recognize retries.
	Former    ProducerEpoch
	TimeoutMs int32
	Phase     TransactionPhase
	Began     id.Index // the entry that opened the transaction
	BeganMs   int64    // cluster clock
	BeganWall int64    // for display only
	UsedMs    int64    // cluster clock of the last change
	// Partitions lists the partitions of an ongoing transaction or, once it has ended, those that
	// still lack its marker.
	Partitions PartitionSet
	// Groups lists the groups with pending offsets.
	Groups []string
	// Marker is the producer that the markers name.
	Marker ProducerEpoch
	// Decided is the entry that ended the last transaction; 0 below DecisionIndexLevel.
	Decided id.Index
}

// MarkersMissing reports whether the transaction has ended with markers still to be written, which
// blocks the next one.
func (t *Transaction) MarkersMissing() bool { return t.Phase > Ongoing && len(t.Partitions) > 0 }

// Unfinished reports whether the transaction is open or lacks markers. Its ID must then be kept.
func (t *Transaction) Unfinished() bool { return t.Phase == Ongoing || t.MarkersMissing() }

// hadOwnEpoch reports whether ending the transaction bumped the epoch, so that its records carry
// Former. It is valid only while MarkersMissing.
func (t *Transaction) hadOwnEpoch() bool { return t.Former.ID == t.Marker.ID }

// Takes reports whether a producer may write to a partition in the open transaction.
func (t *Transaction) Takes(p ProducerEpoch, tp TopicIDPartition) bool {
	return t.Phase == Ongoing && t.Producer == p && t.Partitions.Has(tp)
}

// Abort is the command that aborts this open transaction, and no later one, and fences its producer.
func (t *Transaction) Abort() *statepb.Command {
	return &statepb.Command{Level: TransactionsLevel, Body: &statepb.Command_EndTransaction{EndTransaction: &statepb.EndTransaction{
		Id:        t.ID,
		Producer:  t.Producer.ID,
		Epoch:     int32(t.Producer.Epoch),
		NextEpoch: true,
		Began:     uint64(t.Began),
	}}}
}

// stagedOffset is a pending transactional offset commit.
type stagedOffset struct {
	topic   string
	topicID id.TopicID
	offset  Offset
}

// staged is what one open transaction commits to one group, by topic and partition.
type staged struct{ rows []stagedOffset }

// markerKey returns the key of a pending transaction marker.
func markerKey(tp TopicIDPartition, transactionalID string) string {
	return string(tp.Topic[:]) + keyU32(uint32(tp.Partition)) + transactionalID
}
