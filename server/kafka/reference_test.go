package kafka

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// step is a request sent to both Kafka and barnabas. If differs is set, the responses must differ
// for that reason.
type step struct {
	name    string
	req     kmsg.Request
	differs string
}

// This test sends valid and invalid requests, in every common version, to Apache Kafka 1.1.1 and to
// barnabas. The responses must be equal except for addresses, times and error messages.
func TestResponsesLikeKafka111(t *testing.T) {
	zk := reference.ZooKeeper(t)
	real := reference.Kafka(t, testtool.Kafka111, zk.Addr, "broker.id=1", "auto.create.topics.enable=false", "num.partitions=2",
		"message.max.bytes=1048588")
	f := startReal(t, func(c *Config) { c.NoAutoCreate, c.NumPartitions = true, 2 })
	kafka, ours := dialKafka(t, real), f.dial(t)
	for _, s := range script(t) {
		what := fmt.Sprintf("%s (%s v%d)", s.name, kmsg.NameForKey(s.req.Key()), s.req.GetVersion())
		kafka.send(s.req)
		resp := kafka.receive(s.req)
		want := normalize(resp)
		ours.send(s.req)
		got := normalize(ours.receive(s.req))
		if s.differs == "" && !slices.Equal(want, got) {
			for i := range max(len(want), len(got)) {
				if i >= len(want) || i >= len(got) || want[i] != got[i] {
					t.Errorf("%s\n  Kafka 1.1.1: %s\n  ours:        %s", what, want[min(i, len(want)):min(i+3, len(want))], got[min(i, len(got)):min(i+3, len(got))])
					break
				}
			}
		}
		if s.differs != "" && slices.Equal(want, got) {
			t.Errorf("%s: equal, although %q", what, s.differs)
		}
		if create, ok := s.req.(*kmsg.CreateTopicsRequest); ok && !create.ValidateOnly {
			if topic := resp.(*kmsg.CreateTopicsResponse).Topics[0]; topic.ErrorCode == 0 {
				real.AwaitTopic(t, topic.Topic)
			}
		}
	}
}

// dialKafka connects to Apache Kafka. Helpers wait for asynchronous changes on such a connection.
func dialKafka(t testing.TB, kafka *reference.Server) *client {
	t.Helper()
	c := dial(t, kafka.Addr)
	c.kafka = kafka
	return c
}

// createKafkaTopic creates one topic and waits until Kafka serves it.
func createKafkaTopic(c *client, req *kmsg.CreateTopicsRequest) kmsg.CreateTopicsResponseTopic {
	c.t.Helper()
	req.TimeoutMillis = 40_000 // allows for JVM pauses
	created := roundTrip[*kmsg.CreateTopicsResponse](c, req).Topics[0]
	if err := kerr.ErrorForCode(created.ErrorCode); err != nil {
		c.t.Fatalf("creating %s on Kafka: %v", created.Topic, err)
	}
	c.kafka.AwaitTopic(c.t, created.Topic)
	return created
}

// awaitKafkaMetadata waits until Kafka 4.4 has applied the changes that it has acknowledged. It does
// not wait for barnabas, which must apply a change before it responds.
func (c *client) awaitKafkaMetadata() {
	c.t.Helper()
	if c.kafka != nil {
		c.kafka.AwaitMetadata(c.t)
	}
}

// awaitLeader waits until the broker leads each partition of a new topic.
func awaitLeader(c *client, topic string, partitions int32) {
	c.t.Helper()
	for p := range partitions {
		waitFor(c.t, func() bool { return leads(c, topic, p) })
	}
}

// normalize flattens a response to one line per field. It sorts partitions and omits the values that
// may differ between brokers.
func normalize(resp kmsg.Response) []string {
	var out []string
	flatten(reflect.ValueOf(resp), strings.TrimPrefix(reflect.TypeOf(resp).String(), "*kmsg."), &out)
	return out
}

func flatten(v reflect.Value, path string, out *[]string) {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			*out = append(*out, path+" = null")
		} else {
			flatten(v.Elem(), path, out)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			*out = append(*out, fmt.Sprintf("%s = %x", path, v.Bytes()))
			return
		}
		if v.Type().Elem().Kind() == reflect.Struct { // 1.1.1 returns lists in hash order
			_, partitions := v.Type().Elem().FieldByName("Partition")
			names := strings.HasSuffix(path, ".Configs")
			sort.SliceStable(v.Interface(), func(i, j int) bool {
				switch a, b := v.Index(i), v.Index(j); {
				case partitions:
					return a.FieldByName("Partition").Int() < b.FieldByName("Partition").Int()
				case names:
					return a.FieldByName("Name").String() < b.FieldByName("Name").String()
				}
				return false
			})
		}
		for i := range v.Len() {
			flatten(v.Index(i), fmt.Sprintf("%s[%d]", path, i), out)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			switch name := v.Type().Field(i).Name; name {
			case "UnknownTags", "Port", "ThrottleMillis", "ProducerID", "LastStableOffset":
				// 1.1.1 gives the last stable offset only to read_committed consumers, later ones to all.
			case "ClusterID", "ErrorMessage":
				if v.Field(i).Kind() == reflect.Pointer {
					*out = append(*out, fmt.Sprintf("%s.%s is null: %v", path, name, v.Field(i).IsNil()))
				}
			case "TopicID":
				*out = append(*out, fmt.Sprintf("%s.%s is zero: %v", path, name, v.Field(i).IsZero()))
			default:
				flatten(v.Field(i), path+"."+name, out)
			}
		}
	default:
		*out = append(*out, fmt.Sprintf("%s = %v", path, v.Interface()))
	}
}

