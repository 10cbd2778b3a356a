package kafka

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestLagsAreSentOnRequestAndFollowWhatGroupsRead(t *testing.T) {
	const partitions = 100
	topic, logs := &statepb.CreateTopic{Name: "wide", TopicId: []byte("0123456789abcdef")}, &groupcoord.LagLogs{}
	for n := range int32(partitions) {
		topic.Assignments = append(topic.Assignments, &statepb.Assignment{Replicas: []int32{1}})
		logs.SetRange(id.TopicPartition{Topic: "wide", Partition: n}, groupcoord.LogRange{End: 10})
	}
	f := start(t, nil)
	f.deps.GroupLogs = func(context.Context, *state.View, []string) *groupcoord.LagLogs { return logs }
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: topic}})
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{"a", "b"}
	for _, group := range req.Groups {
		f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{Group: group, Generation: -1,
			Items: []*statepb.OffsetItem{{Topic: "wide", Partition: 7, Offset: 4}}}}})
	}
	describe := func(clientID string) (rows map[string][]lag.Row, size int) {
		cl, err := kgo.NewClient(kgo.SeedBrokers(f.addr), kgo.ClientID(clientID))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
		if err != nil {
			t.Fatal(err)
		}
		rows = map[string][]lag.Row{}
		for _, g := range resp.Groups {
			if data, tagged := kafkaext.Value(&g.UnknownTags, kafkaext.LagTag); tagged {
				var reported []lag.Row
				if err := json.Unmarshal(data, &reported); err != nil {
					t.Fatal(err)
				}
				rows[g.Group], size = reported, size+len(data)
			}
		}
		return rows, size
	}
	if _, size := describe(kafkaext.CLIID); size > 0 {
		t.Errorf("a client that did not ask got %d bytes", size)
	}
	rows, size := describe(kafkaext.LagID)
	if size > 12*partitions {
		t.Errorf("two offsets take %d bytes", size)
	}
	lag.Expand(rows)
	for _, group := range req.Groups {
		var total lag.Total
		for _, r := range rows[group] {
			total.Add(r.Lag())
		}
		if total != (lag.Total{Records: 6, Omitted: 990}) || len(rows[group]) != partitions {
			t.Errorf("%s: %+v in %d partitions", group, total, len(rows[group]))
		}
	}
}
