package kafka

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/server/kafka/quota"
)

// setQuota gives one entity one quota; without a name it is the default.
func setQuota(c *client, typ, name string, kind quota.Kind, rate float64) {
	c.t.Helper()
	e := kmsg.AlterClientQuotasRequestEntryEntity{Type: typ}
	if name != "" {
		e.Name = &name
	}
	got := roundTrip[*kmsg.AlterClientQuotasResponse](c, &kmsg.AlterClientQuotasRequest{Version: 1, Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{e}, Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: string(kind), Value: rate}},
	}}})
	if got.Entries[0].ErrorCode != 0 {
		c.t.Fatalf("%+v", got)
	}
}

// A client over its quota gets an immediate response with a throttle time, and its connection is
// muted for that long. Other clients are unaffected.
func TestClientsOverQuotaAreThrottled(t *testing.T) {
	const rate, window = 100_000, 100 * time.Millisecond
	large := strings.Repeat("x", 50_000) // half a second's worth
	topics := func(names ...string) *kmsg.CreateTopicsRequest {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Version = 5 // predates THROTTLING_QUOTA_EXCEEDED
		for _, n := range names {
			topic := kmsg.NewCreateTopicsRequestTopic()
			topic.Topic, topic.NumPartitions, topic.ReplicationFactor = n, 5, 1
			req.Topics = append(req.Topics, topic)
		}
		return req
	}
	for kind, tt := range map[quota.Kind]struct {
		rate float64
		req  kmsg.Request
	}{
		quota.Produced:    {rate, produceOne(8, -1, "t", 0, batch(t, large))},
		quota.Consumed:    {rate, fetchOne(4, "t", 0, 0, 1)},
		quota.Mutations:   {10, topics("a")},
		quota.RequestTime: {0.000001, &kmsg.MetadataRequest{Version: 9}}, // any request exceeds this rate
	} {
		t.Run(string(kind), func(t *testing.T) {
			f := start(t, func(c *Config) { c.Quotas = Quotas{Window: window, MutationWindow: window} })
			f.meta.mustApply(t, createT())
			admin := f.dial(t)
			if got := produceResult(admin, produceOne(8, -1, "t", 0, batch(t, large))); got.ErrorCode != 0 {
				t.Fatalf("%+v", got)
			}
			setQuota(admin, quotaClient, "greedy", kind, tt.rate)
			greedy := f.dial(t)
			begun := time.Now()
			greedy.corr++
			greedy.write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("greedy")).AppendRequest(nil, tt.req, greedy.corr))
			throttleMs, _ := greedy.receive(tt.req).(kmsg.ThrottleResponse).Throttle()
			if throttleMs < 50 {
				t.Fatalf("throttle time %d ms, want at least 50", throttleMs)
			}
			next := kmsg.NewPtrApiVersionsRequest()
			greedy.send(next)
			if other := roundTrip[*kmsg.ApiVersionsResponse](f.dial(t), next); other.ThrottleMillis != 0 {
				t.Errorf("another client was throttled for %d ms", other.ThrottleMillis)
			}
			greedy.receive(next)
			if took := time.Since(begun); took < time.Duration(throttleMs)*time.Millisecond {
				t.Errorf("unmuted after %v, but the throttle time was %d ms", took, throttleMs)
			}
		})
	}
}

// Connections with the same client ID share a quota, and get no records while it is exhausted.
func TestOneQuotaForManyConnections(t *testing.T) {
	f := start(t, func(c *Config) { c.Quotas = Quotas{Window: 100 * time.Millisecond} })
	f.meta.mustApply(t, createT())
	admin := f.dial(t)
	if got := produceResult(admin, produceOne(8, -1, "t", 0, batch(t, strings.Repeat("x", 50_000)))); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	setQuota(admin, quotaClient, "greedy", quota.Consumed, 50_000)
	begun, got, throttleMs := time.Now(), 0, int32(0)
	const connections = 8
	for range connections {
		c, req := f.dial(t), fetchOne(4, "t", 0, 0, 1)
		c.corr++
		c.write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("greedy")).AppendRequest(nil, req, c.corr))
		resp := c.receive(req).(*kmsg.FetchResponse)
		throttleMs = max(throttleMs, resp.ThrottleMillis)
		if end := resp.Topics[0].Partitions[0].HighWatermark; end != 1 {
			t.Errorf("high watermark %d, want 1: the client would assume that it has caught up", end)
		}
		if len(resp.Topics[0].Partitions[0].RecordBatches) > 0 {
			got++
		}
	}
	if most := 2 + int(time.Since(begun)/time.Second); got > most || got == 0 || throttleMs < 50 {
		t.Errorf("%d of %d connections each got a second of quota within %v; throttle time %d ms", got, connections, time.Since(begun), throttleMs)
	}
}

// useUpQuotaDuring starts a long poll, exhausts the client's quota, and then produces a record.
func (f *fixture) useUpQuotaDuring(t *testing.T, admin, c *client, req kmsg.Request) {
	t.Helper()
	setQuota(admin, quotaClient, "greedy", quota.Consumed, 1000)
	c.corr++
	c.write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("greedy")).AppendRequest(nil, req, c.corr))
	waitFor(t, func() bool {
		f.parts.mu.Lock()
		defer f.parts.mu.Unlock()
		return f.parts.last.MaxWait > 0
	})
	f.throttle.take(quota.Consumed, &call{clientID: "greedy"}, 1e6) // simulates another connection
	produceResult(admin, produceOne(8, -1, "t", 0, batch(t, "x")))
}

