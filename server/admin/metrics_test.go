package admin

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// samples formats a registry's metrics, one sample per line.
func samples(t *testing.T, reg prometheus.Gatherer) string {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, f := range families {
		for _, m := range f.GetMetric() {
			var labels []string
			for _, l := range m.GetLabel() {
				labels = append(labels, fmt.Sprintf("%s=%q", l.GetName(), l.GetValue()))
			}
			name, value := f.GetName(), m.GetGauge().GetValue()+m.GetCounter().GetValue()
			if s := m.GetSummary(); s != nil {
				name, value = name+"_sum", s.GetSampleSum()
			}
			fmt.Fprintf(&b, "%s{%s} %v\n", name, strings.Join(labels, ","), value)
		}
	}
	return b.String()
}

// Only a partition's leader exports its offsets and lag, and only the coordinator exports group
// membership and sums.
func TestGroupMetrics(t *testing.T) {
	s := state.New()
	e, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{
		{Version: 1, Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}},
		{Version: 1, Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MinServedLevel}}},
		{Version: 1, Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "e", Nonce: "n", WantedId: 2, MinLevel: 1, MaxLevel: state.MinServedLevel}}},
		{Version: 1, Term: 1, Body: &pb.Command_TermStarted{TermStarted: &pb.TermStarted{Broker: 1}}},
		{Version: 1, Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: "t", TopicId: make([]byte, 16),
			Assignments: []*pb.Assignment{{Replicas: []int32{1}}, {Replicas: []int32{1}}, {Replicas: []int32{2}}}}}},
		{Version: 1, Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Generation: -1, Items: []*pb.OffsetItem{
			{Topic: "t", Offset: 5}, {Topic: "t", Partition: 1, Offset: 9}, {Topic: "t", Partition: 2, Offset: 3}}}}},
		{Version: 1, Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{Group: "h", Generation: 1, State: pb.GroupState_GROUP_STABLE, ProtocolType: "consumer",
			Members: []*pb.GroupMember{{Id: "m"}, {Id: "n"}}}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	s.Apply(1, 1, e)
	tp := func(p int32) id.TopicPartition { return id.TopicPartition{Topic: "t", Partition: p} }
	ends := []id.Offset{7, 8, 10}
	node := func(self id.BrokerID) StateMetrics {
		return StateMetrics{View: s.View, Controls: func() bool { return self == 1 },
			Logs: func(context.Context, *state.View, []string) *groupcoord.LagLogs {
				logs := &groupcoord.LagLogs{}
				for n, end := range ends {
					logs.SetRange(tp(int32(n)), groupcoord.LogRange{End: end})
				}
				return logs
			},
			Counts: func() groupcoord.Counts {
				return groupcoord.Counts{Rebalances: map[groupcoord.RebalanceKind]int64{{Kind: "legacy", Reason: "join"}: 3},
					Gates: map[string]groupcoord.GateCount{"claim": {Times: 2, Held: 3 * time.Second}}}
			}}
	}
	for self, c := range map[id.BrokerID]struct {
		logs map[id.TopicPartition]LogMarks
		want []string
	}{
		1: {map[id.TopicPartition]LogMarks{tp(0): {2, 7}, tp(1): {0, 8}}, []string{
			`kafka_consumergroup_members{consumergroup="h"} 2`, `kafka_consumergroup_members{consumergroup="g"} 0`,
			`kafka_consumergroup_current_offset{consumergroup="g",partition="0",topic="t"} 5`,
			`kafka_consumergroup_lag{consumergroup="g",partition="0",topic="t"} 2`, `kafka_consumergroup_lag{consumergroup="g",partition="1",topic="t"} 0`,
			`kafka_consumergroup_lag_sum{consumergroup="g",topic="t"} 9`, `kafka_topic_partition_leader{partition="0",topic="t"} 1`, `kafka_topic_partition_oldest_offset{partition="0",topic="t"} 2`,
			`kafka_consumergroup_current_offset_sum{consumergroup="g",topic="t"} 17`, `kafka_topic_partition_leader_is_preferred{partition="2",topic="t"} 1`,
			`barnabas_group_rebalances_total{kind="legacy",reason="join"} 3`, `barnabas_gate_hold_seconds_sum{gate="claim"} 3`,
		}},
		2: {map[id.TopicPartition]LogMarks{tp(2): {0, 10}}, []string{
			`kafka_consumergroup_current_offset{consumergroup="g",partition="2",topic="t"} 3`,
			`kafka_topic_partition_current_offset{partition="2",topic="t"} 10`,
		}},
	} {
		reg := prometheus.NewPedanticRegistry()
		reg.MustRegister(node(self), PartitionMetrics{View: s.View, Controls: node(self).Controls, Logs: func() map[id.TopicPartition]LogMarks { return c.logs }})
		text := samples(t, reg)
		for _, want := range c.want {
			if !strings.Contains(text, want+"\n") {
				t.Errorf("node %d lacks %s:\n%s", self, want, text)
			}
		}
		if self == 2 &&
			(strings.Contains(text, "members") ||
				strings.Contains(text, "lag_sum") ||
				strings.Contains(text, "kafka_brokers") ||
				strings.Contains(text, "replica") ||
				strings.Contains(text, `current_offset{consumergroup="g",partition="0"`)) {
			t.Errorf("node 2 exports series that belong to node 1:\n%s", text)
		}
	}
	ends[2] = -1
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(node(1))
	if text := samples(t, reg); strings.Contains(text, "lag_sum") {
		t.Errorf("lag_sum is exported although one partition's lag is unknown:\n%s", text)
	}
}

