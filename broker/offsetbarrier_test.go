package broker

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Only OffsetFetch reads what a follower may have applied first. FindCoordinator must not wait for a disk.
func TestOnlyOffsetFetchWaitsForCommitsInProgress(t *testing.T) {
	type affects = func(*state.View, *statepb.Command) bool
	f := start(t, nil)
	waits := make(chan string, 10)
	f.deps.ProveLeading = func(context.Context) error { waits <- "leadership"; return nil }
	f.deps.ProveCurrent = func(context.Context, affects) error { waits <- "commits"; return nil }
	f.deps.AwaitReceived = func(context.Context, affects) { waits <- "received entries" }
	c := f.dial(t)
	for want, req := range map[string]kmsg.Request{
		"received entries": &kmsg.OffsetFetchRequest{Version: 0, Group: "g"},
		"commits":          &kmsg.OffsetFetchRequest{Version: 1, Group: "g"},
		"leadership":       &kmsg.FindCoordinatorRequest{Version: 1, CoordinatorType: 1, CoordinatorKey: "t"},
	} {
		roundTrip[kmsg.Response](c, req)
		if len(waits) != 1 || <-waits != want {
			t.Fatalf("%T v%d did not wait for %s alone", req, req.GetVersion(), want)
		}
	}
}

func TestOffsetFetchWaitsOnlyForItsOwnOffsets(t *testing.T) {
	set := func(path string) *statepb.Command {
		return &statepb.Command{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{Path: path}}}
	}
	multi := func(m *statepb.Multi) *statepb.Command {
		return &statepb.Command{Body: &statepb.Command_Multi{Multi: m}}
	}
	commit := func(group string) *statepb.Command {
		return &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{Group: group}}}
	}
	stage := func(group string) *statepb.Command {
		return &statepb.Command{Body: &statepb.Command_StageOffsets{StageOffsets: &statepb.StageOffsets{Offsets: &statepb.CommitOffsets{Group: group}}}}
	}
	const fetched = "/consumers/g/offsets/t/0"
	own, foreign := set(fetched), set("/consumers/other/offsets/t/0")
	v0 := &kmsg.OffsetFetchRequest{Version: 0, Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	v2 := &kmsg.OffsetFetchRequest{Version: 2, Group: "g"}
	v8 := &kmsg.OffsetFetchRequest{Version: 8, Groups: []kmsg.OffsetFetchRequestGroup{{Group: "first"}, {Group: "g"}}}
	for _, tc := range []struct {
		command        *statepb.Command
		atV0, atLaterV bool
	}{
		{own, true, true},
		{&statepb.Command{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: fetched}}}, true, true},
		{set("/consumers/g/offsets/t/1"), false, true},
		{set("/consumers/g/offsets/u/0"), false, true},
		{set("/consumers/g/ids/m"), false, false},
		{foreign, false, false},
		{multi(&statepb.Multi{Parts: []*statepb.Command{foreign, own}}), true, true},
		{multi(&statepb.Multi{Pipeline: []*statepb.PipelineStep{{Command: foreign}, {Command: own}}}), true, true},
		{multi(&statepb.Multi{Parts: []*statepb.Command{foreign}}), false, false},
		{commit("g"), true, true},
		{commit("other"), false, false},
		{stage("g"), true, true},
		{stage("other"), false, false},
		{&statepb.Command{Body: &statepb.Command_MarkersWritten{MarkersWritten: &statepb.MarkersWritten{}}}, false, false},
	} {
		for req, want := range map[*kmsg.OffsetFetchRequest]bool{v0: tc.atV0, v2: tc.atLaterV, v8: tc.atLaterV} {
			if changesFetchedOffsets(nil, tc.command, req) != want {
				t.Errorf("v%d waits for %v: %t", req.Version, tc.command, !want)
			}
		}
	}
}

func TestOffsetFetchWaitsForTheEndOfATransactionWithItsOffsets(t *testing.T) {
	st := state.New()
	apply := func(c *statepb.Command) *statepb.Result {
		c.Version = state.CommandVersion
		entry, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		r := st.Apply(st.View().Index()+1, 1, entry).Settled[0].Result
		if r.Code != statepb.Code_OK {
			t.Fatalf("%v: %v", c, r)
		}
		return r
	}
	apply(&statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}})
	apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: state.MinLevel, MaxLevel: state.MaxLevel}}})
	apply(&statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{
		Name: "t", TopicId: []byte("0123456789abcdef"), Assignments: []*statepb.Assignment{{Replicas: []int32{1}}}}}})
	producer := apply(&statepb.Command{Body: &statepb.Command_InitTransactionalId{InitTransactionalId: &statepb.InitTransactionalId{
		Id: "x", Producer: -1, Epoch: -1, TimeoutMs: 60_000}}})
	apply(&statepb.Command{Body: &statepb.Command_StageOffsets{StageOffsets: &statepb.StageOffsets{
		Id: "x", Producer: producer.Value, Epoch: int32(producer.Epoch),
		Offsets: &statepb.CommitOffsets{Group: "g", Generation: -1, Items: []*statepb.OffsetItem{{Topic: "t", Offset: 5}}}}}})

	for _, tc := range []struct {
		transaction, group string
		want               bool
	}{{"x", "g", true}, {"x", "other", false}, {"y", "g", false}} {
		end := &statepb.Command{Body: &statepb.Command_EndTransaction{EndTransaction: &statepb.EndTransaction{Id: tc.transaction}}}
		if changesFetchedOffsets(st.View(), end, &kmsg.OffsetFetchRequest{Version: 7, Group: tc.group}) != tc.want {
			t.Errorf("%+v: got %t", tc, !tc.want)
		}
	}
}
