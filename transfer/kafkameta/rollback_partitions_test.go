package kafkameta

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

type brokerIDs = []id.BrokerID

// planRow plans the rollback of events-0 with the brokers 1 to 4. Broker 9 takes no part.
func planRow(row state.Partition, acceptedLosses ...string) (*planner, Partition) {
	p := &planner{
		Rollback: &Rollback{Holders: map[string]Holders{}},
		Present:  brokerIDs{1, 2, 3, 4}, AcceptedLosses: acceptedLosses,
		findings:  findings{},
		cleanOnly: map[string]bool{},
		view:      state.New().View(),
	}
	out := p.planPartition(&state.Topic{Name: "events"}, 0, &row)
	p.reportUnheld()
	return p, out
}

func TestMovingPartitionReturnsOnReplicasWithAllRecords(t *testing.T) {
	type ids = brokerIDs
	for name, c := range map[string]struct {
		row    state.Partition
		source id.BrokerID
		want   string
	}{
		"nothing is copied yet": {
			state.Partition{Replicas: ids{1, 2, 3}, Adding: ids{2, 3}, ISR: ids{1}, Leader: 1},
			1, "broker 1, because its move to 1,2,3 is cancelled"},
		"an added replica leads before the other is in sync": {
			state.Partition{Replicas: ids{2, 3, 1}, Adding: ids{2, 3}, Removing: ids{1}, ISR: ids{1, 2}, Leader: 2},
			2, "broker 1, because its move to 2,3 is cancelled"},
		"the old leader is yet to be removed": {
			state.Partition{Replicas: ids{2, 3, 1}, Adding: ids{2, 3}, Removing: ids{1}, ISR: ids{1, 2, 3}, Leader: 1},
			1, "brokers 2,3, because its move has copied all records"},
		"fewer replicas": {
			state.Partition{Replicas: ids{1, 2, 3}, Removing: ids{2, 3}, ISR: ids{1, 2, 3}, Leader: 1},
			1, "broker 1, because its move has copied all records"},
		"fewer replicas, and the remaining one lags": {
			state.Partition{Replicas: ids{1, 2, 3}, Removing: ids{2, 3}, ISR: ids{2, 3}, Leader: 3},
			3, "brokers 1,2,3, because its move to 1 is cancelled"},
		"a second move has replaced the first": {
			state.Partition{Replicas: ids{3, 2, 1}, Adding: ids{3, 2}, Removing: ids{2, 1}, ISR: ids{1, 2}, Leader: 1},
			1, "broker 1, because its move to 3 is cancelled"},
		"the target takes no part, and leads": {
			state.Partition{Replicas: ids{9, 1}, Adding: ids{9}, Removing: ids{1}, ISR: ids{9, 1}, Leader: 9},
			1, "broker 1, because its move to 9 is cancelled"},
		"the origin takes no part": {
			state.Partition{Replicas: ids{2, 3, 9}, Adding: ids{2, 3}, Removing: ids{9}, ISR: ids{9, 2}, Leader: 9},
			2, "brokers 2,9, because its move to 2,3 is cancelled, and only added replicas are known to have all records"},
		"the origin has left the ISR": {
			state.Partition{Replicas: ids{2, 3, 1}, Adding: ids{2, 3}, Removing: ids{1}, ISR: ids{2}, Leader: id.NoBroker},
			2, "brokers 2,1, because its move to 2,3 is cancelled, and only added replicas are known to have all records"},
		"the origin is still eligible": {
			state.Partition{Replicas: ids{9, 1}, Adding: ids{9}, ISR: ids{9}, Eligible: ids{1}, Leader: 9},
			1, "broker 1, because its move to 9,1 is cancelled"},
		"an empty target has won an unclean election": {
			state.Partition{Replicas: ids{2, 1}, Adding: ids{2}, Removing: ids{1}, ISR: ids{2}, Leader: 2, Unclean: true},
			id.NoBroker, "broker 1, because its move to 2 is cancelled"},
	} {
		p, out := planRow(c.row)
		check(t, blockers(p.list()))
		equal(t, name, fmt.Sprint(p.Placements), "[events-0 returns on "+c.want+"]")
		equal(t, name+": source", p.Holders["events-0"].Leader, c.source)
		equal(t, name+": replicas", out.Replicas, p.Placements[0].Replicas)
		equal(t, name+": ISR", out.ISR, except(out.Replicas, ids{9}))
		equal(t, name+": a leader outside the ISR", except(ids{out.Leader}, out.ISR), ids{})
	}
}

func TestKafkaLearnsNothingOfAReassignment(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	topic, _ := s.View().Topic("events")
	s.apply(fmt.Sprintf(`reassign_partitions{reassignments{topic_id:%q partition:0 replicas:[0,1]}}`, topic.ID[:]))
	r := s.planWith(in.Cluster, "1.1.1", "", 0, 1, 2)
	check(t, blockers(r.Findings))
	var doc topicDoc
	check(t, json.Unmarshal(r.Znodes[eventsPath].Data, &doc))
	equal(t, "replicas", doc.Partitions[0], brokerIDs{0, 1})
	_, planned := r.Znodes["/kafka"+state.ReassignedPath]
	equal(t, "Kafka would continue the move", planned, false)
}

func TestPartitionWithoutAKnownLeaderIsComparedIfAllReplicasTakePart(t *testing.T) {
	type ids = brokerIDs
	for _, row := range []state.Partition{
		{Replicas: ids{2, 1}, Leader: id.NoBroker},
		{Replicas: ids{2, 1}, ISR: ids{2}, Leader: 2, Unsure: true},
	} {
		p, out := planRow(row)
		equal(t, "findings", p.list(), nil)
		equal(t, "holders", p.Holders["events-0"], Holders{id.NoBroker, row.Replicas, row.Replicas})
		equal(t, "ISR", out.ISR, row.Replicas)
	}
}

func TestPartitionOfAnAbsentBrokerReturnsOnlyIfItsLossIsAccepted(t *testing.T) {
	type ids = brokerIDs
	for _, c := range []struct {
		row  state.Partition
		want ids
	}{
		{state.Partition{Replicas: ids{9, 2}, ISR: ids{9}, Leader: 9}, ids{9, 2}},
		{state.Partition{Replicas: ids{9, 2}, Leader: id.NoBroker}, ids{9, 2}},
		{state.Partition{Replicas: ids{9, 2}, ISR: ids{2}, Leader: 2, Unsure: true}, ids{9, 2}},
		{state.Partition{Replicas: ids{9, 8}, ISR: ids{9}, Leader: 9}, ids{1, 2}},
		{state.Partition{Replicas: ids{3, 9}, Adding: ids{3}, Removing: ids{9}, ISR: ids{9}, Leader: 9}, ids{3}},
	} {
		p, _ := planRow(c.row, "another")
		fails(t, blockers(p.list()), "TOPIC:PARTITION --brokers 1,2,3 --yes")
		p, out := planRow(c.row, printedLosses(p.list())...)
		check(t, blockers(p.list()))
		equal(t, "warning", strings.Contains(fmt.Sprint(p.list()), NewestLogOutcome), true)
		equal(t, "replicas", out.Replicas, c.want)
	}
}
