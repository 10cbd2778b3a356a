package admin

import (
	"context"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// lagWorld has the group g with separate sides, and the topics t and u with 100 records each.
type lagWorld struct {
	*testing.T
	state *state.State
	logs  map[id.TopicPartition]LogMarks
	nowMs int64
}

func newLagWorld(t *testing.T) *lagWorld {
	w := &lagWorld{t, state.New(), map[id.TopicPartition]LogMarks{}, 1_800_000_000_000}
	w.apply(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}})
	w.apply(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel}}})
	for _, name := range []string{"t", "u"} {
		w.apply(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{
			Name: name, TopicId: []byte(strings.Repeat(name, 16)), Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}})
		w.logs[id.TopicPartition{Topic: name}] = LogMarks{HighWatermark: 100}
	}
	w.apply(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: state.GroupConfigs, Name: "g",
		Entries: []*pb.ConfigEntry{{Name: "legacy.sides", Value: "separate"}}}}})
	return w
}

func (w *lagWorld) apply(c *pb.Command) *pb.Result {
	w.Helper()
	c.Version = state.CommandVersion
	w.nowMs += 1000
	data, err := proto.Marshal(&pb.Entry{WallMs: w.nowMs, Commands: []*pb.Command{c}})
	r := w.state.Apply(w.state.View().Index()+1, 1, data).Settled[0].Result
	if err != nil || r.Code != pb.Code_OK {
		w.Fatal(c, err, r)
	}
	return r
}

func (w *lagWorld) commit(inZnode bool, topic string, offset int64) {
	c := &pb.CommitOffsets{Group: "g", Generation: -1, Items: []*pb.OffsetItem{{Topic: topic, Offset: offset}}}
	if inZnode {
		c.From = pb.OffsetOrigin_ORIGIN_ZNODE
	}
	w.apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: c}})
}

// want checks all series whose name begins with a prefix.
func (w *lagWorld) want(prefix string, want ...string) {
	w.Helper()
	logs := &groupcoord.LagLogs{}
	for tp, marks := range w.logs {
		logs.SetRange(tp, groupcoord.LogRange{End: marks.HighWatermark})
	}
	reg, yes := prometheus.NewPedanticRegistry(), func() bool { return true }
	reg.MustRegister(PartitionMetrics{View: w.state.View, Controls: yes, Logs: func() map[id.TopicPartition]LogMarks { return w.logs }},
		StateMetrics{View: w.state.View, Controls: yes, Logs: func(context.Context, *state.View, []string) *groupcoord.LagLogs { return logs },
			Timings: func() []groupcoord.LagTiming { return []groupcoord.LagTiming{{Group: "g"}} }})
	var got []string
	for line := range strings.SplitSeq(samples(w.T, reg), "\n") {
		if rest, found := strings.CutPrefix(line, prefix); found {
			got = append(got, strings.Replace(rest, `consumergroup="g",`, "", 1))
		}
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		w.Errorf("%s: %q, want %q", prefix, got, want)
	}
}

func TestStuckZooKeeperSideShowsItsOwnLag(t *testing.T) {
	w := newLagWorld(t)
	session := w.apply(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: &pb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16)}}}).Value
	for _, znode := range [][2]string{{""}, {"/ids"}, {"/ids/m", `{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":"1"}`}} {
		w.apply(&pb.Command{Origin: &pb.Origin{Session: session, AttachEpoch: 1}, Body: &pb.Command_CreateZnode{
			CreateZnode: &pb.CreateZnode{Path: state.GroupDir("g") + znode[0], Data: []byte(znode[1]), Ephemeral: znode[1] != ""}}})
	}
	w.commit(true, "t", 10)
	w.commit(false, "t", 100)
	w.want("barnabas_group_zookeeper_lag_sum", `{topic="t"} 90`)
}

func TestLeftOverZnodesAreNotInTheKafkaSidesLag(t *testing.T) {
	w := newLagWorld(t)
	w.commit(true, "u", 10)
	w.want("kafka_consumergroup_lag", `{partition="0",topic="u"} 90`, `_sum{topic="u"} 90`)
	w.commit(false, "t", 100)
	w.want("kafka_consumergroup_lag", `{partition="0",topic="t"} 0`, `_sum{topic="t"} 0`)
}

func TestTopicsWithoutLagShareASeries(t *testing.T) {
	w := newLagWorld(t)
	w.commit(false, "t", 100)
	w.commit(false, "u", 100)
	w.want("barnabas_group_lag_records", `{side="kafka",topic=""} 0`)
	w.want("barnabas_group_skipped_records_total")
	w.commit(false, "u", 60)
	w.want("barnabas_group_lag_records", `{side="kafka",topic=""} 0`, `{side="kafka",topic="u"} 40`)
}
