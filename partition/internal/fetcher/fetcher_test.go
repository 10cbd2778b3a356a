package fetcher

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// fakeSink holds one record per byte.
type fakeSink struct {
	partition   int32
	end, synced id.Offset
	reads       atomic.Int32 // of its position
	applyTakes  time.Duration
}

func (s *fakeSink) Key() state.TopicIDPartition {
	return state.TopicIDPartition{Partition: s.partition}
}
func (s *fakeSink) NeedsSync() bool   { return s.synced < s.end }
func (s *fakeSink) Directory() int    { return 0 }
func (s *fakeSink) Throttled() bool   { return false }
func (s *fakeSink) LargestBatch() int { return 0 }

func (s *fakeSink) Position(id.BrokerID, int32) (replication.Position, bool) {
	s.reads.Add(1)
	return replication.Position{Key: s.Key(), Offset: s.synced}, true
}

func (s *fakeSink) ApplyFetch(_ replication.Position, res *replication.Response) (bool, error) {
	if res.Code != 0 {
		return false, errors.New("rejected")
	}
	time.Sleep(s.applyTakes)
	s.end += id.Offset(len(res.Records))
	return len(res.Records) > 0, nil
}

// fakeSource hands each request to the test.
type fakeSource struct {
	t         *testing.T
	requests  chan *Request
	responses chan []replication.Response
	failures  chan error
}

func (s *fakeSource) Fetch(ctx context.Context, req *Request) (Response, error) {
	s.requests <- req
	select {
	case <-ctx.Done():
		return Response{}, ctx.Err()
	case err := <-s.failures:
		return Response{}, err
	case parts := <-s.responses:
		return Response{Partitions: parts, Session: true}, nil
	}
}

// expect checks the next request, written as -partition for a removal, partition@offset for a position, and "full".
func (s *fakeSource) expect(want ...string) *Request {
	s.t.Helper()
	req := <-s.requests
	var got []string
	for _, key := range req.Removed {
		got = append(got, fmt.Sprint("-", key.Partition))
	}
	for _, pos := range req.Changed {
		got = append(got, fmt.Sprintf("%d@%d", pos.Key.Partition, pos.Offset))
	}
	slices.Sort(got)
	if req.Full {
		got = append(got, "full")
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("request %v, want %v", got, want)
	}
	return req
}

// withSession runs a test while an empty fetch of a session with two partitions is waiting.
func withSession(t *testing.T, test func(t *testing.T, pool *Pool[*fakeSink], src *fakeSource, a, b *fakeSink)) {
	synctest.Test(t, func(t *testing.T) {
		e := &env.Env{Clock: clock.System{}, Log: slog.New(slog.DiscardHandler), ReplicaFetchWait: time.Second}
		e.Start(t.Context())
		t.Cleanup(e.Wait)
		src := &fakeSource{t, make(chan *Request, 10), make(chan []replication.Response), make(chan error)}
		pool := NewPool(e, Config[*fakeSink]{Source: func(id.BrokerID, int) Source { return src }, ResponseBytes: 10, AwaitChanges: func(context.Context) {},
			Sync: func(sinks []*fakeSink) {
				for _, s := range sinks {
					s.synced = s.end
				}
			}})
		a, b := &fakeSink{partition: 0}, &fakeSink{partition: 1}
		pool.Follow(a, 1)
		src.expect("0@0", "full")
		pool.Follow(b, 1)
		src.expect("0@0", "1@0", "full")
		src.responses <- nil
		src.expect()
		test(t, pool, src, a, b)
	})
}

func TestFetchAcknowledgesSyncedRecordsAndSkipsIdlePartitions(t *testing.T) {
	withSession(t, func(t *testing.T, _ *Pool[*fakeSink], src *fakeSource, a, b *fakeSink) {
		reads := b.reads.Load()
		src.responses <- []replication.Response{{Key: a.Key(), Records: []byte("abc")}}
		src.expect("0@3")
		if b.reads.Load() != reads {
			t.Error("the idle partition was visited")
		}
		src.failures <- errors.New("connection lost")
		src.expect("0@3", "1@0", "full")
	})
}

// The source may have processed a cancelled fetch, so the partition that it removed must be sent
// again.
func TestPartitionRemovedByCancelledFetchIsResent(t *testing.T) {
	withSession(t, func(t *testing.T, pool *Pool[*fakeSink], src *fakeSource, a, _ *fakeSink) {
		src.responses <- []replication.Response{{Key: a.Key(), Code: 6}}
		if req := src.expect("-0"); req.MaxWait > 2*minBackoff {
			t.Errorf("the fetch may wait %v, beyond the backoff", req.MaxWait)
		}
		time.Sleep(minBackoff)
		pool.RefreshAll()
		src.expect("0@0")
	})
}

func TestUnfollowReturnsTheLastFetchOfTheSession(t *testing.T) {
	withSession(t, func(t *testing.T, pool *Pool[*fakeSink], src *fakeSource, a, _ *fakeSink) {
		src.responses <- nil
		sent := src.expect().Sent
		if got := pool.Unfollow(a); got[1] != sent {
			t.Errorf("last fetch %v, want %v", got, sent)
		}
		src.expect("-0")
	})
}

// Like a mirror's pool, this one has neither Config.MayOverlap nor a view of the metadata.
func TestLargeResponseIsSyncedFirstByDefault(t *testing.T) {
	withSession(t, func(t *testing.T, _ *Pool[*fakeSink], src *fakeSource, a, _ *fakeSink) {
		src.responses <- []replication.Response{{Key: a.Key(), Records: make([]byte, overlapBytes)}}
		src.expect(fmt.Sprint("0@", overlapBytes))
	})
}

func TestBusyPartitionKeepsItsResponseAndDelaysNoOther(t *testing.T) {
	withSession(t, func(t *testing.T, _ *Pool[*fakeSink], src *fakeSource, a, b *fakeSink) {
		a.applyTakes = time.Minute
		began := time.Now()
		src.responses <- []replication.Response{{Key: a.Key(), Records: []byte("abc")}, {Key: b.Key(), Records: []byte("d")}}
		if req := src.expect("-0", "1@1"); time.Since(began) > 2*applyOverdue || req.MaxWait > applyOverdue {
			t.Errorf("the next fetch was sent after %v, and may wait %v", time.Since(began), req.MaxWait)
		}
		time.Sleep(a.applyTakes)
		src.responses <- nil
		src.expect("0@3")
	})
}

func TestOverdueResponsesHaveBoundedMemory(t *testing.T) {
	withSession(t, func(t *testing.T, _ *Pool[*fakeSink], src *fakeSource, a, b *fakeSink) {
		a.applyTakes, b.applyTakes = time.Hour, time.Minute
		src.responses <- []replication.Response{{Key: a.Key(), Records: make([]byte, 11)}}
		src.expect("-0")
		src.responses <- []replication.Response{{Key: b.Key(), Records: make([]byte, 11)}}
		src.expect("1@11")
	})
}
