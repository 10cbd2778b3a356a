package zookeeper

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// bothFormats runs a test at the last level that stores texts, and at the first that stores fields.
func bothFormats(t *testing.T, test func(t *testing.T, f *fixture, hasFields bool)) {
	for _, level := range []uint32{state.GroupFieldsLevel - 1, state.GroupFieldsLevel} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			f := newFixtureAt(t, level)
			f.configure(state.LegacyAssignment, state.AssignByCoordinator)
			f.createTopic("t", 1)
			test(t, f, level == state.GroupFieldsLevel)
		})
	}
}

func TestCoordinatorStoresKafkaSideAndMoves(t *testing.T) {
	bothFormats(t, func(t *testing.T, f *fixture, _ bool) {
		f.others.readAllTopics = true
		f.kafkaMemberHolds()
		f.register("a", jvmReader)
		expect(t, "follows Kafka", f.row().KafkaSide().DecidesAssignor, true)
		expect(t, "moves", strings.Join(f.history().Moved(), "; "), "t-0 to g_a")
		expect(t, "a join is routine", f.history().IsRoutine(), false)
	})
}

// Nodes of 0.11.0 ignore the fields, so Apply must do that too until they are gone.
func TestFieldsOutliveTheirWording(t *testing.T) {
	bothFormats(t, func(t *testing.T, f *fixture, hasFields bool) {
		f.groups = nil
		a := f.register("a", jvmReader)
		record := &pb.Rebalance{Text: "reworded", Routine: true, Moves: []*pb.Move{{Partitions: "t-0", To: a.id}}}
		f.must(&pb.Command{Body: &pb.Command_PublishViews{PublishViews: &pb.PublishViews{
			Group: "g", KafkaSide: []byte("digest"), KafkaDecidesAssignor: true,
			Next: &pb.PublishGeneration{Members: []string{a.id}, Topics: []string{"t"}, Rebalance: record},
		}}})
		expect(t, "Kafka side", f.row().KafkaSide(), state.KafkaSide{Digest: "digest", DecidesAssignor: hasFields})
		expect(t, "routine", f.history().IsRoutine(), hasFields)
		expect(t, "has moves", len(f.history().Moved()) > 0, hasFields)
		f.putGroup(&pb.PutGroup{Rebalance: record})
		expect(t, "routine for Kafka-protocol members", f.history().IsRoutine(), hasFields)
	})
}

func TestNonconformityIsStoredUnderAnotherReason(t *testing.T) {
	bothFormats(t, func(t *testing.T, f *fixture, hasFields bool) {
		b := f.register("b", jvmReader)
		f.group().mode.blame(b.id, state.ListenerFailed)
		f.register("a", kafkaNodeReader)
		f.pass(GaveUpAfter)
		expect(t, "reason", f.row().SharedBecause, "member g_a uses kafka-node")
		f.failover()
		expect(t, "is restored", f.group().mode.nonconformity == state.ListenerFailed, hasFields)
	})
}

func TestRoutineReasonMayBeReworded(t *testing.T) {
	defer func(original reason) { kafkaMembersChanged = original }(kafkaMembersChanged)
	kafkaMembersChanged.text = "reworded"
	bothFormats(t, func(t *testing.T, f *fixture, hasFields bool) {
		f.target([]int32{0})
		f.register("a", jvmReader)
		f.target(nil)
		f.kafkaMemberHolds()
		expect(t, "history", f.history().Text, "reworded")
		expect(t, "routine", f.history().IsRoutine(), hasFields)
	})
}
