package kafka

import (
	"log/slog"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
)

// startIdleSession opens a session on the empty topic "t" of a real partition manager. It returns the session's next request.
func startIdleSession(t *testing.T) (*fixture, *client, *kmsg.FetchRequest) {
	f := startReal(t, func(c *Config) { c.Authorizer = authorizer.New(acl.Policy{}, slog.New(slog.DiscardHandler)) })
	f.meta.mustApply(t, createT())
	f.grant(t, onT(acl.Read, acl.Topic), onT(acl.Write, acl.Topic))
	c, req := f.dial(t), fetchOne(12, "t", 0, 0, 0)
	req.SessionEpoch = beginSession
	waitFor(t, func() bool {
		got := roundTrip[*kmsg.FetchResponse](c, req)
		req.SessionID = got.SessionID
		return got.Topics[0].Partitions[0].ErrorCode == 0
	})
	req.SessionEpoch, req.Topics = 1, nil
	if s, lent := f.sessionState(req.SessionID); s != 0 || lent {
		t.Fatalf("%d partitions are pending", s)
	}
	return f, c, req
}

func (f *fixture) sessionState(id int32) (pending int, lent bool) {
	fs := &f.handlers.partitionHandlers.sessions
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return len(fs.all[id].pending), fs.all[id].lent
}

func TestIdlePartitionLosesItsAuthorization(t *testing.T) {
	f, c, req := startIdleSession(t)
	f.grant(t)
	if got := roundTrip[*kmsg.FetchResponse](c, req); len(got.Topics) != 1 || got.Topics[0].Partitions[0].ErrorCode != kerr.TopicAuthorizationFailed.Code {
		t.Errorf("%+v", got)
	}
}

// A client may continue its session on another connection while a fetch is still waiting.
func TestConcurrentFetchesOfASession(t *testing.T) {
	f, first, req := startIdleSession(t)
	req.MinBytes, req.MaxWaitMillis = 1, 60_000
	first.send(req)
	waitFor(t, func() bool { _, lent := f.sessionState(req.SessionID); return lent })
	second, next := f.dial(t), *req
	next.SessionEpoch, next.MaxWaitMillis = 2, 0
	if got := roundTrip[*kmsg.FetchResponse](second, &next); got.ErrorCode != 0 || len(got.Topics) != 0 {
		t.Fatalf("%+v", got)
	}
	if got := produceResult(second, produceOne(8, -1, "t", 0, batch(t, "x"))); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	next.SessionEpoch = 3
	for _, got := range []*kmsg.FetchResponse{first.receive(req).(*kmsg.FetchResponse), roundTrip[*kmsg.FetchResponse](second, &next)} {
		if len(got.Topics) != 1 || got.Topics[0].Topic != "t" || len(got.Topics[0].Partitions[0].RecordBatches) == 0 {
			t.Errorf("%+v", got)
		}
	}
}

func TestListingEndsWithItsConnection(t *testing.T) {
	f, c := startWithTopicT(t, nil)
	fs := &f.handlers.partitionHandlers.sessions
	if roundTrip[*kmsg.FetchResponse](c, fetchOne(0, "t", 0, 0, 0)); fs.usage().Used != listedWeight {
		t.Errorf("%d bytes are in use", fs.usage().Used)
	}
	c.c.Close()
	waitFor(t, func() bool { return fs.usage().Used == 0 })
}

// Listings are never evicted, so they must leave space for sessions.
func TestListingsLeaveSpaceForSessions(t *testing.T) {
	var fs fetchSessions
	var first, second fetchListing
	half := fs.maxBytes() / 2 / listedWeight
	if fs.listing(&first, half) == nil || fs.listing(&second, 1) != nil {
		t.Errorf("listings hold %d of %d bytes", fs.held, fs.maxBytes())
	}
	req := fetchOne(12, "t", 0, 0, 0)
	req.SessionEpoch = beginSession
	if s, _ := fs.begin(annAtHost1, req, 0, time.Now()); s == nil {
		t.Error("no session")
	}
	if fs.listing(&first, half+1) != nil || fs.listing(&second, 1) == nil {
		t.Errorf("a listing that outgrew the limit left %d bytes in use", fs.held)
	}
}
