package partition

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestFetchChecksLastFetchedEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{})
		c.createTopic("t", 1, []int32{1, 2})
		mustProduce(t, c.leader("t", 0), "t", 0, "a")
		old := c.partitionState("t", 0).LeaderEpoch
		c.elect("t", 0, 2)
		b, current := c.leader("t", 0), c.partitionState("t", 0).LeaderEpoch
		mustProduce(t, b, "t", 0, "b")
		for _, want := range []struct {
			offset    id.Offset
			epoch     id.LeaderEpoch
			diverging *EpochEnd
			err       error
		}{
			{1, old, nil, nil},
			{2, old, &EpochEnd{Epoch: old, End: 1}, nil},
			{9, current, &EpochEnd{Epoch: current, End: 2}, nil},
			{1, current + 1, nil, ErrOffsetOutOfRange},
		} {
			req := FetchRequest{Version: 12, MinBytes: 1000, MaxWait: time.Second,
				Items: []FetchItem{{Topic: "t", Offset: want.offset, LeaderEpoch: -1, MaxBytes: 1 << 20, LastFetchedEpoch: &want.epoch}}}
			got, valid := b.m.Fetch(t.Context(), &req)[0], want.diverging == nil && want.err == nil
			if !reflect.DeepEqual(got.Diverging, want.diverging) || !errors.Is(got.Err, want.err) || (got.size() > 0) != valid || (req.Waited > 0) != valid {
				t.Errorf("offset %d, epoch %d: %+v after %v", want.offset, want.epoch, got, req.Waited)
			}
		}
	})
}
