package console

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/partition/record"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/lagtime"
)

func TestAddPartitions(t *testing.T) {
	n := newNode(t, topic("t", 1))
	var totals []int32
	n.respond = func(req kmsg.Request) kmsg.Response {
		create, ok := req.(*kmsg.CreatePartitionsRequest)
		if !ok {
			return nil
		}
		if !create.ValidateOnly {
			totals = append(totals, create.Topics[0].Count)
		}
		return req.ResponseKind()
	}
	send := start(t, n, nil, false)
	const at = "/change/add-partitions"
	assertPage(t, "the topic", send(http.MethodGet, "/topics/t", "", ""), 200, at+"?topic=t")
	assertPage(t, "no more", send(http.MethodPost, at, "step=plan&topic=t&partitions=1", ""), 200, "enter a larger total")
	assertPage(t, "preview", send(http.MethodPost, at, "step=plan&topic=t&partitions=4", ""), 200,
		"from 1 to 4 partitions", "Add 3 partitions", "cannot be removed", "barnabas topic alter t --partitions 4")
	assertPage(t, "result", send(http.MethodPost, at, "step=do&topic=t&partitions=4", ""), 200, "has 4 partitions")
	if fmt.Sprint(totals) != "[4]" {
		t.Errorf("applied %v", totals)
	}
}

func TestUnusedTopicsPage(t *testing.T) {
	n := newNode(t, topic("idle", 1), topic("read", 1), topic("kept", 1), committed("g", "kept", 1))
	n.use(topicuse.Key{Topic: "read", Role: topicuse.Consumer}, 48*time.Hour)
	open := serve(t, n, nil)
	assertPage(t, "the link", open("/topics", ""), 200, `href="/topics?unused"`)
	assertPage(t, "the page", open("/topics?unused", ""), 200, "idle</a></th><td>unused<", "kept</a></th><td>unknown<", "!/topics/read", "--since 90d")
	assertPage(t, "a period", open("/topics?unused&since=1d", ""), 200, "/topics/read", "download&amp;since=1d")
	assertPage(t, "the file", open("/topics?unused&download", ""), 200, "topic,state,notes,", "idle,unused,,", "kept,unknown,a group committed", "!read,")
	n.uses[1] = topicuse.NodeReport{Broker: 2, Problem: "is down"}
	assertPage(t, "a broker is down", open("/topics?unused", ""), 200, "Broker 2 is down", "!<td>unused<")
}

// The largest topic comes first, although its name is beyond the first page.
func TestTopicsAreSortedBySize(t *testing.T) {
	var topics []*pb.Command
	for i := range listRows + 1 {
		topics = append(topics, topic(fmt.Sprintf("t%03d", i), 1))
	}
	n := newNode(t, topics...)
	n.respond = func(req kmsg.Request) kmsg.Response {
		var dir kmsg.DescribeLogDirsResponseDir
		for i, asked := range req.(*kmsg.DescribeLogDirsRequest).Topics {
			dir.Topics = append(dir.Topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: asked.Topic,
				Partitions: []kmsg.DescribeLogDirsResponseDirTopicPartition{{Size: int64(i)}}})
		}
		return &kmsg.DescribeLogDirsResponse{Dirs: []kmsg.DescribeLogDirsResponseDir{dir}}
	}
	assertPage(t, "by size", serve(t, n, nil)("/topics?sort=size", ""), 200, `<tbody> <tr><th scope="row"><a href="/topics/t100"`, "!t000")
}

func TestGroupsShowTheirLagInSeconds(t *testing.T) {
	n := newNode(t, topic("t", 1), committed("a", "t", 1), committed("b", "t", 1), committed("c", "t", 1))
	n.lagTimes = map[string][]lagtime.Row{
		"a": {{Topic: "t", Seconds: 7}, {Topic: "t", Age: lagtime.Unknown}},
		"b": {{Topic: "t", Seconds: 1200}, {Topic: "t", ZooKeeper: true, Seconds: 9000}},
	}
	assertPage(t, "by seconds", serve(t, n, nil)("/groups?sort=seconds", ""), 200,
		`<tbody> <tr><th scope="row"><a href="/groups/b"`, ">1,200<", ">at least 7<", "!9,000")
}

