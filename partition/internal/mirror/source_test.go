package mirror

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/fetcher"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

type requestorFunc func(kmsg.Request) kmsg.Response

func (f requestorFunc) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	return f(req), nil
}

func fetchOnce(t *testing.T, s *kafkaSource, r route, broker requestorFunc) {
	s.broker, s.route = broker, func(state.TopicIDPartition) (route, bool) { return r, true }
	if _, err := s.Fetch(t.Context(), &fetcher.Request{Changed: []replication.Position{{}}}); err != nil {
		t.Fatal(err)
	}
}

func TestTopicsWithoutIDsAreFetchedByName(t *testing.T) {
	for r, byName := range map[route]bool{{}: true, {topicID: [16]byte{1}}: false} {
		var version int16
		fetchOnce(t, &kafkaSource{}, r, func(req kmsg.Request) kmsg.Response {
			version = req.MaxVersion()
			return req.ResponseKind()
		})
		if (version == 12) != byName {
			t.Errorf("topic ID %v: up to version %d", r.topicID, version)
		}
	}
}

func TestResponseSizeFollowsTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &kafkaSource{maxBytes: initialResponseBytes}
		for _, link := range []struct{ bytesPerSecond, want int }{{1 << 30, responseBytes}, {512 << 10, 1 << 20}, {1 << 10, minFetchBytes}} {
			fetchOnce(t, s, route{topicID: [16]byte{1}}, func(req kmsg.Request) kmsg.Response {
				size := req.(*kmsg.FetchRequest).MaxBytes
				time.Sleep(time.Duration(size) * time.Second / time.Duration(link.bytesPerSecond))
				return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{{RecordBatches: make([]byte, size)}}}}}
			})
			if s.maxBytes != link.want {
				t.Errorf("%+v: %d bytes", link, s.maxBytes)
			}
		}
	})
}

func responseOf(version int16, size int32) *kmsg.FetchResponse {
	return &kmsg.FetchResponse{Version: version, Topics: []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{{RecordBatches: make([]byte, size)}}}}}
}

func TestResponsesGrowGraduallyIfAQuotaWouldDelayThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &kafkaSource{maxBytes: initialResponseBytes}
		fetchOnce(t, s, route{}, func(kmsg.Request) kmsg.Response { return responseOf(7, initialResponseBytes) })
		if s.maxBytes != 2*initialResponseBytes {
			t.Errorf("the second response may have %d bytes", s.maxBytes)
		}
	})
}

func TestThrottledFetchWaitsAndShrinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := &kafkaSource{maxBytes: responseBytes}, time.Now()
		for range 2 {
			fetchOnce(t, s, route{}, func(kmsg.Request) kmsg.Response { return &kmsg.FetchResponse{Version: 8, ThrottleMillis: 1000} })
		}
		if s.maxBytes != responseBytes/4 || time.Since(began) != time.Second {
			t.Errorf("after %v the next response may have %d bytes", time.Since(began), s.maxBytes)
		}
	})
}
