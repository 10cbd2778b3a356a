package kafka

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
)

// useLog collects what a server passes to Config.Used.
type useLog struct {
	mu   sync.Mutex
	uses []topicuse.Use
}

func (l *useLog) configure(c *Config) {
	c.Used = func(uses []topicuse.Use) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.uses = append(l.uses, uses...)
	}
}

func (l *useLog) take() (uses []topicuse.Use) {
	l.mu.Lock()
	defer l.mu.Unlock()
	uses, l.uses = l.uses, nil
	return uses
}

// expect makes the server report, and compares the uses since the last call.
func (l *useLog) expect(t *testing.T, f *fixture, want ...string) {
	t.Helper()
	f.ReportTopicUse()
	var got []string
	for _, u := range l.take() {
		got = append(got, fmt.Sprintf("%s %s group=%s acks=%d v%d codecs=%b bytes=%d",
			u.Topic, u.Role, u.Group, u.Acks, u.Format, u.Codecs, u.Bytes.Current+u.Bytes.Previous))
		if u.Host != "127.0.0.1" || u.Principal != anonymous || u.Client == "" || u.Last == 0 {
			t.Errorf("incomplete: %+v", u)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTopicUse(t *testing.T) {
	var log useLog
	f := startReal(t, func(c *Config) {
		log.configure(c)
		c.Authorizer = authorizer.New(acl.Policy{SuperUsers: []string{"User:root"}}, slog.New(slog.DiscardHandler))
	})
	f.meta.mustApply(t, createT())
	c := f.dial(t)
	produceResult(c, produceOne(9, 1, "t", 0, batch(t, "denied")))
	roundTrip[*kmsg.FetchResponse](c, fetchOne(12, "t", 0, 0, 0))
	if _, err := f.Ask(t.Context(), acl.Client{Principal: "User:root"}, "console", fetchOne(12, "t", 0, 0, 0)); err != nil {
		t.Fatal(err)
	}
	log.expect(t, f)

	f.grant(t, onT(acl.Read, acl.Topic), onT(acl.Write, acl.Topic), permission{acl.Write, acl.Topic, "missing"})
	waitFor(t, func() bool {
		return roundTrip[*kmsg.FetchResponse](c, fetchOne(3, "t", 0, 0, 0)).Topics[0].Partitions[0].ErrorCode == 0
	})
	plain, zipped := batch(t, "a"), batchOf(t, record.Gzip, record.Record{Value: []byte("b")})
	produceResult(c, produceOne(9, 1, "t", 0, plain))
	produceResult(c, produceOne(9, -1, "t", 0, zipped))
	produceResult(c, produceOne(9, -1, "missing", 0, plain))
	log.expect(t, f, "t consumer group= acks=0 v1 codecs=0 bytes=0",
		fmt.Sprint("t producer group= acks=-1 v2 codecs=10 bytes=", len(zipped)), fmt.Sprint("t producer group= acks=1 v2 codecs=1 bytes=", len(plain)))
	log.expect(t, f)

	// An incremental fetch of an idle partition names no topic.
	req := fetchOne(12, "t", 2, 0, 0)
	req.SessionEpoch = beginSession
	req.SessionID = roundTrip[*kmsg.FetchResponse](c, req).SessionID
	log.expect(t, f, "t consumer group= acks=0 v2 codecs=0 bytes=0")
	if pending, _ := f.sessionState(req.SessionID); pending != 0 {
		t.Fatalf("%d partitions are pending", pending)
	}
	req.SessionEpoch, req.Topics = 1, nil
	roundTrip[*kmsg.FetchResponse](c, req)
	log.expect(t, f, "t consumer group= acks=0 v2 codecs=0 bytes=0")
	log.expect(t, f)

	// The end of a connection reports it.
	roundTrip[*kmsg.FetchResponse](c, fetchOne(12, "t", 0, 0, 0))
	c.c.Close()
	waitFor(t, func() bool { return f.Connections() == 0 })
	log.expect(t, f, fmt.Sprint("t consumer group= acks=0 v2 codecs=0 bytes=", len(plain)+len(zipped)))
}

func TestTopicUseOfGroups(t *testing.T) {
	var log useLog
	f := start(t, log.configure)
	f.meta.mustApply(t, createT())
	c := f.dial(t)
	offsets := kmsg.NewPtrOffsetFetchRequest()
	offsets.Version, offsets.Group, offsets.Topics = 5, "g", []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}
	roundTrip[*kmsg.OffsetCommitResponse](c, commitRequest(5, "", -1))
	log.expect(t, f, "t offsets group=g acks=0 v2 codecs=0 bytes=0")
	roundTrip[*kmsg.OffsetFetchResponse](c, offsets) // as a monitor does
	log.expect(t, f)
	joinAs(c, 5, nil)
	roundTrip[*kmsg.OffsetFetchResponse](c, offsets)
	log.expect(t, f, "t offsets group=g acks=0 v2 codecs=0 bytes=0")
}

// countingCall returns a request on a connection that is not served.
func countingCall(f *fixture, clientID string) *call {
	c := &conn{srv: f.Server}
	c.topicUse.conn = c
	return &call{clientID: clientID, version: 12, arrived: time.Now(), topicUse: &c.topicUse}
}

func TestCountingTopicUseDoesNotAllocate(t *testing.T) {
	f := start(t, nil)
	f.meta.mustApply(t, createT())
	c, v := countingCall(f, strings.Repeat("x", 1000)), f.meta.View()
	appends := []partition.AppendItem{{Topic: "t", Records: batch(t, "a")}, {Topic: "missing"}}
	items, results := []partition.FetchItem{{Topic: "t"}, {Topic: "t"}, {Topic: "missing"}}, make([]partition.FetchResult, 3)
	inSession := &sessionFetch{fetchSession: &fetchSession{}}
	requests := func() {
		c.countProduce(v, appends, -1)
		c.countFetch(v, items, results, inSession)
		c.countForGroup(v, topicuse.GroupOffsets, "g", "t", 0)
	}
	requests()
	if n := testing.AllocsPerRun(100, requests); n != 0 {
		t.Errorf("%v allocations", n)
	}
	if c.topicUse.report(counterIdleTime); len(c.topicUse.callers) != 2 {
		t.Errorf("a report has left %d callers, so the next requests would allocate", len(c.topicUse.callers))
	}
}

func TestConnectionWithManyClientIDsKeepsFewCounters(t *testing.T) {
	var log useLog
	f := start(t, log.configure)
	f.meta.mustApply(t, createT())
	c := countingCall(f, "")
	for n := range 1000 {
		c.clientID = fmt.Sprint("client-", n)
		c.countProduce(f.meta.View(), []partition.AppendItem{{Topic: "t"}}, 1)
	}
	if kept, reported := len(c.topicUse.callers), len(log.take()); kept > maxCallers || kept+reported != 1000 {
		t.Errorf("%d client IDs are kept and %d reported", kept, reported)
	}
}