func createRequest(version int16, topics ...kmsg.CreateTopicsRequestTopic) *kmsg.CreateTopicsRequest {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis, req.Topics = version, 20_000, topics
	return req
}

func topicOf(name string, partitions int32, rf int16, configs ...string) kmsg.CreateTopicsRequestTopic {
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor = name, partitions, rf
	for i := 0; i < len(configs); i += 2 {
		rt.Configs = append(rt.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: configs[i], Value: &configs[i+1]})
	}
	return rt
}

func assigned(name string, partitions int32, rf int16, replicas map[int32][]int32) kmsg.CreateTopicsRequestTopic {
	rt := topicOf(name, partitions, rf)
	for p := range int32(10) {
		if r, ok := replicas[p]; ok {
			rt.ReplicaAssignment = append(rt.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: r})
		}
	}
	return rt
}

func script(t *testing.T) []step {
	var out []step
	add := func(name string, req kmsg.Request, differs ...string) {
		out = append(out, step{name, req, strings.Join(differs, "")})
	}
	scriptTopics(add)
	scriptRecords(t, add)
	scriptOffsets(add)
	return out
}

func scriptTopics(add func(string, kmsg.Request, ...string)) {
	for v := int16(0); v <= 2; v++ {
		add("create", createRequest(v, topicOf(fmt.Sprintf("made%d", v), 2, 1, "segment.bytes", "1000000")))
		add("create again", createRequest(v, topicOf("made0", 2, 1)))
		add("create illegal name", createRequest(v, topicOf("a/b", 1, 1)))
		add("create without name", createRequest(v, topicOf("", 1, 1)))
		add("create too many replicas", createRequest(v, topicOf("bad1", 1, 2)))
		add("create no replicas", createRequest(v, topicOf("bad2", 1, 0)))
		add("create no partitions", createRequest(v, topicOf("bad3", 0, 1)))
		add("create wrong value", createRequest(v, topicOf("bad4", 1, 1, "retention.ms", "soon")), "1.1.1 answers -1, later ones 40")
		add("create unknown config", createRequest(v, topicOf("bad5", 1, 1, "no.such", "1")))
		add("create assigned", createRequest(v, assigned(fmt.Sprintf("assigned%d", v), -1, -1, map[int32][]int32{0: {1}, 1: {1}})))
		add("create assigned and counted", createRequest(v, assigned("bad6", 1, 1, map[int32][]int32{0: {1}})))
		add("create assigned with a hole", createRequest(v, assigned("bad7", -1, -1, map[int32][]int32{0: {1}, 2: {1}})), "1.1.1 accepts non-consecutive partition numbers")
		add("create assigned twice", createRequest(v, assigned("bad8", -1, -1, map[int32][]int32{0: {1, 1}})))
		// Unknown brokers and empty replica lists are not tested: they break the 1.1.1 controller.
		if v > 0 {
			only := createRequest(v, topicOf("bad11", 1, 1))
			only.ValidateOnly = true
			add("create validate only", only)
		}
	}
	for v := int16(0); v <= 5; v++ {
		for _, name := range []string{"made0", "missing", "a/b", ""} {
			req := kmsg.NewPtrMetadataRequest()
			req.Version, req.Topics = v, []kmsg.MetadataRequestTopic{{Topic: &name}}
			differs := ""
			if state.ValidTopicName(name) != "" {
				differs = "1.1.1 checks names only when it may create the topic, later ones always"
			}
			add("metadata of "+name, req, differs)
		}
		if v > 0 {
			req := kmsg.NewPtrMetadataRequest()
			req.Version, req.Topics = v, []kmsg.MetadataRequestTopic{}
			add("metadata without topics", req)
		}
	}
	for v := int16(0); v <= 1; v++ {
		for name, differs := range map[string]string{"made0": "", "missing": "1.1.1 shows defaults, later ones answer 3"} {
			req := kmsg.NewPtrDescribeConfigsRequest()
			req.Version, req.IncludeSynonyms = v, true
			req.Resources = []kmsg.DescribeConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
				ConfigNames: []string{"no.such", "cleanup.policy", "retention.bytes", "segment.bytes"},
			}}
			add("describe configs of "+name, req, differs)
		}
	}
	grow := func(name string, count int32) *kmsg.CreatePartitionsRequest {
		req := kmsg.NewPtrCreatePartitionsRequest()
		req.TimeoutMillis = 20_000
		req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: count}}
		return req
	}
	add("grow", grow("made1", 3))
	add("grow a missing topic", grow("missing", 3))
	add("grow to fewer", grow("made1", 1))
	add("grow to the same count", grow("made1", 3))
	add("grow to zero", grow("made1", 0))
	both := grow("made1", 5)
	both.Topics[0].Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{1}}}
	add("grow with too few assignments", both)
	twice := grow("made1", 5)
	twice.Topics[0].Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{1, 1}}, {Replicas: []int32{1, 1}}}
	add("grow with more replicas", twice)
	for v := int16(0); v <= 1; v++ {
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.Version, req.TimeoutMillis, req.TopicNames = v, 20_000, []string{"missing"}
		add("delete a missing topic", req)
	}
	add("producer id", kmsg.NewPtrInitProducerIDRequest())
}

