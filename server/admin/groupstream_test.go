package admin

import (
	"context"
	"fmt"
	"io"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// scraperOfGroups serves a cluster with a topic of 50 partitions, which 100 abandoned groups, one with an
// unusual name and the live group "z" have read.
func scraperOfGroups(t *testing.T, stream *GroupStream, moreGroups ...string) func(query string) string {
	topic := &pb.CreateTopic{Name: "t", TopicId: make([]byte, 16)}
	logs, items := map[id.TopicPartition]LogMarks{}, []*pb.OffsetItem{}
	for p := range int32(50) {
		topic.Assignments = append(topic.Assignments, &pb.Assignment{Replicas: []int32{1}})
		items = append(items, &pb.OffsetItem{Topic: "t", Partition: p, Offset: 123456789})
		logs[id.TopicPartition{Topic: "t", Partition: p}] = LogMarks{HighWatermark: 123456791}
	}
	commit := func(group, member string, generation int32) *pb.Command {
		return &pb.Command{Version: 1, Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: group, Member: member, Generation: generation, Items: items}}}
	}
	commands := []*pb.Command{
		{Version: 1, Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}},
		{Version: 1, Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel}}},
		{Version: 1, Body: &pb.Command_CreateTopic{CreateTopic: topic}},
		{Version: 1, Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{Group: "z", Generation: 1, State: pb.GroupState_GROUP_STABLE, ProtocolType: "consumer", Members: []*pb.GroupMember{{Id: "m"}}}}},
		commit("z", "m", 1), commit(`é "quoted" \`, "", -1),
	}
	for i := range 100 {
		commands = append(commands, commit(fmt.Sprint("abandoned-", i), "", -1))
	}
	for _, group := range moreGroups {
		commands = append(commands, commit(group, "", -1))
	}
	entry, err := proto.Marshal(&pb.Entry{Commands: commands})
	if err != nil {
		t.Fatal(err)
	}
	s, yes := state.New(), func() bool { return true }
	s.Apply(1, 1, entry)
	few, more := prometheus.NewRegistry(), prometheus.NewRegistry()
	ranges := &groupcoord.LagLogs{}
	for tp, marks := range logs {
		ranges.SetRange(tp, groupcoord.LogRange{End: marks.HighWatermark})
	}
	few.MustRegister(StateMetrics{View: s.View, Stream: stream,
		Logs: func(context.Context, *state.View, []string) *groupcoord.LagLogs { return ranges },
		Timings: func() []groupcoord.LagTiming {
			return []groupcoord.LagTiming{{Group: "z", Topic: "t", Kind: groupcoord.SharedSide, Seconds: 7, IsLowerBound: true, Skipped: 3}}
		}})
	more.MustRegister(PartitionMetrics{View: s.View, Stream: stream, Controls: yes, Logs: func() map[id.TopicPartition]LogMarks { return logs }})
	serve := New(Config{Metrics: few, Partitions: more, PartitionsByDefault: yes, Groups: stream}).metrics()
	return func(query string) string {
		w := httptest.NewRecorder()
		serve(w, httptest.NewRequest("GET", "/metrics"+query, nil))
		return w.Body.String()
	}
}

func TestStreamedSeriesMatchTheRegistry(t *testing.T) {
	streamed, gathered := scraperOfGroups(t, &GroupStream{}), scraperOfGroups(t, nil)
	for _, query := range []string{"?partitions=true", "?partitions=false"} {
		got, want := slices.Sorted(strings.Lines(streamed(query))), slices.Sorted(strings.Lines(gathered(query)))
		if !slices.Equal(got, want) || len(got) < 300 {
			t.Errorf("%s: the %d streamed lines differ from the registry's %d", query, len(got), len(want))
		}
	}
	allocations := func(scrape func(string) string) float64 {
		return testing.AllocsPerRun(1, func() { scrape("?partitions=true") })
	}
	if got, registry := allocations(streamed), allocations(gathered); got > registry/4 {
		t.Errorf("%v allocations, and %v through the registry", got, registry)
	}
}

// The node's registry limits the duration of a collection, which must therefore not grow with the number of groups.
func TestGroupsAreMeasuredAfterTheCollection(t *testing.T) {
	stream, registry, measured := &GroupStream{}, prometheus.NewRegistry(), 0
	registry.MustRegister(StateMetrics{View: state.New().View, Stream: stream, Timings: func() []groupcoord.LagTiming {
		measured++
		return nil
	}})
	err := stream.writeAfter(func() error {
		_, err := registry.Gather()
		if measured > 0 {
			t.Error("the collector has measured the groups")
		}
		return err
	}, io.Discard, false)
	if err != nil || measured != 1 {
		t.Errorf("measured %d times: %v", measured, err)
	}
}

func TestDefaultScrapeIsBoundedAndHasEveryLag(t *testing.T) {
	text := scraperOfGroups(t, &GroupStream{MaxOffsets: 120})("")
	for series, want := range map[string]int{
		"kafka_consumergroup_lag{":                                                100,
		`kafka_consumergroup_lag{consumergroup="z"`:                               50,
		"kafka_consumergroup_lag_sum{":                                            102,
		`kafka_consumergroup_lag_sum{consumergroup="abandoned-99",topic="t"} 100`: 1,
		"barnabas_partition_metrics_omitted_groups 100\n":                         1,
	} {
		if got := strings.Count(text, series); got != want {
			t.Errorf("%d series %s, want %d", got, series, want)
		}
	}
}

func TestLongGroupIDsAreShortenedAndStayDistinct(t *testing.T) {
	long := strings.Repeat("é", 16_000)
	series := map[string]bool{}
	for line := range strings.Lines(scraperOfGroups(t, &GroupStream{}, long+"a", long+"b")("?partitions=true")) {
		if len(line) > 2*maxLabel || !utf8.ValidString(line) {
			t.Fatalf("a line of %d bytes: %.300q", len(line), line)
		}
		if strings.HasPrefix(line, `kafka_consumergroup_lag{consumergroup="éé`) {
			series[line] = true
		}
	}
	if len(series) != 100 {
		t.Errorf("%d series for two groups with 50 partitions", len(series))
	}
}
