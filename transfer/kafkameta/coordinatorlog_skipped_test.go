package kafkameta

import (
	"os"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// logDirWith returns a log directory that has partition 0 of an internal topic.
func logDirWith(t *testing.T, topic string, records ...record.Record) []string {
	t.Helper()
	dir := t.TempDir()
	l := kafkalog.GeneratedLog{Topic: topic, Format: kafkalog.Format{Magic: 2}, Batches: []kafkalog.GeneratedBatch{{Records: records}}}
	_, err := kafkalog.Export(t.Context(), dir, nil, []kafkalog.GeneratedLog{l}, kafkalog.ExportOptions{})
	check(t, err)
	return []string{dir}
}

// Key versions 1 and 2 mean an offset and a group only in __consumer_offsets.
func TestTransactionLogSkipsDeadIDsAndUnknownKeys(t *testing.T) {
	entry := func(keyVersion int16, name string, state kmsg.TransactionState) record.Record {
		key := kmsg.TxnMetadataKey{Version: keyVersion, TransactionalID: name}
		value := kmsg.TxnMetadataValue{ProducerID: 7, State: state}
		return record.Record{Key: key.AppendTo(nil), Value: value.AppendTo(nil)}
	}
	dirs := logDirWith(t, TransactionsTopic,
		entry(0, "open", kmsg.TransactionStateOngoing),
		entry(0, "expired", kmsg.TransactionStateCompleteCommit),
		entry(0, "expired", kmsg.TransactionStateDead),
		entry(1, "version 1", kmsg.TransactionStateOngoing),
		entry(2, "version 2", kmsg.TransactionStateOngoing))
	s, err := ReadCoordinatorState(t.Context(), sourceInput(t, sourceTree(nil)).Cluster, 0, dirs)
	check(t, err)
	var names []string
	for _, transaction := range s.Transactions {
		names = append(names, transaction.ID)
	}
	equal(t, "transactional IDs", names, []string{"open"})
	equal(t, "groups", s.Groups, nil)
}

func TestFollowerContributesNoOffsets(t *testing.T) {
	c := sourceInput(t, sourceTree(nil)).Cluster
	dirs := logDirWith(t, OffsetsTopic, commitRecord(1, "g", 5))
	for broker, want := range map[id.BrokerID]map[string]id.Offset{0: {"g": 5}, 1: {}} {
		s, err := ReadCoordinatorState(t.Context(), c, broker, dirs)
		check(t, err)
		equal(t, "offsets of "+brokerName(broker), offsetsOf(s), want)
	}
}

func TestEmptyCacheFileIsIgnored(t *testing.T) {
	cache := CoordinatorCache(t.TempDir())
	check(t, os.WriteFile(cache.file(id.TopicPartition{Topic: OffsetsTopic}), nil, 0o600))
	s, err := cache.Read(t.Context(), sourceInput(t, sourceTree(nil)).Cluster, 0, logDirWith(t, OffsetsTopic, commitRecord(1, "g", 5)))
	check(t, err)
	equal(t, "offsets", offsetsOf(s), map[string]id.Offset{"g": 5})
}
