package broker

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A program that was written against 0.9.0 may set them, and rely on their calls.
func TestOffsetFetchCallsDeprecatedDependencies(t *testing.T) {
	type affects = func(*state.View, *statepb.Command) bool
	f := start(t, nil)
	calls := make(chan string, 10)
	note := func(name string, selects affects) {
		calls <- name
		if !selects(nil, &statepb.Command{}) {
			t.Errorf("%s would not wait for a command", name)
		}
	}
	f.deps.ProveLeading = func(context.Context) error {
		calls <- "ProveLeading"
		return nil
	}
	f.deps.ProveCurrent = func(_ context.Context, selects affects) error {
		note("ProveCurrent", selects)
		return errors.New("deposed")
	}
	f.deps.AwaitReceived = func(_ context.Context, selects affects) { note("AwaitReceived", selects) }
	c := f.dial(t)
	for want, req := range map[string]kmsg.Request{
		"AwaitReceived": &kmsg.OffsetFetchRequest{Version: 0, Group: "g"},
		"ProveCurrent":  &kmsg.OffsetFetchRequest{Version: 1, Group: "g"},
		"ProveLeading":  &kmsg.FindCoordinatorRequest{Version: 1, CoordinatorType: 1, CoordinatorKey: "t"},
	} {
		roundTrip[kmsg.Response](c, req)
		if len(calls) != 1 || <-calls != want {
			t.Fatalf("%T v%d did not call %s alone", req, req.GetVersion(), want)
		}
	}
	resp := roundTrip[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Version: 2, Group: "g"})
	if resp.ErrorCode != kerr.NotCoordinator.Code {
		t.Errorf("error code %d after a failed ProveCurrent", resp.ErrorCode)
	}
}
