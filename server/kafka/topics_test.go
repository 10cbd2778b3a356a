package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func createTopic(c *client, version int16, name string, partitions int32, rf int16, configs map[string]string) kmsg.CreateTopicsResponseTopic {
	c.t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis = version, 5000
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor = name, partitions, rf
	for _, k := range slices.Sorted(maps.Keys(configs)) {
		v := configs[k]
		rt.Configs = append(rt.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: k, Value: &v})
	}
	req.Topics = append(req.Topics, rt)
	if c.kafka != nil {
		return createKafkaTopic(c, req)
	}
	return roundTrip[*kmsg.CreateTopicsResponse](c, req).Topics[0]
}

func TestTopicsOverEveryVersion(t *testing.T) {
	f := start(t, func(c *Config) { c.NoAutoCreate = true })
	f.meta.register(t, 2, "127.0.0.1:2")
	c := f.dial(t)
	for _, v := range versions(createTopicsAPI.max) {
		name := "t" + string(rune('0'+v))
		got := createTopic(c, v, name, 3, 2, map[string]string{"retention.ms": "1000"})
		if got.ErrorCode != 0 || got.Topic != name {
			t.Fatalf("create v%d: %+v", v, got)
		}
		if v >= 5 && (got.NumPartitions != 3 || got.ReplicationFactor != 2 || len(got.Configs) != len(setting.Topics())) {
			t.Errorf("create v%d: %+v", v, got)
		}
		if again := createTopic(c, v, name, 3, 2, nil); again.ErrorCode != 36 || again.Configs == nil && v >= 5 {
			t.Errorf("create v%d again: %+v", v, again)
		}
	}
	for _, v := range versions(metadataAPI.max) {
		req := kmsg.NewPtrMetadataRequest()
		req.Version = v
		if v == 0 {
			req.Topics = []kmsg.MetadataRequestTopic{}
		}
		got := roundTrip[*kmsg.MetadataResponse](c, req)
		if len(got.Topics) != 8 || len(got.Brokers) != 2 || v > 0 && got.ControllerID != 1 {
			t.Fatalf("metadata v%d: %+v", v, got)
		}
		for _, topic := range got.Topics {
			if topic.ErrorCode != 0 || len(topic.Partitions) != 3 || topic.Partitions[0].Leader < 1 || len(topic.Partitions[0].Replicas) != 2 {
				t.Errorf("metadata v%d: %+v", v, topic)
			}
		}
		name := "missing"
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
		if got := roundTrip[*kmsg.MetadataResponse](c, req); len(got.Topics) != 1 || got.Topics[0].ErrorCode != 3 {
			t.Errorf("metadata v%d of a missing topic: %+v", v, got.Topics)
		}
		if v >= 1 {
			req.Topics = []kmsg.MetadataRequestTopic{}
			if got := roundTrip[*kmsg.MetadataResponse](c, req); len(got.Topics) != 0 || len(got.Brokers) != 2 {
				t.Errorf("metadata v%d without topics: %+v", v, got)
			}
		}
	}
	for _, v := range versions(deleteTopicsAPI.max) {
		name := "t" + string(rune('0'+v))
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.Version, req.TimeoutMillis = v, 5000
		if v < 6 {
			req.TopicNames = []string{name, "missing"}
		} else {
			row, _ := f.meta.View().Topic(name)
			missing := "missing"
			req.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: row.ID}, {Topic: &missing}}
		}
		got := roundTrip[*kmsg.DeleteTopicsResponse](c, req)
		if got.Topics[0].ErrorCode != 0 || *got.Topics[0].Topic != name || got.Topics[1].ErrorCode != 3 {
			t.Errorf("delete v%d: %+v", v, got.Topics)
		}
		if _, ok := f.meta.View().Topic(name); ok {
			t.Errorf("delete v%d: %s is still there", v, name)
		}
	}
}

