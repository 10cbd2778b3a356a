package kafka

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestEachRequestCallsItsOwnBarrier(t *testing.T) {
	type affects = func(*state.View, *statepb.Command) bool
	f := start(t, nil)
	calls := make(chan string, 10)
	f.deps.ProveLeading = func(context.Context) error {
		calls <- "ProveLeading"
		return errors.New("deposed")
	}
	f.deps.AwaitReceived = func(context.Context, affects) { calls <- "AwaitReceived" }
	c := f.dial(t)
	for req, want := range map[kmsg.Request]string{
		&kmsg.OffsetFetchRequest{Version: 0, Group: "g"}:                                  "AwaitReceived",
		&kmsg.OffsetFetchRequest{Version: 1, Group: "g"}:                                  "ProveLeading",
		&kmsg.FindCoordinatorRequest{Version: 1, CoordinatorType: 1, CoordinatorKey: "t"}: "ProveLeading",
	} {
		roundTrip[kmsg.Response](c, req)
		if len(calls) != 1 || <-calls != want {
			t.Fatalf("%T v%d did not call %s alone", req, req.GetVersion(), want)
		}
	}
	resp := roundTrip[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Version: 2, Group: "g"})
	if resp.ErrorCode != kerr.NotCoordinator.Code {
		t.Errorf("error code %d after a failed ProveLeading", resp.ErrorCode)
	}
}

func TestOffsetFetchV0WaitsOnlyForItsOwnOffsets(t *testing.T) {
	set := func(path string) *statepb.Command {
		return &statepb.Command{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{Path: path}}}
	}
	multi := func(m *statepb.Multi) *statepb.Command {
		return &statepb.Command{Body: &statepb.Command_Multi{Multi: m}}
	}
	commit := func(group string) *statepb.Command {
		offsets := &statepb.CommitOffsets{Group: group, Items: []*statepb.OffsetItem{{Topic: "t"}}}
		return &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: offsets}}
	}
	const fetched = "/consumers/g/offsets/t/0"
	own, foreign := set(fetched), set("/consumers/other/offsets/t/0")
	create := &statepb.Command{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: fetched}}}
	req := &kmsg.OffsetFetchRequest{Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	for command, want := range map[*statepb.Command]bool{
		own:                             true,
		create:                          true,
		foreign:                         false,
		set("/consumers/g/offsets/t/1"): false,
		set("/consumers/g/offsets/u/0"): false,
		set("/consumers/g/owners/t/0"):  false,
		commit("g"):                     true,
		commit("other"):                 false,

		multi(&statepb.Multi{Parts: []*statepb.Command{foreign, own}}):           true,
		multi(&statepb.Multi{Pipeline: []*statepb.PipelineStep{{Command: own}}}): true,
		multi(&statepb.Multi{Parts: []*statepb.Command{foreign}}):                false,
	} {
		if writesFetchedZnode(command, req) != want {
			t.Errorf("it waits for %v: %t", command, !want)
		}
	}
}
