package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// duplicateCount is the number of times that a request repeats an item.
const duplicateCount = 20_000

func repeat[T any](one T) []T {
	all := make([]T, duplicateCount)
	for i := range all {
		all[i] = one
	}
	return all
}

// duplicateRequests returns, for each API key, a request that repeats one item. The entry is nil if
// the API has no list, or if its cost is proportional to the request size.
func duplicateRequests(t string, topic id.TopicID) map[int16]kmsg.Request {
	gates, group := "claim", "sharers"
	return map[int16]kmsg.Request{
		saslHandshakeKey: nil, saslAuthenticateKey: nil,
		48: &kmsg.DescribeClientQuotasRequest{Version: 1, Components: repeat(kmsg.DescribeClientQuotasRequestComponent{EntityType: quotaUser, MatchType: kmsg.QuotasMatchTypeAny})},
		49: &kmsg.AlterClientQuotasRequest{Version: 1, Entries: repeat(kmsg.AlterClientQuotasRequestEntry{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: quotaUser}},
			Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1e9}}})},
		50: &kmsg.DescribeUserSCRAMCredentialsRequest{Users: repeat(kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: "u"})},
		51: &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: repeat(kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: "u", Mechanism: 1, Iterations: 4096,
			Salt: []byte("s"), SaltedPassword: []byte("p")})},
		produceKey: nil, 8: nil, 11: nil, 12: nil, 14: nil, apiVersionsKey: nil, 22: nil, 25: nil, 26: nil, 28: nil, 29: nil, 30: nil, 31: nil, 38: nil, 39: nil, 40: nil, 41: nil, 60: nil, 64: nil, 68: nil, 71: nil, 72: nil, 88: nil, 93: nil, 94: nil,
		1: &kmsg.FetchRequest{Version: 12, MaxWaitMillis: 1, MaxBytes: 1 << 20, Topics: repeat(kmsg.FetchRequestTopic{Topic: t,
			Partitions: []kmsg.FetchRequestTopicPartition{{CurrentLeaderEpoch: -1, PartitionMaxBytes: 1 << 20}, {CurrentLeaderEpoch: -1, PartitionMaxBytes: 1 << 20}}})},
		2: &kmsg.ListOffsetsRequest{Version: 7, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: t, Partitions: repeat(kmsg.ListOffsetsRequestTopicPartition{CurrentLeaderEpoch: -1})}}},
		3: &kmsg.MetadataRequest{Version: 12, Topics: append(repeat(kmsg.MetadataRequestTopic{Topic: &t}), repeat(kmsg.MetadataRequestTopic{TopicID: topic})...)},
		9: &kmsg.OffsetFetchRequest{Version: 8, Groups: repeat(kmsg.OffsetFetchRequestGroup{Group: "g", Topics: []kmsg.OffsetFetchRequestGroupTopic{
			{Topic: t, Partitions: []int32{0, 0}}, {Topic: t, Partitions: []int32{0}}}})},
		10: &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: repeat("g")},
		13: &kmsg.LeaveGroupRequest{Version: 5, Group: "g", Members: repeat(kmsg.LeaveGroupRequestMember{MemberID: "m"})},
		15: &kmsg.DescribeGroupsRequest{Version: 5, Groups: repeat("g")},
		16: &kmsg.ListGroupsRequest{Version: 5, StatesFilter: repeat("Stable"), TypesFilter: repeat("classic")},
		19: &kmsg.CreateTopicsRequest{Version: 7, Topics: repeat(kmsg.CreateTopicsRequestTopic{Topic: "new", NumPartitions: 1, ReplicationFactor: 1})},
		24: &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: "x", Topics: repeat(kmsg.AddPartitionsToTxnRequestTopic{Topic: t, Partitions: []int32{0, 0}})},
		27: &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: repeat(kmsg.WriteTxnMarkersRequestMarker{ProducerID: 1, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{
			{Topic: t, Partitions: []int32{0, 0}}, {Topic: t, Partitions: []int32{0}}}})},
		61: &kmsg.DescribeProducersRequest{Topics: repeat(kmsg.DescribeProducersRequestTopic{Topic: t, Partitions: []int32{0, 0}})},
		65: &kmsg.DescribeTransactionsRequest{TransactionalIDs: repeat("x")},
		66: &kmsg.ListTransactionsRequest{StateFilters: repeat("none")},
		20: &kmsg.DeleteTopicsRequest{Version: 6, Topics: repeat(kmsg.DeleteTopicsRequestTopic{TopicID: id.TopicID{1}})},
		23: &kmsg.OffsetForLeaderEpochRequest{Version: 4, Topics: repeat(kmsg.OffsetForLeaderEpochRequestTopic{Topic: t,
			Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}}})},
		32: &kmsg.DescribeConfigsRequest{Version: 4, Resources: repeat(kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t})},
		33: &kmsg.AlterConfigsRequest{Version: 2, Resources: repeat(kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t})},
		37: &kmsg.CreatePartitionsRequest{Version: 3, Topics: repeat(kmsg.CreatePartitionsRequestTopic{Topic: t, Count: 9})},
		42: &kmsg.DeleteGroupsRequest{Version: 2, Groups: repeat("g")},
		21: &kmsg.DeleteRecordsRequest{Version: 2, Topics: repeat(kmsg.DeleteRecordsRequestTopic{Topic: t, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{}, {}}})},
		34: &kmsg.AlterReplicaLogDirsRequest{Version: 2, Dirs: repeat(kmsg.AlterReplicaLogDirsRequestDir{Dir: "/c", Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{
			{Topic: t, Partitions: []int32{0, 0}}, {Topic: t, Partitions: []int32{0}}}})},
		35: &kmsg.DescribeLogDirsRequest{Version: 4, Topics: repeat(kmsg.DescribeLogDirsRequestTopic{Topic: t, Partitions: []int32{0, 0}})},
		43: &kmsg.ElectLeadersRequest{Version: 2, ElectionType: uncleanElection, Topics: repeat(kmsg.ElectLeadersRequestTopic{Topic: t, Partitions: []int32{0, 0}})},
		44: &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: repeat(kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig,
			ResourceName: "g", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "legacy.gates.off", Value: &gates}}})},
		45: &kmsg.AlterPartitionAssignmentsRequest{Version: 1, Topics: repeat(kmsg.AlterPartitionAssignmentsRequestTopic{Topic: t,
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1}}, {Replicas: []int32{1}}}})},
		46: &kmsg.ListPartitionReassignmentsRequest{Topics: repeat(kmsg.ListPartitionReassignmentsRequestTopic{Topic: t, Partitions: []int32{0, 0}})},
		47: &kmsg.OffsetDeleteRequest{Group: "g", Topics: repeat(kmsg.OffsetDeleteRequestTopic{Topic: t, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}, {}}})},
		55: &kmsg.DescribeQuorumRequest{Version: 2, Topics: repeat(kmsg.DescribeQuorumRequestTopic{Topic: metadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}, {}}})},
		57: &kmsg.UpdateFeaturesRequest{Version: 1, FeatureUpdates: repeat(kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: "group.version", MaxVersionLevel: 1, UpgradeType: 1})},
		69: &kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: repeat("g")},
		74: &kmsg.ListConfigResourcesRequest{Version: 1, ResourceTypes: repeat(int8(kmsg.ConfigResourceTypeTopic))},
		76: nil,
		77: &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: repeat("g")},
		78: &kmsg.ShareFetchRequest{Version: 2, GroupID: &group, MemberID: &group, MaxWaitMillis: 1, MaxBytes: 1 << 20, MaxRecords: 1, Topics: repeat(kmsg.ShareFetchRequestTopic{TopicID: topic,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{}, {}}})},
		79: &kmsg.ShareAcknowledgeRequest{Version: 2, GroupID: &group, MemberID: &group, ShareSessionEpoch: 1, Topics: repeat(kmsg.ShareAcknowledgeRequestTopic{TopicID: topic,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{AcknowledgeTypes: []int8{1}}}}}})},
		90: &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: repeat(kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group, Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: t, Partitions: []int32{0, 0}}}})},
		91: &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: repeat(kmsg.AlterShareGroupOffsetsRequestTopic{Topic: t, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}, {}}})},
		92: &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group, Topics: repeat(kmsg.DeleteShareGroupOffsetsRequestTopic{Topic: t})},
		89: &kmsg.StreamsGroupDescribeRequest{Version: 1, Groups: repeat("g")},
		75: &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 2000, Topics: repeat(kmsg.DescribeTopicPartitionsRequestTopic{Topic: t})},
	}
}