func TestPlaceSpreads(t *testing.T) {
	var brokers []*state.Broker
	for _, b := range []id.BrokerID{1, 2, 5, 9} {
		brokers = append(brokers, &state.Broker{ID: b})
	}
	leaders, pairs := map[int32]int{}, map[[2]int32]int{}
	for _, a := range place(brokers, 0, 48, 3, 7, 11) {
		leaders[a.Replicas[0]]++
		seen := map[int32]bool{}
		for _, r := range a.Replicas {
			if seen[r] {
				t.Fatalf("duplicate replica: %v", a.Replicas)
			}
			seen[r] = true
		}
		pairs[[2]int32{a.Replicas[0], a.Replicas[1]}]++
	}
	for _, b := range brokers {
		if leaders[int32(b.ID)] != 12 {
			t.Errorf("leaders: %v", leaders)
		}
	}
	if len(pairs) != 12 { // every broker is followed by every other
		t.Errorf("a dead broker's load does not spread: %v", pairs)
	}
	// Each partition spans as many racks as possible.
	for racks, rf := range map[int]int{2: 2, 3: 3, 4: 3} {
		var spread []*state.Broker
		for i := range 9 {
			spread = append(spread, &state.Broker{ID: id.BrokerID(i + 1), Rack: fmt.Sprint("r", i%racks)})
		}
		led := map[int32]int{}
		for _, a := range place(spread, 0, 90, rf, 7, 11) {
			led[a.Replicas[0]]++
			in := map[string]bool{}
			for _, r := range a.Replicas {
				in[spread[r-1].Rack] = true
			}
			if len(in) != min(racks, rf) {
				t.Errorf("%d racks, %d replicas: %v", racks, rf, a.Replicas)
			}
		}
		if len(led) != 9 || led[1] != 10 {
			t.Errorf("%d racks: leaders %v", racks, led)
		}
	}
	if one := place(brokers[:1], 0, 3, 1, 5, 5); len(one) != 3 || one[2].Replicas[0] != 1 {
		t.Errorf("one broker: %v", one)
	}
}

// The topics that one Metadata request auto-creates are proposed concurrently.
func TestAutoCreationIsConcurrent(t *testing.T) {
	f := start(t, nil)
	const n = 20
	var proposed atomic.Int32
	all := make(chan struct{})
	f.meta.onPropose = func(ctx context.Context) {
		if proposed.Add(1) == n {
			close(all)
		}
		select {
		case <-all:
		case <-ctx.Done():
		}
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.AllowAutoTopicCreation = 9, true
	for i := range n {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: new(fmt.Sprint("t", i))})
	}
	for _, topic := range roundTrip[*kmsg.MetadataResponse](f.dial(t), req).Topics {
		if topic.ErrorCode != 0 || len(topic.Partitions) != 1 {
			t.Errorf("%s: error %d, %d partitions", *topic.Topic, topic.ErrorCode, len(topic.Partitions))
		}
	}
}

// With too few live brokers, a new topic gets replicas on the most recently registered offline ones.
func TestTopicCreationWithOfflineBrokers(t *testing.T) {
	f := start(t, nil)
	for _, b := range []id.BrokerID{4, 5, 2, 3} {
		f.meta.register(t, b, fmt.Sprint("127.0.0.1:", b))
	}
	for _, b := range []id.BrokerID{3, 4, 5} {
		f.meta.mustApply(t, fence(f.meta.View(), b))
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	adm := f.admin(t)
	if made, err := adm.CreateTopic(ctx, 1, -1, nil, "t"); err != nil || made.ReplicationFactor != 3 {
		t.Fatalf("%+v %v", made, err)
	}
	if rs, err := adm.CreatePartitions(ctx, 5, "t"); err != nil || rs.Error() != nil {
		t.Fatal(rs, err)
	}
	if made, err := adm.CreateTopic(ctx, 6, 2, nil, "two"); err != nil || made.Err != nil {
		t.Fatalf("%+v %v", made, err)
	}
	v := f.meta.View()
	for topic, replicas := range map[string]int{"t": 3, "two": 2} {
		for p := range int32(6) {
			row, ok := v.Partition(topic, p)
			if !ok || len(row.Replicas) != replicas || len(row.ISR) != 2 || slices.Max(row.Replicas) > 3 || slices.Max(row.ISR) > 2 || row.Leader > 2 {
				t.Errorf("%s-%d: %+v", topic, p, row)
			}
		}
	}
}

func TestCreatePartitionsLimitCountsNewPartitions(t *testing.T) {
	c := start(t, nil).dial(t)
	createTopic(c, 5, "a", 10, 1, nil)
	createTopic(c, 5, "b", 10, 1, nil)
	for added, want := range map[int32]int16{state.MaxPartitions / 2: 0, state.MaxPartitions/2 + 1: kerr.PolicyViolation.Code} {
		req := &kmsg.CreatePartitionsRequest{Version: 3, ValidateOnly: true,
			Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "a", Count: 10 + added}, {Topic: "b", Count: 10 + added}}}
		if got := roundTrip[*kmsg.CreatePartitionsResponse](c, req).Topics; got[0].ErrorCode != want || got[1].ErrorCode != want {
			t.Errorf("adding %d partitions to each topic: %+v, want error %d", added, got, want)
		}
	}
}
