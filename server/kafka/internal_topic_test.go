package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func fetchTopicMetadata(c *client, name string, create bool) kmsg.MetadataResponseTopic {
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.Topics, req.AllowAutoTopicCreation = 9, []kmsg.MetadataRequestTopic{{Topic: &name}}, create
	return roundTrip[*kmsg.MetadataResponse](c, req).Topics[0]
}

// A Metadata request for __consumer_offsets creates it. Clients cannot produce to it or add
// partitions.
func TestOffsetsTopicIsCreatedOnDemand(t *testing.T) {
	f := start(t, func(c *Config) { c.NoAutoCreate = true })
	c := f.dial(t)
	if got := createTopic(c, 5, "t", 1, 1, nil); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	got := fetchTopicMetadata(c, state.OffsetsTopic, false)
	if got.ErrorCode != 0 || !got.IsInternal || len(got.Partitions) != 50 {
		t.Fatalf("Metadata: code %d, internal %v, %d partitions", got.ErrorCode, got.IsInternal, len(got.Partitions))
	}
	if got := fetchTopicMetadata(c, "t", false); got.IsInternal {
		t.Error("t is internal")
	}
	conf, _ := f.meta.View().Config("topics", state.OffsetsTopic)
	if v, _ := conf.Get("cleanup.policy"); v != "compact" {
		t.Errorf("cleanup.policy is %q", v)
	}

	req := produceOne(7, -1, "t", 0, batch(t, "x"))
	inner := produceOne(7, -1, state.OffsetsTopic, 3, batch(t, "x"))
	req.Topics = append(inner.Topics, req.Topics...)
	resp := roundTrip[*kmsg.ProduceResponse](c, req)
	if a, b := resp.Topics[0].Partitions[0], resp.Topics[1].Partitions[0]; a.ErrorCode != 17 || a.Partition != 3 || b.ErrorCode != 0 {
		t.Errorf("produce: %+v, %+v", a, b)
	}
	f.parts.mu.Lock()
	for tp := range f.parts.logs {
		if tp.Topic == state.OffsetsTopic {
			t.Errorf("%v was written", tp)
		}
	}
	f.parts.mu.Unlock()

	grow := kmsg.NewPtrCreatePartitionsRequest()
	grow.Version, grow.Topics = 1, []kmsg.CreatePartitionsRequestTopic{{Topic: state.OffsetsTopic, Count: 60}}
	if got := roundTrip[*kmsg.CreatePartitionsResponse](c, grow).Topics[0]; got.ErrorCode != 17 {
		t.Errorf("grow: %+v", got)
	}
}

// A disabled __consumer_offsets is not created, even with automatic topic creation.
func TestOffsetsTopicSwitchedOff(t *testing.T) {
	f := start(t, func(c *Config) { c.OffsetsTopic.Off = true })
	c := f.dial(t)
	if got := createTopic(c, 5, state.OffsetsTopic, 3, 1, nil); got.ErrorCode != 17 {
		t.Errorf("CreateTopics: %+v", got)
	}
	if got := fetchTopicMetadata(c, state.OffsetsTopic, true); got.ErrorCode != 3 {
		t.Errorf("%+v", got)
	}
}

// As in Kafka, an operator can create __consumer_offsets ahead of its first use.
func TestOffsetsTopicIsCreatedExplicitly(t *testing.T) {
	for asked, want := range map[int32]int32{3: 3, -1: 50} {
		f := start(t, nil)
		if got := createTopic(f.dial(t), 5, state.OffsetsTopic, asked, -1, nil); got.ErrorCode != 0 || got.NumPartitions != want {
			t.Fatalf("%d partitions: %+v", asked, got)
		}
		conf, _ := f.meta.View().Config("topics", state.OffsetsTopic)
		if v, _ := conf.Get("cleanup.policy"); v != "compact" {
			t.Errorf("cleanup.policy is %q", v)
		}
	}
}
