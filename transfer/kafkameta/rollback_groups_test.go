package kafkameta

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestZnodeOffsetReachesKafkaIfItsGroupHasUsedTheKafkaProtocol(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	in.Coordinators[0].Transactions = nil
	for generation, want := range []int{0, 2} { // the group's record and its offset
		in.Coordinators[0].Groups = []Group{{Name: "old", Generation: int32(generation), ProtocolType: "consumer"}}
		r := adopt(t, in).plan(in.Cluster, "1.1.1")
		equal(t, "records", len(r.Batches[OffsetsTopic][0]), want)
	}
}

func TestDeletedOffsetZnodeDoesNotReturn(t *testing.T) {
	const at = "/consumers/old/offsets/events/0"
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	level := fmt.Sprintf("level:%d ", state.MinServedLevel)
	s.apply(level+`commit_offsets{group:"old" generation:-1 items{topic:"events" offset:8}}`,
		level+`delete_znode{path:"`+at+`" version:-1}`)
	equal(t, "offset in Kafka's store", s.offset("old").Offset, 8)
	_, planned := s.plan(in.Cluster, "1.1.1").Znodes["/kafka"+at]
	equal(t, "the znode is planned", planned, false)
}

func TestOffsetUsesASchemaThatTheReleaseReadsAndThatStoresItsRetention(t *testing.T) {
	for _, c := range []struct {
		release     Release
		retentionMs int64
		version     int
	}{{"0.8.2", -1, 0}, {"2.0", -1, 1}, {"2.8", -1, 3}, {"2.8", 1000, 1}} {
		p := &planner{Release: c.release, protocol: c.release}
		r := p.offsetRecord("g", "events", &state.Offset{RetentionMs: c.retentionMs})
		equal(t, fmt.Sprintf("%+v", c), schemaVersion(r.Value), c.version)
	}
}

func TestOffsetReturnsToTheStoreThatItWasCommittedTo(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	in.Coordinators[0].Transactions = nil
	in.Coordinators[0].Groups = []Group{{Name: "simple", Offsets: offsetAt(5, writtenMs)}}
	s := adopt(t, in)
	delete(in.Cluster.Znodes, offsetPath("old", "events", 0)) // as if it was first committed to barnabas
	r := s.plan(in.Cluster, "1.1.1")
	equal(t, "records", len(r.Batches[OffsetsTopic][0]), 1)
	for group, want := range map[string]string{"old": "23", "simple": ""} {
		equal(t, "znode of "+group, string(r.Znodes["/kafka"+offsetPath(group, "events", 0)].Data), want)
	}
}

func TestOpenTransactionKeepsItsPartitionsAndMayStillCommitOffsets(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	r := adopt(t, in).plan(in.Cluster, "1.1.1")
	var value kmsg.TxnMetadataValue
	check(t, value.ReadFrom(r.Batches[TransactionsTopic][0][0].Records[0].Value))
	var topics []string
	for _, topic := range value.Topics {
		topics = append(topics, topic.Topic)
	}
	equal(t, "topics", topics, []string{"events", OffsetsTopic})
	equal(t, "state", value.State, kmsg.TransactionStateOngoing)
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
	equal(t, "state", value.State, kmsg.TransactionStatePrepareCommit)
}

func TestRollbackKeepsTheProgressOfAJob(t *testing.T) {
	const at = "/consumers/old/offsets/events/0"
	for name, c := range map[string]struct {
		hasConsumer, hadMembers bool
		want                    string
	}{
		"a job":                              {hadMembers: true, want: "23"},
		"a job beside a high-level consumer": {hasConsumer: true, want: "23"},
		"a mixed group":                      {hasConsumer: true, hadMembers: true, want: "40"},
	} {
		in := sourceInput(t, sourceTree(nil))
		in.Coordinators[0].Transactions = nil
		in.Coordinators[0].Groups = nil
		if c.hadMembers {
			in.Coordinators[0].Groups = []Group{{Name: "old", Generation: 1, ProtocolType: "consumer"}}
		}
		s := adopt(t, in)
		s.apply(`commit_offsets{group:"old" generation:-1 items{topic:"events" offset:40}}`)
		if c.hasConsumer {
			s.apply(`create_session{timeout_ms:6000 password:"0123456789abcdef"}`)
			if _, exists := s.View().Znode("/consumers/old/ids"); !exists {
				s.apply(`create_znode{path:"/consumers/old/ids"}`)
			}
			s.View().Sessions(func(session *state.Session) bool {
				s.apply(fmt.Sprintf(`origin{session:%d attach_epoch:1} create_znode{path:"/consumers/old/ids/a" ephemeral:true}`, session.ID))
				return false
			})
		}
		plan := s.plan(in.Cluster, "1.1.1")
		equal(t, name, string(plan.Znodes["/kafka"+at].Data), c.want)
		_, hadConsumers := s.View().Znode("/consumers/old/ids")
		equal(t, name+": the warning", mentions(plan.Findings, "behind their Kafka commits"), hadConsumers && c.want == "23")
	}
}
