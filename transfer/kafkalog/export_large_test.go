package kafkalog

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Kafka's followers refuse an entry above max.message.bytes.
func TestRollbackKeepsALargeMessageWithinTheLimit(t *testing.T) {
	for codec := range record.Zstd {
		value := messageset.Document("csv", messageset.Largest["csv"][codec])
		k := newBroker(t, 2)
		prepared, err := k.codecs.PrepareProduce(messageset.Strongest(0, int8(codec), value), record.ProduceRules{MaxBatchBytes: messageset.Limit})
		check(t, err)
		k.appendBytes(prepared.Batches)
		k.finish()
		for magic := range int8(3) {
			dir, exported := k.export(Format{Magic: magic, MaxMessageBytes: messageset.Limit}, nil)
			sameRecords(t, readKafka(t, dir), []string{describe(0, record.NoTimestamp, nil, value)})
			oversized := magic == 2 && codec == record.None // by the header of its batch
			if (exported.Losses.Oversized > 0) != oversized || (segmentBytes(dir) > messageset.Limit) != oversized {
				t.Errorf("%v in format v%d has %d bytes, with the losses %+v", codec, magic, segmentBytes(dir), exported.Losses)
			}
		}
	}
}