func scriptRecords(t *testing.T, add func(string, kmsg.Request, ...string)) {
	rs := []record.Record{
		{Offset: 0, Timestamp: 1500000000000, Key: []byte("k"), Value: []byte("one")},
		{Offset: 1, Timestamp: 1500000000500, Value: []byte("two")},
		{Offset: 2, Timestamp: 1500000000200, Key: []byte{}, Value: nil},
	}
	rs[1].SetHeaders([]record.Header{{Key: "h", Value: []byte("v")}})
	good, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), rs)
	if err != nil {
		t.Fatal(err)
	}
	down := func(magic int8) []byte {
		d, err := record.NewCodecs(0).DownConvert(nil, good, record.DownRules{Magic: magic, MaxBytes: 1 << 20, AtLeastOne: true})
		if err != nil {
			t.Fatal(err)
		}
		return d.Set
	}
	wrongCRC := bytes.Clone(good)
	wrongCRC[len(wrongCRC)-1] ^= 1
	behind := bytes.Clone(good)
	record.Batch(behind).Assign(5, -1)
	large := batch(t, strings.Repeat("x", 2<<20))
	for v := int16(0); v <= 5; v++ {
		payload := good
		if v < 3 {
			payload = down(int8(v / 2))
		}
		add("produce", produceOne(v, -1, "made0", 0, payload))
		add("produce acks 1", produceOne(v, 1, "made0", 1, payload))
		add("produce to a missing topic", produceOne(v, -1, "missing", 0, payload))
		add("produce to a missing partition", produceOne(v, 1, "made0", 9, payload))
		add("produce with acks -2", produceOne(v, -2, "made0", 0, payload))
		if v < 3 { // some clients send a newer format in an older request (pykafka 2.8.0 does)
			add("produce magic 1", produceOne(v, -1, "made0", 1, down(1)))
			add("produce magic 2", produceOne(v, -1, "made0", 1, good))
		}
		if v >= 3 {
			add("produce wrong CRC", produceOne(v, -1, "made0", 0, wrongCRC))
			add("produce from offset 5", produceOne(v, -1, "made0", 0, bytes.Clone(behind)))
			add("produce an oversized batch", produceOne(v, -1, "made0", 0, large))
		}
	}
	for v := int16(0); v <= 6; v++ {
		for _, at := range []int64{0, 1, 4, 18, 99, -1} {
			add(fmt.Sprintf("fetch from %d", at), fetchOne(v, "made0", at, 0, 1))
		}
		add("fetch a missing topic", fetchOne(v, "missing", 0, 100, 1))
	}
	for v := int16(0); v <= 2; v++ {
		for _, ts := range []int64{-1, -2, 1500000000100, time.Now().Add(time.Hour).UnixMilli(), 0} {
			req := kmsg.NewPtrListOffsetsRequest()
			req.Version, req.ReplicaID = v, -1
			for _, p := range []int32{0, 1, 9} {
				rp := kmsg.NewListOffsetsRequestTopicPartition()
				rp.Partition, rp.Timestamp, rp.MaxNumOffsets = p, ts, 10
				if len(req.Topics) == 0 {
					req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "made0"}}
				}
				req.Topics[0].Partitions = append(req.Topics[0].Partitions, rp)
			}
			add(fmt.Sprintf("offsets at %d", ts), req)
		}
	}
	for _, epoch := range []int32{0, 1, -1} {
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "made0"}}
		for _, p := range []int32{0, 9} {
			rp := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
			rp.Partition, rp.LeaderEpoch = p, epoch
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, rp)
		}
		add(fmt.Sprintf("end of epoch %d", epoch), req)
	}
}

func scriptOffsets(add func(string, kmsg.Request, ...string)) {
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Generation = "g", -1
	for _, topic := range []string{"made0", "missing"} {
		rt := kmsg.NewOffsetCommitRequestTopic()
		rt.Topic = topic
		for _, p := range []int32{0, 9} {
			rp := kmsg.NewOffsetCommitRequestTopicPartition()
			meta := "m"
			rp.Partition, rp.Offset, rp.Metadata = p, 5, &meta
			rt.Partitions = append(rt.Partitions, rp)
		}
		commit.Topics = append(commit.Topics, rt)
	}
	add("commit to ZooKeeper", commit, "1.1.1 takes offsets of partitions that do not exist")
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group = "g"
	fetch.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "made0", Partitions: []int32{0, 1}}, {Topic: "missing", Partitions: []int32{0}}}
	add("offsets in ZooKeeper", fetch)
}
