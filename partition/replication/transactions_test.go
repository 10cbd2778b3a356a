package replication

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// producerEpoch is the epoch of the producer of withTransaction, and of its markers.
const producerEpoch = 2

// withTransaction returns metadata in which the transactional ID "tx" has written to partition 0 of a topic, and
// has reached a phase.
func withTransaction(t *testing.T, phase state.TransactionPhase) (v *state.View, topic id.TopicID, producer int64) {
	s := state.New()
	topic = id.TopicID{1}
	const level = state.MinServedLevel
	apply(t, s, &pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: level}}})
	apply(t, s, &pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: level,
		Endpoints: []*pb.Endpoint{{Listener: "L", Host: "h", Port: 1}}}}})
	apply(t, s, &pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{
		Name: "t", TopicId: topic[:], Assignments: []*pb.Assignment{{Replicas: []int32{1}}, {Replicas: []int32{1}}}}}})
	for range producerEpoch + 1 {
		producer = apply(t, s, &pb.Command{Level: level, Body: &pb.Command_InitTransactionalId{
			InitTransactionalId: &pb.InitTransactionalId{Id: "tx", Producer: -1, Epoch: -1, TimeoutMs: 1000}}}).Value
	}
	apply(t, s, &pb.Command{Level: level, Body: &pb.Command_AddToTransaction{AddToTransaction: &pb.AddToTransaction{
		Id: "tx", Producer: producer, Epoch: producerEpoch,
		Partitions: []*pb.TopicPartitions{{TopicId: topic[:], Partitions: []int32{0}}}}}})
	if phase != state.Ongoing {
		apply(t, s, &pb.Command{Level: level, Body: &pb.Command_EndTransaction{EndTransaction: &pb.EndTransaction{
			Id: "tx", Producer: producer, Epoch: producerEpoch, Commit: phase == state.Committed}}})
	}
	return s.View(), topic, producer
}

func TestMarkerEndsOnlyTheRecordsOfItsTransaction(t *testing.T) {
	const nothingOpen = -1
	for _, c := range []struct {
		name          string
		phase         state.TransactionPhase
		id            string
		partition     int32
		openEpoch     int16 // of the producer's open transaction in the log
		wantMarker    string
		wantConfirmed bool
	}{
		{"committed", state.Committed, "tx", 0, producerEpoch, "commit", true},
		{"aborted", state.Aborted, "tx", 0, producerEpoch, "abort", true},
		{"the records have the epoch before a bump", state.Committed, "tx", 0, producerEpoch - 1, "commit", true},
		{"the records are of an earlier transaction", state.Committed, "tx", 0, producerEpoch - 2, "abort", true},
		{"the records are of a later transaction", state.Committed, "tx", 0, producerEpoch + 1, "", true},
		{"the log has the marker", state.Committed, "tx", 0, nothingOpen, "", true},
		{"ongoing", state.Ongoing, "tx", 0, producerEpoch, "", false},
		{"another partition", state.Committed, "tx", 1, producerEpoch, "", false},
		{"an unknown ID", state.Committed, "other", 0, producerEpoch, "", false},
	} {
		v, topic, producer := withTransaction(t, c.phase)
		in := state.TopicIDPartition{Topic: topic, Partition: c.partition}
		lacks, written := MarkersDue(v, in, []string{c.id}, func(int64) (int16, id.Offset, bool) {
			return c.openEpoch, 0, c.openEpoch != nothingOpen
		})
		var want []record.Marker
		if c.wantMarker != "" {
			want = []record.Marker{{ProducerID: producer, ProducerEpoch: producerEpoch, Commit: c.wantMarker == "commit"}}
		}
		if !slices.Equal(lacks, want) || (len(written) > 0) != c.wantConfirmed {
			t.Errorf("%s: markers %+v, want %+v; %d confirmations", c.name, lacks, want, len(written))
		}
	}
}

func TestTransactionHangsUnlessAMarkerWillFollow(t *testing.T) {
	for _, c := range []struct {
		name          string
		phase         state.TransactionPhase
		partition     int32
		otherProducer int64 // added to the producer ID
		epoch         int16
		wantEnding    bool
	}{
		{"ongoing", state.Ongoing, 0, 0, producerEpoch, true},
		{"ongoing in a later epoch", state.Ongoing, 0, 0, producerEpoch - 1, false},
		{"ongoing in another partition", state.Ongoing, 1, 0, producerEpoch, false},
		{"ended", state.Aborted, 0, 0, producerEpoch, true},
		{"ended in a later epoch", state.Aborted, 0, 0, producerEpoch - 1, true},
		{"ended in an earlier epoch", state.Aborted, 0, 0, producerEpoch + 1, false},
		{"an unknown producer", state.Aborted, 0, 1, 0, false},
	} {
		v, topic, producer := withTransaction(t, c.phase)
		ending := Ending(v, state.TopicIDPartition{Topic: topic, Partition: c.partition})
		if got := ending(state.ProducerEpoch{ID: producer + c.otherProducer, Epoch: c.epoch}); got != c.wantEnding {
			t.Errorf("%s: a marker will follow: %t", c.name, got)
		}
	}
}
