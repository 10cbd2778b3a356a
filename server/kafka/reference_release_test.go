//go:build release

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package kafka

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A batch with a nonzero base offset gets Kafka 4.4's error code, under every cleanup policy.
// TestResponsesLikeKafka111 covers the older request versions.
func TestNonzeroBaseOffsetLikeKafka44(t *testing.T) {
	kafka, ours := dialKafka(t, reference.Kafka44(t)), startReal(t, nil).dial(t)
	for _, policy := range []string{"delete", "compact", "compact,delete"} {
		topic := strings.ReplaceAll(policy, ",", "-")
		for _, c := range []*client{kafka, ours} {
			createTopic(c, 2, topic, 1, 1, map[string]string{"cleanup.policy": policy})
		}
		awaitLeader(ours, topic, 1)
		for version := int16(8); version <= produceAPI.max; version++ {
			for _, base := range []id.Offset{0, 1, 1 << 40, -1} {
				b, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: 5, Key: []byte("k"), Value: []byte("v")}})
				if err != nil {
					t.Fatal(err)
				}
				record.Batch(b).Assign(base, -1)
				ask := func(c *client) string {
					got := produceResult(c, produceOne(version, -1, topic, 0, bytes.Clone(b)))
					return fmt.Sprintf("error %d, base offset %d", got.ErrorCode, got.BaseOffset)
				}
				if want, got := ask(kafka), ask(ours); got != want {
					t.Errorf("%s, Produce v%d, base offset %d: %s; Kafka 4.4: %s", policy, version, base, got, want)
				}
			}
		}
	}
}

// Records without a key are refused for a compacted topic, and the answer names them, as Kafka 4.4's does (KIP-467).
func TestRecordsWithoutAKeyLikeKafka44(t *testing.T) {
	kafka, ours := dialKafka(t, reference.Kafka44(t)), startReal(t, nil).dial(t)
	for _, c := range []*client{kafka, ours} {
		createTopic(c, 2, "t", 1, 1, map[string]string{"cleanup.policy": "compact"})
	}
	awaitLeader(ours, "t", 1)
	keyed, plain := record.Record{Timestamp: 5, Key: []byte("k"), Value: []byte("v")}, record.Record{Timestamp: 5, Value: []byte("v")}
	for _, records := range [][]record.Record{{keyed}, {plain}, {keyed, plain, keyed, plain}} {
		for i := range records {
			records[i].Offset = id.Offset(i)
		}
		b, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), records)
		if err != nil {
			t.Fatal(err)
		}
		for version := int16(8); version < 13; version++ { // from 13 on topics have ids
			ask := func(c *client) string {
				got := produceResult(c, produceOne(version, -1, "t", 0, bytes.Clone(b)))
				var blamed []int32
				for _, r := range got.ErrorRecords {
					blamed = append(blamed, r.RelativeOffset)
				}
				return fmt.Sprintf("error %d, records %v", got.ErrorCode, blamed)
			}
			if want, got := ask(kafka), ask(ours); got != want || (len(records) > 1) != strings.HasSuffix(got, "[1 3]") {
				t.Errorf("Produce v%d of %d records: %s; Kafka 4.4: %s", version, len(records), got, want)
			}
		}
	}
}
