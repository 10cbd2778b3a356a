package kafka

import (
	"bytes"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// When groups have filled max.metadata.bytes, new offsets are rejected. Existing ones can still be
// updated, and deletions free space. Transactional IDs and configurations get bounded headroom.
func TestMetadataSizeLimit(t *testing.T) {
	const limit = 100_000
	f := start(t, func(c *Config) { c.MaxMetadataBytes = limit })
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	other := createT()
	other.GetCreateTopic().Name, other.GetCreateTopic().TopicId = "u", bytes.Repeat([]byte{'u'}, 16)
	f.meta.mustApply(t, other)
	c := f.dial(t)
	commit := func(group, metadata string) int16 {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Version, req.Group, req.Generation = 7, group, -1
		req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, Metadata: &metadata}}}}
		return roundTrip[*kmsg.OffsetCommitResponse](c, req).Topics[0].Partitions[0].ErrorCode
	}
	configure := func(group string) int16 {
		interval := "1000"
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Version = 1
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "consumer.heartbeat.interval.ms", Value: &interval}}}}
		return roundTrip[*kmsg.IncrementalAlterConfigsResponse](c, req).Resources[0].ErrorCode
	}
	long := strings.Repeat("x", 4000)
	if code := commit("small", "a"); code != 0 {
		t.Fatalf("the first commit: %d", code)
	}
	initProducer(c, "known")
	groups := 0
	for ; commit(strings.Repeat("g", groups+1), long) == 0; groups++ {
		if groups > limit/len(long) {
			t.Fatalf("%d groups were accepted", groups)
		}
	}
	logged := func(what string) {
		t.Helper()
		if got := strings.Join(f.logs.take(), "\n"); !strings.Contains(got, "max.metadata.bytes is 100000") {
			t.Errorf("the log does not say why %s is refused: %s", what, got)
		}
	}
	logged("an offset")
	if p := initProducer(c, strings.Repeat("x", 30_000)); p.ErrorCode == 0 {
		t.Error("a transactional ID beyond the headroom was accepted")
	}
	logged("a transactional id")
	if p := initProducer(c, "new"); p.ErrorCode != 0 {
		t.Errorf("a new transactional ID: error %d", p.ErrorCode)
	}
	if code := commit("new", long); code != kerr.InvalidCommitOffsetSize.Code {
		t.Errorf("a new group's offset: %d", code)
	}
	if code := commit("small", long); code != kerr.InvalidCommitOffsetSize.Code {
		t.Errorf("more metadata: %d", code)
	}
	if code := configure(strings.Repeat("x", 30_000)); code == 0 {
		t.Error("a group configuration beyond the headroom was accepted")
	}
	if code := configure("new"); code != 0 {
		t.Errorf("a new group configuration: error %d", code)
	}
	if code := commit("small", "b"); code != 0 {
		t.Errorf("existing offset: error %d", code)
	}
	both := kmsg.NewPtrOffsetCommitRequest()
	both.Version, both.Group, both.Generation = 7, "small", -1
	both.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "u", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}}, {Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 2}}}}
	got := roundTrip[*kmsg.OffsetCommitResponse](c, both).Topics
	if a, b := got[0].Partitions[0].ErrorCode, got[1].Partitions[0].ErrorCode; a != kerr.InvalidCommitOffsetSize.Code || b != 0 {
		t.Errorf("new and existing offset in one request: errors %d and %d", a, b)
	}
	if p := initProducer(c, "known"); p.ErrorCode != 0 {
		t.Errorf("existing transactional ID: error %d", p.ErrorCode)
	}
	del := kmsg.NewPtrDeleteGroupsRequest()
	del.Version, del.Groups = 2, []string{strings.Repeat("g", 1), strings.Repeat("g", 2)}
	roundTrip[*kmsg.DeleteGroupsResponse](c, del)
	if code := commit("new", long); code != 0 {
		t.Errorf("after a deletion: %d", code)
	}
}

// Share group offsets count toward max.metadata.bytes, each including its group name.
func TestMetadataSizeLimitCoversShareOffsets(t *testing.T) {
	const limit, name = 100_000, 10_000
	f := start(t, func(c *Config) { c.MaxMetadataBytes = limit })
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	c := f.dial(t)
	alter := func(n int) int16 {
		return roundTrip[*kmsg.AlterShareGroupOffsetsResponse](c, &kmsg.AlterShareGroupOffsetsRequest{GroupID: strings.Repeat("g", name+n),
			Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "t", Partitions: make([]kmsg.AlterShareGroupOffsetsRequestTopicPartition, 1)}}}).ErrorCode
	}
	for groups := 0; alter(groups) == 0; groups++ {
		if groups > limit/(3*name) { // a group's row counts its name twice
			t.Fatalf("%d groups were accepted", groups+1)
		}
	}
	if code := alter(0); code != 0 {
		t.Errorf("existing offset: error %d", code)
	}
}

// Existing offsets can be updated when the metadata is full, so a long client ID must not enlarge
// them.
func TestOffsetsDoNotKeepLongClientIDs(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	c := f.dial(t)
	p := initProducer(c, "x")
	const long = 10_000
	asLong := func(req kmsg.Request) kmsg.Response {
		c.write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(strings.Repeat("c", long))).AppendRequest(nil, req, 0))
		return c.receive(req)
	}
	plain := &kmsg.OffsetCommitRequest{Version: 7, Group: "g", Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)}}}
	staged := &kmsg.TxnOffsetCommitRequest{Version: 5, TransactionalID: "x", ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Group: "g", Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}}}
	a := asLong(plain).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	b := asLong(staged).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	if bytes := f.meta.View().ClientBytes(); a != 0 || b != 0 || bytes > long {
		t.Errorf("the commits returned errors %d and %d, and use %d bytes", a, b, bytes)
	}
}

// The broker logs why it rejects a share partition, because the Java client hides the error message.
func TestRejectedSharePartitionIsLogged(t *testing.T) {
	f := start(t, func(c *Config) { c.MaxMetadataBytes = 1 })
	f.raiseLevel(t)
	req := f.shareGroup(t)
	got := roundTrip[*kmsg.ShareFetchResponse](f.dial(t), req)
	if p := got.Topics[0].Partitions[0]; p.ErrorCode != kerr.UnknownServerError.Code { // other codes are fatal to that client, or ignored
		t.Errorf("%+v", p)
	}
	if log := strings.Join(f.logs.take(), "\n"); !strings.Contains(log, "max.metadata.bytes is 1") {
		t.Errorf("the log does not say why: %s", log)
	}
}
