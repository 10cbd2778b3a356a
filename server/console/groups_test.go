package console

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/admin"
)

func committed(group, topic string, offset int64) *pb.Command {
	return &pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: group, Generation: -1, Items: []*pb.OffsetItem{{Topic: topic, Offset: offset}}}}}
}

// Without a coordinator, groups are listed from the metadata, with an unknown state.
func TestGroupsWithoutACoordinator(t *testing.T) {
	n := newNode(t, topic("t", 1), committed("team/readers", "t", 5), committed("writers", "t", 7))
	open := serve(t, n, nil)
	assertPage(t, "groups", open("/groups", ""), 200, `href="/groups/team%2Freaders">team/readers</a>`, "writers", "Unknown", "offsets only")
	assertPage(t, "filtered", open("/groups?q=write", ""), 200, "writers", "!readers</a>")
	assertPage(t, "a group", open("/groups/team%2Freaders", ""), 503, "Temporarily unavailable", "broker unreachable")
	assertPage(t, "no group", open("/groups/others", ""), 404, "Unknown group others")
	assertPage(t, "no groups", serve(t, newNode(t), nil)("/groups", ""), 200, "There are no groups yet")

	restricted := serve(t, n, &admin.Access{Password: func(string, string) bool { return true }, Authorizer: authorizer.New(acl.Policy{}, slog.New(slog.DiscardHandler))})
	assertPage(t, "unauthorized list", restricted("/groups", "alice"), 200, "!writers", "There are no groups yet")
	assertPage(t, "unauthorized group", restricted("/groups/writers", "alice"), 403, "lacks the permission Describe on Group writers")
}

// GroupLogs takes the ends from the responses to ListOffsets. Every log starts at 0.
func (n *fakeNode) GroupLogs(ctx context.Context, v *state.View, groups []string) *groupcoord.LagLogs {
	logs := &groupcoord.LagLogs{}
	for _, group := range groups {
		for _, p := range positionsOf(groupcoord.MeasureLag(v, group, nil)) {
			row, exists := v.Partition(p.Topic, p.Partition)
			if !exists {
				continue
			}
			topic := kmsg.ListOffsetsRequestTopic{Topic: p.Topic, Partitions: make([]kmsg.ListOffsetsRequestTopicPartition, 1)}
			resp, _ := n.Ask(ctx, row.Leader, acl.Client{}, &kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{topic}})
			if listed, ok := resp.(*kmsg.ListOffsetsResponse); ok {
				logs.SetRange(p.TopicPartition, groupcoord.LogRange{End: id.Offset(listed.Topics[0].Partitions[0].Offset)})
			}
		}
	}
	return logs
}

// serveOffsetsAndSizes makes every partition report end offset 10 and 1000 bytes. It returns a
// counter of the offset lookups.
func (n *fakeNode) serveOffsetsAndSizes() (ends *atomic.Int64) {
	ends = &atomic.Int64{}
	n.respond = func(req kmsg.Request) kmsg.Response {
		switch req := req.(type) {
		case *kmsg.ListOffsetsRequest:
			resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
			for _, t := range req.Topics {
				result := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
				for _, p := range t.Partitions {
					ends.Add(1)
					result.Partitions = append(result.Partitions, kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, Offset: 10})
				}
				resp.Topics = append(resp.Topics, result)
			}
			return resp
		case *kmsg.DescribeLogDirsRequest:
			resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
			var dir kmsg.DescribeLogDirsResponseDir
			for _, t := range req.Topics {
				result := kmsg.DescribeLogDirsResponseDirTopic{Topic: t.Topic}
				for _, p := range t.Partitions {
					result.Partitions = append(result.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: p, Size: 1000})
				}
				dir.Topics = append(dir.Topics, result)
			}
			resp.Dirs = append(resp.Dirs, dir)
			return resp
		}
		return nil
	}
	return ends
}

// A total that depends on an unreachable broker is shown as a lower bound or as unknown.
func TestSumsWithoutABroker(t *testing.T) {
	n := newNode(t, topic("one", 1), topic("two", 2), topic("both", 1, 2), committed("g", "one", 3), committed("g", "two", 4), committed("g", "gone", 5))
	n.serveOffsetsAndSizes()
	open := serve(t, n, nil)
	for _, c := range []struct {
		silent            []id.BrokerID
		lag, note, stored string
	}{{nil, "13", "!not measured", "2.0 KB"}, {[]id.BrokerID{2}, "at least 7", "1 partition not measured", "at least 1.0 KB"}, {[]id.BrokerID{1, 2}, "unknown", "2 partitions not measured", "unknown"}} {
		n.silent = c.silent
		assertPage(t, fmt.Sprint("groups without ", c.silent), open("/groups", ""), 200, `<td class="n">`+c.lag+"</td>", c.note)
		assertPage(t, fmt.Sprint("topics without ", c.silent), open("/topics?q=both", ""), 200, `<td class="n">`+c.stored+"</td>")
	}
}