// Repeating an item causes no extra proposals, log lookups or response data in any API.
func TestDuplicateItemsCauseNoExtraWork(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_PutGroup{PutGroup: &statepb.PutGroup{Group: "sharers", Generation: 1, ProtocolType: "share", Share: true}}})
	topic, _ := f.meta.View().Topic("t")
	c := f.dial(t)
	if got := produceResult(c, produceOne(8, -1, "t", 0, batch(t, strings.Repeat("x", 500)))); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	requests := duplicateRequests("t", topic.ID)
	for _, a := range served() {
		req, known := requests[a.key]
		if !known {
			t.Errorf("%s has no entry in duplicateRequests", a.name)
		}
		if req == nil {
			continue
		}
		f.meta.mu.Lock()
		f.meta.proposals = 0
		f.meta.mu.Unlock()
		looks := f.parts.lookups.Load()
		c.send(req)
		_, body, err := c.frame()
		if err != nil {
			t.Errorf("%s: %v", a.name, err)
			c = f.dial(t)
			continue
		}
		f.meta.mu.Lock()
		asked := f.meta.proposals
		f.meta.mu.Unlock()
		looks = f.parts.lookups.Load() - looks
		refused := a.key == 19 || a.key == 33 || a.key == 37 || a.key == 44 || a.key == 49 // these APIs return an error for each duplicate
		looksPerItem := int64(1)
		if kmsg.Key(a.key) == kmsg.DeleteRecords { // the history needs the log start offset before and after
			looksPerItem = 3
		}
		if asked > 1 || looks > looksPerItem || len(body) > 10_000 && !refused || refused && asked > 0 {
			t.Errorf("%s with %d duplicates: %d proposals, %d lookups, a response of %d bytes", a.name, duplicateCount, asked, looks, len(body))
		}
	}
	f.parts.mu.Lock()
	defer f.parts.mu.Unlock()
	if n := len(f.parts.last.Items); n != 1 {
		t.Errorf("a Fetch of one partition read %d", n)
	}
}