func TestHistoryOfADeletedTopicLastsForItsDeleteDelay(t *testing.T) {
	for delay, want := range map[int64]int{0: 0, 3600_000: 1} {
		n := newEditableNode(t)
		row, _ := n.View().Topic("t")
		history := OpenClientHistory(vfs.NewMem(nil), "clients.json", clock.System{}, slog.New(slog.DiscardHandler))
		history.NoteUses([]topicuse.Use{{Topic: "t", TopicID: row.ID, Role: topicuse.Producer, Activity: topicuse.At(useTime(), 0)}})
		n.do(deletion("t", delay))
		history.SampleView(n.View)
		if got := history.TopicUse(nil).Uses; len(got) != want {
			t.Errorf("with a delay of %d ms: %+v", delay, got)
		}
	}
}

func TestClientRowsClaimNoMoreThanIsKnown(t *testing.T) {
	n := newNode(t, topic("a1", 1), topic("a2", 1), topic("a3", 1), topic("a4", 1))
	n.clients, n.lastRequest = []Client{{ID: "frozen", Host: "10.0.0.1"}}, time.Now().Add(-5*time.Hour).UnixMilli()
	for _, name := range []string{"a1", "a2", "a3", "a4"} {
		n.use(topicuse.Key{Topic: name, Role: topicuse.Consumer, Client: "frozen", Format: 2}, 6*time.Hour)
	}
	open := serve(t, n, nil)
	assertPage(t, "connected but silent", open("/clients", ""), 200, "5 h ago", "!>now<", ">nothing<", `href="/clients?all=frozen&amp;q=`, "and 1 more", "!/topics/a4")
	assertPage(t, "all its topics", open("/clients?all=frozen&q=frozen+10.0.0.1", ""), 200, `href="/topics/a4"`, "!and 1 more")
	n.silent = []id.BrokerID{2}
	assertPage(t, "a broker is missing", open("/clients", ""), 200, ">unknown<", "!>nothing<")
}

func TestSettingPreviewsExplainMistakes(t *testing.T) {
	n := newEditableNode(t)
	s := n.open(nil, "")
	for _, value := range []string{"2w", "1+h"} {
		assertPage(t, value, s.preview("set-topic", "topic=t&setting=retention.ms&value="+value), 200, "add the unit s, m, h or d without a space, as in 12h or 7d.</p> <form")
	}
	assertPage(t, "min.insync.replicas", s.preview("set-topic", "topic=t&setting=min.insync.replicas&value=5"), 200, "exceeds the replication factor")
}

func TestDegradedBrokerHasItsReason(t *testing.T) {
	n := newNode(t)
	n.reports[1].Reasons = []admin.Reason{{Name: display.ReasonMinISR, Serves: true}}
	assertPage(t, "the cluster", serve(t, n, nil)("/", ""), 200, "Degraded</span> <small>(in-sync replicas)<")
}

func TestResetPreviewSaysWhereItStops(t *testing.T) {
	n := newNode(t, topic("t", 1), committed("g", "t", 0))
	n.serveLog(t, []record.Record{{Offset: 0}})
	send := start(t, n, nil, false)
	for to, want := range map[string]string{"9": "offset 9 is beyond the end; using the end offset 1", "2200-01-01": "is in the future", "latest": "!using the"} {
		got := send(http.MethodPost, "/change/reset-offsets", "step=plan&group=g&topic=t&partitions=0,0&to="+to, "")
		assertPage(t, to, got, 200, want)
		if rows := strings.Count(got.Body.String(), ">t 0<"); rows != 1 {
			t.Errorf("%s: the partition is listed %d times", to, rows)
		}
	}
}