// End offsets are fetched only for the visible groups, unless the list is sorted by lag.
func TestLongListsOfGroups(t *testing.T) {
	var commands []*pb.Command
	for i := range listRows + 50 {
		name := fmt.Sprintf("%03d", i)
		commands = append(commands, topic(name, 1), committed("g"+name, name, int64(i%10)))
	}
	n := newNode(t, commands...)
	ends := n.serveOffsetsAndSizes()
	open := serve(t, n, nil)
	assertPage(t, "the first", open("/groups", ""), 200, "g000", "!g100")
	if got := ends.Swap(0); got != listRows {
		t.Errorf("asked for the ends of %d partitions", got)
	}
	assertPage(t, "by lag", open("/groups?sort=lag", ""), 200, "g140", "!g009")
	if got := ends.Load(); got != listRows+50 {
		t.Errorf("by lag: asked for the ends of %d partitions", got)
	}
}

// Expensive pages have a concurrency limit. The cluster page is exempt, so that it works during
// incidents.
func TestExpensivePagesWaitForASlot(t *testing.T) {
	n := newNode(t, topic("t", 1))
	n.serveLog(t, []record.Record{{Offset: 0}})
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, pg := range allPages {
		r := httptest.NewRequestWithContext(canceled, http.MethodGet, "/", nil)
		r.SetPathValue("topic", "t")
		v := &visit{Request: r, node: n, view: n.View(), heavy: make(semaphore, 1), values: make(semaphore, 1)}
		v.heavy <- struct{}{}
		if _, _, err := pg.show(v); errors.Is(err, context.Canceled) != (pg.name != clusterPage.name) {
			t.Errorf("%s without a free slot: %v", pg.name, err)
		}
		<-v.heavy
		v.Request = r.WithContext(t.Context())
		if _, _, err := pg.show(v); errors.Is(err, context.Canceled) || len(v.heavy) > 0 {
			t.Errorf("%s with a free slot: %v; %d slots are still held", pg.name, err, len(v.heavy))
		}
	}
}

// A group's page omits the topics that the user may not describe.
func TestGroupsHideTopics(t *testing.T) {
	secret, open := topic("secret", 1), topic("open", 1)
	member := &pb.ShareMember{}
	for _, c := range []*pb.Command{secret, open} {
		member.Assigned = append(member.Assigned, &pb.TopicPartitions{TopicId: c.GetCreateTopic().TopicId, Partitions: []int32{0}})
	}
	commands := []*pb.Command{secret, open, {Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{Group: "g", Generation: 1, ProtocolType: "share", Protocol: "simple", Share: true, State: pb.GroupState_GROUP_STABLE,
		Members: []*pb.GroupMember{{Id: "m", Client: "reader", Share: member}}}}}}
	for _, path := range []string{"/kafka-acl", "/kafka-acl/Topic", "/kafka-acl/Topic/secret"} {
		commands = append(commands, &pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{
			Path: path,
			Data: []byte(`{"version":1,"acls":[{"principal":"User:bob","permissionType":"Allow","operation":"Describe","host":"*"}]}`),
		}}})
	}
	n := newNode(t, append(commands, committed("h", "secret", 5), committed("h", "open", 1))...)
	n.respond = func(req kmsg.Request) kmsg.Response {
		if req.Key() == kmsg.DescribeGroups.Int16() {
			return &kmsg.DescribeGroupsResponse{Groups: make([]kmsg.DescribeGroupsResponseGroup, 1)}
		}
		return nil
	}
	logs := &groupcoord.LagLogs{}
	logs.SetRange(id.TopicPartition{Topic: "secret"}, groupcoord.LogRange{End: 47})
	n.history.add(1, readings{of: Lags(n.View(), logs)})
	show := serve(t, n, &admin.Access{Password: func(string, string) bool { return true },
		Authorizer: authorizer.New(acl.Policy{Open: true}, slog.New(slog.DiscardHandler))})
	assertPage(t, "bob", show("/groups/g", "bob"), 200, "reader", "open", "secret")
	assertPage(t, "alice", show("/groups/g", "alice"), 200, "reader", "open", "!secret")
	assertPage(t, "the lag for bob", show("/groups/h", "bob"), 200, "peak 42<")
	assertPage(t, "the lag for alice", show("/groups/h", "alice"), 200, "!peak")
}

func TestSentence(t *testing.T) {
	for in, want := range map[string]string{
		"member c-1-243e9d2f-3240-4473-bb44-5c58aa4acf1c (client c-1 at 127.0.0.1) joined": "Member c-1-243e9d2f (client c-1 at 127.0.0.1) joined",
		"billing_app01 (jvm at 127.0.0.1) joined":                                          "billing_app01 (jvm at 127.0.0.1) joined",
		"the session of a expired":                                                         "The session of a expired", "": "",
	} {
		if got := sentence(brief(in)); got != want {
			t.Errorf("%q: %q", in, got)
		}
	}
}
func TestLagOutliers(t *testing.T) {
	for want, lags := range map[string][]id.Offset{"[3000]": {0, 3000, 10}, "[500]": {20, 500}, "[]": {0, 0, 99}, "[401]": {100, 100, 100, 400, 401}} {
		var all []position
		for _, end := range lags {
			all = append(all, position{End: end})
		}
		isOutlier := lagOutliers(all)
		var got []int64
		for _, p := range all {
			if isOutlier(&p) {
				got = append(got, p.recordsBehind())
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%v: got %v, want %s", lags, got, want)
		}
	}
}
