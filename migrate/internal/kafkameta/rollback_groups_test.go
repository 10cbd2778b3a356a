package kafkameta

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/feature"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestZnodeOffsetReachesKafkaIfItsGroupHasUsedTheKafkaProtocol(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	in.Shares[0].Transactions = nil
	for generation, want := range []int{0, 2} { // the group's record and its offset
		in.Shares[0].Groups = []Group{{Name: "old", Generation: int32(generation), ProtocolType: "consumer"}}
		r := adopt(t, in).plan(in.Cluster, "1.1.1")
		equal(t, "records", len(r.Batches[OffsetsTopic][0]), want)
	}
}

func TestDeletedOffsetZnodeDoesNotReturn(t *testing.T) {
	const at = "/consumers/old/offsets/events/0"
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	level := fmt.Sprintf("level:%d ", feature.SeparateOffsetRecords)
	s.apply(level+`commit_offsets{group:"old" generation:-1 items{topic:"events" offset:8}}`,
		level+`delete_znode{path:"`+at+`" version:-1}`)
	equal(t, "offset in Kafka's store", s.offset("old").Offset, 8)
	_, planned := s.plan(in.Cluster, "1.1.1").Znodes["/kafka"+at]
	equal(t, "the znode is planned", planned, false)
}

func TestOffsetWithItsOwnRetentionUsesTheSchemaThatStoresIt(t *testing.T) {
	p := &planner{RollbackInput: RollbackInput{Release: "2.8"}, protocol: "2.8"}
	for retentionMs, want := range map[int64]int{-1: 3, 1000: 1} {
		r := p.offsetRecord("g", "events", &state.Offset{RetentionMs: retentionMs})
		equal(t, "schema version", schemaVersion(r.Value), want)
	}
}

func TestTransactionKeepsOnlyPartitionsThatKafkaWillHave(t *testing.T) {
	s := adopt(t, sourceInput(t, sourceTree(nil)))
	s.apply(`create_topic{name:"__transaction_state" topic_id:"0123456789abcdef" assignments{replicas:[0]}}`)
	events, _ := s.View().Topic("events")
	var set state.PartitionSetBuilder
	for _, topic := range []id.TopicID{events.ID, id.TopicID([]byte("0123456789abcdef")), {1}} {
		set.Add(topic, 0)
	}
	r := (&planner{view: s.View()}).transactionRecord(&state.Transaction{Partitions: set.Set()}, 1)
	var value kmsg.TxnMetadataValue
	check(t, value.ReadFrom(r.Value))
	if len(value.Topics) != 1 || value.Topics[0].Topic != "events" {
		t.Errorf("got %+v", value.Topics)
	}
}

// Kafka writes the missing markers with the producer of the record.
func TestEndedTransactionReturnsWithTheProducerOfItsMarkers(t *testing.T) {
	var set state.PartitionSetBuilder
	set.Add(id.TopicID{1}, 0)
	ended := &state.Transaction{Phase: state.Committed, Partitions: set.Set(),
		Producer: state.ProducerEpoch{ID: 8}, Marker: state.ProducerEpoch{ID: 7}}
	var value kmsg.TxnMetadataValue
	check(t, value.ReadFrom((&planner{view: state.New().View()}).transactionRecord(ended, 1).Value))
	equal(t, "producer", value.ProducerID, 7)
}
