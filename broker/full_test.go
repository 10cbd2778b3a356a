package broker

import (
	"bytes"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// What clients make in the metadata lies in the memory of every node, and has a bound. Who has something there goes on, and what is deleted makes room.
func TestMetadataHasABound(t *testing.T) {
	const most = 100_000
	f := start(t, func(c *Config) { c.MaxMetadataBytes = most })
	f.upgrade(t)
	f.meta.must(t, createT())
	other := createT()
	other.GetCreateTopic().Name, other.GetCreateTopic().TopicId = "u", bytes.Repeat([]byte{'u'}, 16)
	f.meta.must(t, other)
	c := f.dial(t)
	commit := func(group, metadata string) int16 {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Version, req.Group, req.Generation = 7, group, -1
		req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, Metadata: &metadata}}}}
		return ask[*kmsg.OffsetCommitResponse](c, req).Topics[0].Partitions[0].ErrorCode
	}
	configure := func(group string) int16 {
		interval := "1000"
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Version = 1
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "consumer.heartbeat.interval.ms", Value: &interval}}}}
		return ask[*kmsg.IncrementalAlterConfigsResponse](c, req).Resources[0].ErrorCode
	}
	long := strings.Repeat("x", 4000)
	if code := commit("small", "a"); code != 0 {
		t.Fatalf("the first commit: %d", code)
	}
	begin(c, "known")
	groups := 0
	for ; commit(strings.Repeat("g", groups+1), long) == 0; groups++ {
		if groups > most/len(long) {
			t.Fatalf("%d groups are taken", groups)
		}
	}
	logged := func(what string) {
		t.Helper()
		if got := strings.Join(f.lines.take(), "\n"); !strings.Contains(got, "max.metadata.bytes is 100000") {
			t.Errorf("the log does not say why %s is refused: %s", what, got)
		}
	}
	logged("an offset")
	if p := begin(c, "new"); p.ErrorCode == 0 {
		t.Error("a new transactional id is taken")
	}
	logged("a transactional id")
	if code := commit("new", long); code != kerr.InvalidCommitOffsetSize.Code {
		t.Errorf("a new group's offset: %d", code)
	}
	if code := commit("small", long); code != kerr.InvalidCommitOffsetSize.Code {
		t.Errorf("more metadata: %d", code)
	}
	if code := configure("new"); code == 0 {
		t.Error("a new group's settings are taken")
	}
	if code := commit("small", "b"); code != 0 {
		t.Errorf("an offset that is there: %d", code)
	}
	both := kmsg.NewPtrOffsetCommitRequest()
	both.Version, both.Group, both.Generation = 7, "small", -1
	both.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "u", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}}, {Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 2}}}}
	got := ask[*kmsg.OffsetCommitResponse](c, both).Topics
	if a, b := got[0].Partitions[0].ErrorCode, got[1].Partitions[0].ErrorCode; a != kerr.InvalidCommitOffsetSize.Code || b != 0 {
		t.Errorf("a new offset beside one that is there: %d and %d", a, b)
	}
	if p := begin(c, "known"); p.ErrorCode != 0 {
		t.Errorf("a transactional id that is there: %d", p.ErrorCode)
	}
	del := kmsg.NewPtrDeleteGroupsRequest()
	del.Version, del.Groups = 2, []string{strings.Repeat("g", 1), strings.Repeat("g", 2)}
	ask[*kmsg.DeleteGroupsResponse](c, del)
	if code := commit("new", long); code != 0 {
		t.Errorf("after a deletion: %d", code)
	}
}

// The offsets of share groups count too, each with the name of its group.
func TestOffsetsOfShareGroupsHaveABound(t *testing.T) {
	const most, name = 100_000, 10_000
	f := start(t, func(c *Config) { c.MaxMetadataBytes = most })
	f.upgrade(t)
	f.meta.must(t, createT())
	c := f.dial(t)
	alter := func(n int) int16 {
		return ask[*kmsg.AlterShareGroupOffsetsResponse](c, &kmsg.AlterShareGroupOffsetsRequest{GroupID: strings.Repeat("g", name+n),
			Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "t", Partitions: make([]kmsg.AlterShareGroupOffsetsRequestTopicPartition, 1)}}}).ErrorCode
	}
	for groups := 0; alter(groups) == 0; groups++ {
		if groups > most/(3*name) { // a group's row counts its name twice
			t.Fatalf("%d groups are taken", groups+1)
		}
	}
	if code := alter(0); code != 0 {
		t.Errorf("an offset that is there: %d", code)
	}
}

// An offset that is there can be committed when there is no room. So the client's id must not make it larger.
func TestOffsetsDoNotKeepLongClientIDs(t *testing.T) {
	f := start(t, nil)
	f.upgrade(t)
	f.meta.must(t, createT())
	c := f.dial(t)
	p := begin(c, "x")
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
		t.Errorf("the commits are answered %d and %d, and take %d bytes", a, b, bytes)
	}
}

// Java's share consumer shows none of the words of a refusal, so the log has to.
func TestRefusedShareGroupsAreInTheLog(t *testing.T) {
	f := start(t, func(c *Config) { c.MaxMetadataBytes = 1 })
	f.raiseLevel(t)
	req := f.shareGroup(t)
	got := ask[*kmsg.ShareFetchResponse](f.dial(t), req)
	if p := got.Topics[0].Partitions[0]; p.ErrorCode != kerr.UnknownServerError.Code { // any other ends that consumer, or is not shown
		t.Errorf("%+v", p)
	}
	if log := strings.Join(f.lines.take(), "\n"); !strings.Contains(log, "max.metadata.bytes is 1") {
		t.Errorf("the log does not say why: %s", log)
	}
}
