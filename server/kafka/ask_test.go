package kafka

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// In-process requests are authorized as the given principal, and release their pooled memory.
func TestAsk(t *testing.T) {
	f := startWithACLs(t)
	if p := produceResult(f.dial(t), produceOne(9, -1, "t", 0, batch(t, "a", "b"))); p.ErrorCode != kerr.TopicAuthorizationFailed.Code {
		t.Fatalf("Produce without an ACL was not denied: %+v", p)
	}
	f.grant(t, onT(acl.Write, acl.Topic))
	if p := produceResult(f.dial(t), produceOne(9, -1, "t", 0, batch(t, "a", "b"))); p.ErrorCode != 0 {
		t.Fatalf("%+v", p)
	}
	fetch, topic, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	fetch.SetVersion(12)
	part.PartitionMaxBytes, fetch.MaxBytes, fetch.SessionEpoch, topic.Topic = 1<<20, 1<<20, -1, "t"
	topic.Partitions = append(topic.Partitions, part)
	fetch.Topics = append(fetch.Topics, topic)
	for who, want := range map[string]int16{"User:root": 0, "User:alice": kerr.TopicAuthorizationFailed.Code, anonymous: kerr.TopicAuthorizationFailed.Code} {
		resp, err := f.Ask(t.Context(), acl.Client{Principal: who, Host: "127.0.0.1"}, "test", fetch)
		if err != nil {
			t.Fatal(err)
		}
		p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if p.ErrorCode != want || (len(p.RecordBatches) > 0) != (want == 0) {
			t.Errorf("%s: error %d, %d bytes", who, p.ErrorCode, len(p.RecordBatches))
		}
	}
	fetch.SetVersion(100)
	if resp, err := f.Ask(t.Context(), acl.Client{Principal: "User:root"}, "test", fetch); err == nil {
		t.Errorf("version 100: %+v", resp)
	}
	if !f.unsentIsFree() {
		t.Error("response memory was not released")
	}
}

// Clients are distinguished by client ID, host and library. A connection that has sent no request is
// not listed.
func TestClients(t *testing.T) {
	f := start(t, nil)
	f.dial(t)
	for range 2 {
		c := f.dial(t)
		v := kmsg.NewPtrApiVersionsRequest()
		v.SetVersion(3)
		v.ClientSoftwareName, v.ClientSoftwareVersion = "a-library", "1.2"
		roundTrip[*kmsg.ApiVersionsResponse](c, v)
	}
	got := f.Clients()
	if idle := time.Since(time.UnixMilli(got[0].LastRequest)); idle > time.Hour {
		t.Errorf("the last request was %v ago", idle)
	}
	if len(got) != 1 || got[0].Host != "127.0.0.1" || got[0].Software != "a-library 1.2" || got[0].ID == "" || got[0].Old != "" {
		t.Errorf("%+v", got)
	}
	f.meta.mustApply(t, createT())
	c := f.dial(t)
	for _, version := range []int16{2, 9, 1, 2} {
		produceResult(c, produceOne(version, -1, "t", 0, nil))
	}
	if got := f.Clients(); !slices.ContainsFunc(got, func(c Client) bool { return c.Old == "Produce 1" }) || len(got) != 2 {
		t.Errorf("%+v", got)
	}
}

// Any topic list that fits in a JoinGroup must fit in the other requests that a consumer sends.
// Otherwise a member could be assigned partitions that it cannot consume.
func TestConsumerFrameLimitsCoverJoinGroup(t *testing.T) {
	for _, a := range []api{metadataAPI, offsetFetchAPI, offsetCommitAPI, listOffsetsAPI, fetchAPI, consumerGroupHeartbeatAPI, describeConfigsAPI, offsetDeleteAPI} {
		if a.maxBytes < joinGroupAPI.maxBytes {
			t.Errorf("%s takes %d bytes, JoinGroup %d", a.name, a.maxBytes, joinGroupAPI.maxBytes)
		}
	}
}
