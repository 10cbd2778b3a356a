package fetcher

import (
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

func records(s *fakeSink, n int, highWatermark id.Offset) []replication.Response {
	return []replication.Response{{Key: s.Key(), Records: make([]byte, n), HighWatermark: highWatermark}}
}

// withBacklog runs a test while partition a is at offset 3 of 9, and both fetchers wait for a response.
func withBacklog(t *testing.T, test func(t *testing.T, pool *Pool[*fakeSink], inSync, backlog *fakeSource, a, b *fakeSink)) {
	withSession(t, func(t *testing.T, pool *Pool[*fakeSink], inSync *fakeSource, a, b *fakeSink) {
		backlog := &fakeSource{t, make(chan *Request, 10), make(chan []replication.Response), make(chan error)}
		pool.cfg.BacklogSource = func(id.BrokerID, int) Source { return backlog }
		pool.fetchers[route{leader: 1}].cfg = pool.cfg
		inSync.responses <- records(a, 3, 9)
		inSync.expect("-0")
		backlog.expect("0@3", "full")
		inSync.responses <- nil
		inSync.expect()
		test(t, pool, inSync, backlog, a, b)
	})
}

func TestBacklogDelaysNoInSyncReplica(t *testing.T) {
	withBacklog(t, func(t *testing.T, _ *Pool[*fakeSink], inSync, backlog *fakeSource, a, b *fakeSink) {
		inSync.responses <- records(b, 1, 0)
		inSync.expect("1@1")
		backlog.responses <- records(a, 3, 9)
		backlog.expect("0@6")
		backlog.responses <- records(a, 3, 9)
		backlog.expect("-0")
		inSync.expect("0@9", "1@1") // it repeats the fetch that was interrupted
	})
}

func TestReplicaLeavesAgainOnlyAfterItWasInSync(t *testing.T) {
	withBacklog(t, func(t *testing.T, _ *Pool[*fakeSink], inSync, backlog *fakeSource, a, _ *fakeSink) {
		backlog.responses <- records(a, 6, 9)
		backlog.expect("-0")
		backlog.responses <- nil
		inSync.expect("0@9")
		inSync.responses <- records(a, 1, 11)
		inSync.expect("0@10")
		inSync.responses <- records(a, 1, 11)
		inSync.expect("0@11")
		inSync.responses <- records(a, 1, 11)
		inSync.expect("0@12")
		inSync.responses <- records(a, 1, 99)
		inSync.expect("-0")
		backlog.expect("0@13")
	})
}

func TestReplicaAdvancesWithoutTheBacklogConnection(t *testing.T) {
	withBacklog(t, func(t *testing.T, _ *Pool[*fakeSink], inSync, backlog *fakeSource, a, _ *fakeSink) {
		backlog.failures <- errors.New("too many open files")
		inSync.expect("0@3")
		inSync.responses <- records(a, 3, 9)
		inSync.expect("-0")
		backlog.expect("0@6", "full")
	})
}

func TestUnfollowReportsTheLastFetchOfAMovedPartition(t *testing.T) {
	withBacklog(t, func(t *testing.T, pool *Pool[*fakeSink], inSync, _ *fakeSource, _, b *fakeSink) {
		inSync.responses <- nil
		covering := inSync.expect().Sent
		inSync.responses <- records(b, 1, 9)
		inSync.expect("-1")
		last := pool.Unfollow(b)
		if last[1] < covering {
			t.Errorf("last fetch %v, but the one at %v covered the partition", last, covering)
		}
	})
}

// On a full link, the live fetcher's responses grow. The backlog then gets one fetch for each.
func TestBacklogTakesTurnsWithLargeLiveResponses(t *testing.T) {
	withBacklog(t, func(t *testing.T, _ *Pool[*fakeSink], inSync, backlog *fakeSource, a, b *fakeSink) {
		liveResponse := func(bytes int) *Request {
			inSync.responses <- records(b, bytes, 0)
			return <-inSync.requests
		}
		backlogFetchesAgain := func() bool {
			backlog.responses <- records(a, 1, 99)
			synctest.Wait()
			return len(backlog.requests) > 0
		}
		if next := liveResponse(overlapBytes); next.MaxWait != 0 {
			t.Errorf("the backlog may wait for a live fetch that waits %v for new records", next.MaxWait)
		}
		if !backlogFetchesAgain() {
			t.Fatal("the backlog was not permitted a fetch")
		}
		backlog.expect("0@4")
		if backlogFetchesAgain() {
			t.Fatal("the backlog fetched twice for one large live response")
		}
		liveResponse(overlapBytes)
		backlog.expect("0@5")
		if next := liveResponse(overlapBytes - 1); next.MaxWait == 0 {
			t.Error("the live fetcher polls after a small response")
		}
		for range 3 {
			if !backlogFetchesAgain() {
				t.Fatal("the backlog is limited after a small live response")
			}
			<-backlog.requests
		}
	})
}

func TestBacklogDoesNotWaitForALiveFetcherThatFails(t *testing.T) {
	withBacklog(t, func(t *testing.T, _ *Pool[*fakeSink], inSync, backlog *fakeSource, a, b *fakeSink) {
		inSync.responses <- records(b, overlapBytes, 0)
		<-inSync.requests
		backlog.responses <- records(a, 1, 99)
		backlog.expect("0@4")
		backlog.responses <- records(a, 1, 99)
		inSync.failures <- errors.New("connection reset")
		backlog.expect("0@5")
	})
}

func TestLiveFetcherWithoutABacklogWaitsForNewRecords(t *testing.T) {
	withSession(t, func(t *testing.T, _ *Pool[*fakeSink], src *fakeSource, a, _ *fakeSink) {
		src.responses <- records(a, overlapBytes, 0)
		if next := <-src.requests; next.MaxWait == 0 {
			t.Error("it polls after a large response")
		}
	})
}
