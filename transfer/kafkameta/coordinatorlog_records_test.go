package kafkameta

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// batchOf builds a batch that holds r. It is transactional unless producer is noProducer.
func batchOf(t *testing.T, producer int64, r record.Record) record.Batch {
	t.Helper()
	header := record.PlainHeader()
	if producer != noProducer {
		header.Transactional = true
		header.ProducerID, header.ProducerEpoch, header.BaseSequence = producer, 0, 0
	}
	b, err := record.NewCodecs(0).Build(nil, header, []record.Record{r})
	check(t, err)
	return b
}

func TestMarkerDecidesOnlyItsProducersOffsets(t *testing.T) {
	for commit, want := range map[bool]id.Offset{true: 20, false: 10} {
		l := NewCoordinatorLog(id.TopicPartition{Topic: OffsetsTopic})
		for at, c := range []struct {
			producer int64
			record   record.Record
		}{{noProducer, commitRecord(1, "g", 10)}, {7, commitRecord(1, "g", 20)}, {8, commitRecord(1, "other", 30)}} {
			c.record.Offset = id.Offset(at)
			l.Apply(batchOf(t, c.producer, c.record), &c.record)
		}
		marker, err := record.AppendMarker(nil, record.Marker{ProducerID: 7, Commit: commit})
		check(t, err)
		l.Apply(marker, &record.Record{Offset: 3})
		s := &CoordinatorState{Ends: map[string]id.Offset{}}
		check(t, l.AddTo(s))
		equal(t, "offsets", offsetsOf(s), map[string]id.Offset{"g": want, "other pending": 30})
		equal(t, "end", s.Ends[OffsetsTopic+"-0"], 4)
	}
}

// To skip such a record would lose a group's offset or a transaction's outcome.
func TestMalformedCoordinatorRecordIsRefused(t *testing.T) {
	offsetKey := (&kmsg.OffsetCommitKey{Version: 1, Group: "g", Topic: "events"}).AppendTo(nil)
	groupKey := (&kmsg.GroupMetadataKey{Version: 2, Group: "g"}).AppendTo(nil)
	transactionKey := (&kmsg.TxnMetadataKey{TransactionalID: "tx"}).AppendTo(nil)
	offset := func(version int16) []byte { return (&kmsg.OffsetCommitValue{Version: version}).AppendTo(nil) }
	group := func(version int16) []byte { return (&kmsg.GroupMetadataValue{Version: version}).AppendTo(nil) }
	transaction := func(version int16, state kmsg.TransactionState) []byte {
		return (&kmsg.TxnMetadataValue{Version: version, State: state}).AppendTo(nil)
	}
	for name, c := range map[string]struct {
		topic      string
		key, value []byte
		refusal    string
	}{
		"newest offset":         {OffsetsTopic, offsetKey, offset(4), ""},
		"later offset":          {OffsetsTopic, offsetKey, offset(5), "unknown schema version 5"},
		"truncated offset key":  {OffsetsTopic, offsetKey[:5], offset(1), "malformed"},
		"truncated offset":      {OffsetsTopic, offsetKey, offset(1)[:5], "malformed"},
		"newest group":          {OffsetsTopic, groupKey, group(4), ""},
		"later group":           {OffsetsTopic, groupKey, group(5), "unknown schema version 5"},
		"truncated group":       {OffsetsTopic, groupKey, group(1)[:5], "malformed"},
		"newest transaction":    {TransactionsTopic, transactionKey, transaction(1, kmsg.TransactionStateOngoing), ""},
		"later transaction":     {TransactionsTopic, transactionKey, transaction(2, kmsg.TransactionStateOngoing), "unknown schema version 2"},
		"truncated transaction": {TransactionsTopic, transactionKey, transaction(0, kmsg.TransactionStateOngoing)[:5], "malformed"},
		"unknown state":         {TransactionsTopic, transactionKey, transaction(0, 99), "unknown transaction state 99"},
	} {
		t.Run(name, func(t *testing.T) {
			r := record.Record{Key: c.key, Value: c.value}
			l := NewCoordinatorLog(id.TopicPartition{Topic: c.topic})
			l.Apply(batchOf(t, noProducer, r), &r)
			err := l.AddTo(&CoordinatorState{Ends: map[string]id.Offset{}})
			if c.refusal == "" {
				check(t, err)
			} else {
				fails(t, err, c.refusal)
			}
		})
	}
}

func TestMalformedCoordinatorRecordIsFoundBeforeTheDowntime(t *testing.T) {
	malformed := commitRecord(1, "g", 5)
	malformed.Value = malformed.Value[:3]
	dirs := logDirWith(t, OffsetsTopic, malformed)
	fails(t, CoordinatorCache(t.TempDir()).Prepare(t.Context(), dirs, 0), "malformed")
	_, err := ReadCoordinatorState(t.Context(), sourceInput(t, sourceTree(nil)).Cluster, 0, dirs)
	fails(t, err, "malformed")
}