// A topic may occur several times with different partitions, as librdkafka sends it.
func TestDistinctKeepsOrderAndTopics(t *testing.T) {
	type topic struct {
		name  string
		parts []int32
	}
	for _, c := range []struct{ in, want string }{
		{"a:1,2 b:1 a:3", "a:1,2 b:1 a:3"},
		{"a:2,1,2", "a:2,1"},
		{"a:1 b: a:1 c:5,5 a:1,7", "a:1 b: c:5 a:7"},
		{"", ""},
	} {
		var in []topic
		for w := range strings.FieldsSeq(c.in) {
			name, list, _ := strings.Cut(w, ":")
			one := topic{name: name}
			for _, p := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' }) {
				one.parts = append(one.parts, int32(p[0]-'0'))
			}
			in = append(in, one)
		}
		var out []string
		for _, k := range distinctPartitions(in, func(t *topic) (string, *[]int32) { return t.name, &t.parts }, func(n *int32) int32 { return *n }) {
			out = append(out, k.name+":"+strings.Trim(strings.ReplaceAll(fmt.Sprint(k.parts), " ", ","), "[]"))
		}
		if got := strings.Join(out, " "); got != c.want {
			t.Errorf("%q: %q, want %q", c.in, got, c.want)
		}
	}
}

// WriteTxnMarkers scans a partition for hanging transactions once, for any number of producers.
func TestMarkersOfManyProducers(t *testing.T) {
	f := start(t, nil)
	f.meta.mustApply(t, createT())
	req := &kmsg.WriteTxnMarkersRequest{Version: 1}
	for i := range duplicateCount {
		req.Markers = append(req.Markers, kmsg.WriteTxnMarkersRequestMarker{ProducerID: int64(i), Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}}})
	}
	c := f.dial(t)
	c.send(req)
	if _, _, err := c.frame(); err != nil {
		t.Fatal(err)
	}
	if n := f.parts.lookups.Load(); n != 1 {
		t.Errorf("one partition was searched %d times", n)
	}
}
