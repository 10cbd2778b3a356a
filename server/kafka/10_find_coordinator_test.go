package kafka

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestIsolatedCoordinatorDoesNotNameItself(t *testing.T) {
	f := start(t, nil)
	f.deps.ProveLeading = func(context.Context) error { return errors.New("no quorum") }
	c := f.dial(t)
	for _, v := range versions(findCoordinatorAPI.max) {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.Version, req.CoordinatorType, req.CoordinatorKey, req.CoordinatorKeys = v, int8(v%2), "g", []string{"g"}
		got := roundTrip[*kmsg.FindCoordinatorResponse](c, req)
		code, named := got.ErrorCode, got.NodeID
		if v >= 4 {
			code, named = got.Coordinators[0].ErrorCode, got.Coordinators[0].NodeID
		}
		if code != kerr.CoordinatorNotAvailable.Code || named != -1 {
			t.Errorf("v%d: error %d and broker %d, want COORDINATOR_NOT_AVAILABLE and none", v, code, named)
		}
	}
}
