package kafka

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestSlowRequests(t *testing.T) {
	const s = time.Second
	f := start(t, func(c *Config) { c.SlowRequest = 2 * s })
	c, begun := &conn{srv: f.Server}, time.Now()
	for _, r := range []struct {
		what               string
		api                kmsg.Key
		arrived, took, own time.Duration
		spent              spent
		want               string // suffix of the log line; empty if none is expected
	}{
		{"quick", kmsg.Produce, 0, s, s, spent{disk: s}, ""},
		{"replicated while queued", kmsg.Produce, 0, 6 * s, 0, spent{disk: 2 * s, followers: 3 * s}, "took=6s queue=1s disk=2s followers=3s other=0s"},
		{"the metadata log", kmsg.CreateTopics, 10 * s, 4 * s, 3 * s, spent{}, "took=4s queue=1s disk=0s followers=0s other=3s"},
		{"a long poll", kmsg.Fetch, 20 * s, 9 * s, 9 * s, spent{parked: 9 * s}, ""},
		{"queued behind a long poll", kmsg.Metadata, 21 * s, 8 * s, 0, spent{}, ""},
		{"a long poll and a slow disk", kmsg.Fetch, 30 * s, 9 * s, 9 * s, spent{parked: 6 * s, disk: 3 * s}, "took=3s queue=0s disk=3s followers=0s other=0s"},
		{"a rebalance", kmsg.JoinGroup, 40 * s, 9 * s, 9 * s, spent{}, ""},
	} {
		c.observe(&call{api: f.apis[int16(r.api)], arrived: begun.Add(r.arrived), handlingTime: r.own, spent: r.spent}, nil, r.took)
		if got := strings.Join(f.logs.take(), "\n"); (got == "") != (r.want == "") || !strings.HasSuffix(got, r.want) {
			t.Errorf("%s: %q, want %q", r.what, got, r.want)
		}
	}
}

func fetchedWith(codes ...int16) *fetchResponse {
	resp := kmsg.NewPtrFetchResponse()
	for _, code := range codes {
		resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Partitions: []kmsg.FetchResponseTopicPartition{{}, {ErrorCode: code}}})
	}
	return &fetchResponse{FetchResponse: resp}
}

func TestFirstError(t *testing.T) {
	f := start(t, nil)
	for want, resp := range map[int16]kmsg.Response{0: fetchedWith(0, 0), 6: fetchedWith(0, 6, 1), 27: &kmsg.HeartbeatResponse{ErrorCode: 27},
		29: &shareFetchResponse{ShareFetchResponse: &kmsg.ShareFetchResponse{ErrorCode: 29}}} {
		if got := f.apis[resp.Key()].firstError(resp); got != want {
			t.Errorf("%T: %d, want %d", resp, got, want)
		}
	}
	for _, a := range f.apis {
		if a.errors.code < 0 && a.errors.lists == nil {
			t.Errorf("no errors of %s would be counted", a.name)
		}
	}
}

func TestObservingAllocatesNothing(t *testing.T) {
	f := start(t, func(c *Config) { c.SlowRequest = time.Second })
	resp := fetchedWith(0, 0, 0)
	c, cl := &conn{srv: f.Server}, &call{api: f.apis[resp.Key()], arrived: time.Now()}
	if n := testing.AllocsPerRun(1000, func() { c.observe(cl, resp, time.Millisecond) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