// A fetch rechecks the quota after its long poll, since concurrent fetches may have used it up.
func TestQuotaIsUsedUpWhileAFetchWaits(t *testing.T) {
	f := start(t, nil)
	f.meta.mustApply(t, createT())
	admin, c, req := f.dial(t), f.dial(t), fetchOne(4, "t", 0, 3_600_000, 1)
	f.useUpQuotaDuring(t, admin, c, req)
	resp := c.receive(req).(*kmsg.FetchResponse)
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || len(p.RecordBatches) > 0 || resp.ThrottleMillis == 0 {
		t.Errorf("%+v, throttle time %d ms", p, resp.ThrottleMillis)
	}
}

// A ShareFetch rechecks the quota too. It acquires no records, so delivery counts are unchanged.
func TestQuotaIsUsedUpWhileAShareFetchWaits(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	admin, c, req := f.dial(t), f.dial(t), f.shareGroup(t)
	req.MaxWaitMillis = 3_600_000
	f.useUpQuotaDuring(t, admin, c, req)
	resp := c.receive(req).(*kmsg.ShareFetchResponse)
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || len(p.Records) > 0 || len(p.AcquiredRecords) > 0 || resp.ThrottleMillis == 0 {
		t.Fatalf("%+v, throttle time %d ms", p, resp.ThrottleMillis)
	}
	req.MemberID = new("other")
	if got := roundTrip[*kmsg.ShareFetchResponse](admin, req).Topics[0].Partitions[0].AcquiredRecords; len(got) != 1 || got[0].DeliveryCount != 1 {
		t.Errorf("another member gets %+v", got)
	}
}

// From v6, CreateTopics gets THROTTLING_QUOTA_EXCEEDED over the mutation quota, and a later retry
// succeeds.
func TestTopicsOverTheQuota(t *testing.T) {
	f := start(t, func(c *Config) { c.Quotas = Quotas{Window: time.Second, MutationWindow: time.Second} })
	admin := f.dial(t)
	setQuota(admin, quotaUser, "ANONYMOUS", quota.Mutations, 10)
	create := func(name string) (int16, int32) {
		req := kmsg.NewPtrCreateTopicsRequest()
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, 12, 1
		req.Version, req.Topics = 7, append(req.Topics, topic)
		got := roundTrip[*kmsg.CreateTopicsResponse](admin, req)
		return got.Topics[0].ErrorCode, got.ThrottleMillis
	}
	begun := time.Now()
	if code, delayMs := create("one"); code != 0 || delayMs != 0 {
		t.Fatalf("first topic: error %d, throttle time %d ms", code, delayMs)
	}
	refused := false
	waitFor(t, func() bool {
		code, delayMs := create("two")
		if code == kerr.ThrottlingQuotaExceeded.Code && delayMs > 0 {
			refused = true
		}
		return code == 0
	})
	if owed := 200 * time.Millisecond; !refused && time.Since(begun) < owed {
		t.Error("the second topic was not throttled")
	}
}

// Connections above an address's creation rate are closed. Other addresses are unaffected.
func TestConnectionsOverTheQuota(t *testing.T) {
	f := start(t, func(c *Config) { c.Quotas = Quotas{Window: time.Second, MutationWindow: time.Second} })
	admin := f.dial(t)
	setQuota(admin, quotaIP, clientHost, quota.Connections, 1)
	var answered, closed int
	for range 8 {
		c := dialFrom(t, clientHost, f.addr)
		c.send(kmsg.NewPtrApiVersionsRequest())
		if _, err := c.in.ReadByte(); err == nil {
			answered++
		} else {
			closed++
		}
	}
	if answered == 0 || closed == 0 {
		t.Errorf("of 8 connections %d were answered and %d closed", answered, closed)
	}
	if log := strings.Join(f.logs.take(), "\n"); !strings.Contains(log, clientHost+" exceeded its connection creation rate quota") {
		t.Errorf("the log does not say why: %s", log)
	}
	roundTrip[*kmsg.ApiVersionsResponse](f.dial(t), kmsg.NewPtrApiVersionsRequest())
}

// The first of a topology's two internal topics exhausts the quota, so the second must wait. The
// heartbeats are not throttled.
func TestStreamsInternalTopicsUseMutationQuota(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	e := newStreamsScenario(t, f.addr)
	e.begin("g")
	setQuota(f.dial(t), quotaUser, "ANONYMOUS", quota.Mutations, 0.0001)
	resp := e.send("a", e.joining)
	if resp.ErrorCode != 0 || resp.ThrottleMillis != 0 || !strings.Contains(fmt.Sprint(resp.Status), "quota has been exceeded") {
		t.Fatalf("error %d, throttle time %d ms, status %v", resp.ErrorCode, resp.ThrottleMillis, resp.Status)
	}
	_, repartition := f.meta.View().Topic("g-again")
	_, changelog := f.meta.View().Topic("g-counts")
	if repartition == changelog {
		t.Errorf("topics %v, want exactly one internal topic of the group", f.topics())
	}
	setQuota(f.dial(t), quotaUser, "ANONYMOUS", quota.Mutations, 1e9)
	e.epoch["a"] = resp.MemberEpoch
	e.awaitTasks("a", "is assigned tasks")
}