// After a metadata recovery, a partition counts as offline while its leader waits for replicas that
// may have a longer log.
func TestPartitionsThatWaitAfterARecoveryAreOffline(t *testing.T) {
	s := state.New()
	apply := func(commands ...*pb.Command) {
		t.Helper()
		for _, c := range commands {
			c.Version = 1
			e, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}})
			if err != nil {
				t.Fatal(err)
			}
			if r := s.Apply(s.View().Index()+1, max(s.View().Term(), 1), e).Settled[0].Result; r.Code != pb.Code_OK {
				t.Fatal(r)
			}
		}
	}
	register := func(b int32, nonce string) *pb.Command {
		return &pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: fmt.Sprint("d", b), Nonce: nonce, WantedId: b, MinLevel: 1, MaxLevel: state.MaxLevel}}}
	}
	offline := func(want int) {
		t.Helper()
		reg := prometheus.NewPedanticRegistry()
		reg.MustRegister(StateMetrics{View: s.View})
		if text := samples(t, reg); !strings.Contains(text, fmt.Sprintf("barnabas_partitions_offline{} %d\n", want)) {
			t.Errorf("want %d offline:\n%s", want, text)
		}
	}
	apply(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}}, register(1, "a"), register(2, "a"),
		&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: "t", TopicId: make([]byte, 16),
			Assignments: []*pb.Assignment{{Replicas: []int32{1}}, {Replicas: []int32{1, 2}}}}}})
	s.Resume(0, 0, time.Now())
	apply(register(1, "b"))
	for n := range int32(2) {
		p, _ := s.View().Partition("t", n)
		apply(&pb.Command{Body: &pb.Command_ElectLeaders{ElectLeaders: &pb.ElectLeaders{Elections: []*pb.Election{{TopicId: make([]byte, 16), Partition: n, PartitionEpoch: int32(p.Epoch), Leader: 1}}}}})
		p, _ = s.View().Partition("t", n)
		if p.Leader != 1 {
			t.Fatalf("partition %d: %+v", n, p)
		}
	}
	offline(2)
	alone, _ := s.View().Partition("t", 0)
	leader, _ := s.View().Broker(1)
	apply(&pb.Command{Body: &pb.Command_AlterPartition{AlterPartition: &pb.AlterPartition{TopicId: make([]byte, 16), Broker: 1, BrokerEpoch: uint64(leader.Epoch),
		LeaderEpoch: int32(alone.LeaderEpoch), PartitionEpoch: int32(alone.Epoch), Isr: []int32{1}, Begun: true}}})
	offline(1)
}
