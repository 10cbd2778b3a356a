package kafka

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// nullableCase is a request with fields that Kafka's schema declares nullable. Fields are named by dotted paths, in which a list stands
// for its first element.
type nullableCase struct {
	key      kmsg.Key
	version  int16
	nullable string         // paths, separated by spaces
	fields   map[string]any // values of the other fields
}

// nullableCases omits ACL filters and delegation tokens, which need a secured broker: integration/test/clients compares those.
// TxnOffsetCommit needs an open transaction, and has the same nullable fields as OffsetCommit.
func nullableCases(topicID [16]byte) []nullableCase {
	type f = map[string]any
	noTasks := []kmsg.TaskIDs{}
	config := f{"Resources.ResourceType": 2, "Resources.ResourceName": "t", "Resources.Configs.Name": "cleanup.policy", "ValidateOnly": true}
	return []nullableCase{
		{kmsg.Produce, 9, "TransactionID Topics.Partitions.Records", f{"Acks": 1, "Topics.Topic": "missing", "Topics.Partitions.Records": []byte{}}},
		{kmsg.Fetch, 12, "ClusterID", f{"Topics.Topic": "t", "Topics.Partitions.Partition": 0}},
		{kmsg.Metadata, 12, "Topics Topics.Topic", f{"Topics.TopicID": topicID}},
		{kmsg.Metadata, 13, "Topics.Topic", f{"Topics.TopicID": [16]byte{7}}},
		{kmsg.OffsetCommit, 8, "InstanceID Topics.Partitions.Metadata", f{"Group": "g", "Topics.Topic": "t", "Topics.Partitions.Offset": 1}},
		{kmsg.OffsetFetch, 7, "Topics", f{"Group": "g"}},
		{kmsg.OffsetFetch, 9, "Groups.Topics Groups.MemberID", f{"Groups.Group": "g"}},
		{kmsg.JoinGroup, 9, "InstanceID Reason", f{"Group": "j", "MemberID": "m", "SessionTimeoutMillis": 30000, "ProtocolType": "p", "Protocols.Name": "n"}},
		{kmsg.Heartbeat, 4, "InstanceID", f{"Group": "g", "MemberID": "m"}},
		{kmsg.LeaveGroup, 5, "Members.InstanceID Members.Reason", f{"Group": "g", "Members.MemberID": "m"}},
		{kmsg.SyncGroup, 5, "InstanceID ProtocolType Protocol", f{"Group": "g", "MemberID": "m", "ProtocolType": new("p"), "Protocol": new("n")}},
		{kmsg.ApiVersions, 5, "ClusterID", f{"ClientSoftwareName": "a", "ClientSoftwareVersion": "1", "NodeID": 1}},
		{kmsg.CreateTopics, 4, "Topics.Configs.Value", f{"Topics.Topic": "new", "Topics.NumPartitions": 1, "Topics.ReplicationFactor": 1, "Topics.Configs.Name": "cleanup.policy", "ValidateOnly": true}},
		{kmsg.DeleteTopics, 6, "Topics.Topic", f{"Topics.TopicID": [16]byte{7}}},
		{kmsg.DeleteTopics, 6, "Topics.Topic", nil},
		{kmsg.InitProducerID, 4, "TransactionalID", f{"TransactionTimeoutMillis": 1000}},
		{kmsg.DescribeConfigs, 4, "Resources.ConfigNames", f{"Resources.ResourceType": 2, "Resources.ResourceName": "t"}},
		{kmsg.AlterConfigs, 2, "Resources.Configs.Value", config},
		{kmsg.IncrementalAlterConfigs, 1, "Resources.Configs.Value", config},
		{kmsg.DescribeLogDirs, 4, "Topics", nil},
		{kmsg.CreatePartitions, 3, "Topics.Assignment", f{"Topics.Topic": "t", "Topics.Count": 3, "ValidateOnly": true}},
		{kmsg.ElectLeaders, 2, "Topics", nil},
		{kmsg.AlterPartitionAssignments, 0, "Topics.Partitions.Replicas", f{"Topics.Topic": "t"}},
		{kmsg.ListPartitionReassignments, 0, "Topics", nil},
		{kmsg.DescribeClientQuotas, 1, "Components.Match", f{"Components.EntityType": "user"}},
		{kmsg.DescribeClientQuotas, 1, "Components.Match", f{"Components.EntityType": "user", "Components.MatchType": 1}},
		{kmsg.DescribeClientQuotas, 1, "Components.Match", f{"Components.EntityType": "user", "Components.MatchType": 2}},
		{kmsg.AlterClientQuotas, 1, "Entries.Entity.Name", f{"Entries.Entity.Type": "user", "Entries.Ops.Key": "producer_byte_rate", "Entries.Ops.Value": 1e9, "ValidateOnly": true}},
		{kmsg.DescribeUserSCRAMCredentials, 0, "Users", nil},
		{kmsg.ListTransactions, 2, "TransactionalIDPattern", nil},
		{kmsg.ConsumerGroupHeartbeat, 1, "InstanceID RackID SubscribedTopicNames SubscribedTopicRegex ServerAssignor Topics", f{"Group": "c", "MemberID": "m",
			"RebalanceTimeoutMillis": 30000, "SubscribedTopicNames": []string{"missing"}, "Topics": []kmsg.ConsumerGroupHeartbeatRequestTopic{}}},
		{kmsg.ShareGroupHeartbeat, 1, "RackID SubscribedTopicNames", f{"GroupID": "s", "MemberID": "m", "SubscribedTopicNames": []string{"missing"}}},
		{kmsg.StreamsGroupHeartbeat, 0, "InstanceID RackID Topology ActiveTasks StandbyTasks WarmupTasks ProcessID UserEndpoint ClientTags TaskOffsets TaskEndOffsets",
			f{"Group": "app", "MemberID": "m", "RebalanceTimeoutMillis": 30000, "ProcessID": new("p"), "Topology": &kmsg.StreamsGroupHeartbeatRequestTopology{},
				"ActiveTasks": noTasks, "StandbyTasks": noTasks, "WarmupTasks": noTasks}},
		{kmsg.DescribeTopicPartitions, 0, "Cursor", nil},
		{kmsg.ShareFetch, 1, "GroupID MemberID", f{"GroupID": new("s"), "MemberID": new("m"), "ShareSessionEpoch": 1}},
		{kmsg.ShareAcknowledge, 1, "GroupID MemberID", f{"GroupID": new("s"), "MemberID": new("m"), "ShareSessionEpoch": 1}},
		{kmsg.DescribeShareGroupOffsets, 0, "Groups.Topics", f{"Groups.GroupID": "s"}},
	}
}

// fieldAt returns the field at a path, adding an element to each empty list on the way.
func fieldAt(req kmsg.Request, path string) reflect.Value {
	v := reflect.ValueOf(req).Elem()
	for name := range strings.SplitSeq(path, ".") {
		if v.Kind() == reflect.Slice {
			if v.Len() == 0 {
				v.Set(reflect.MakeSlice(v.Type(), 1, 1))
				v.Index(0).Addr().Interface().(interface{ Default() }).Default()
			}
			v = v.Index(0)
		}
		v = v.FieldByName(name)
		if !v.IsValid() {
			panic(fmt.Sprintf("%T has no field %s", req, path))
		}
	}
	return v
}

// request builds the request with the field at path null or empty.
func (c nullableCase) request(path string, null bool) kmsg.Request {
	req := c.key.Request()
	req.SetVersion(c.version)
	for path, value := range c.fields {
		field := fieldAt(req, path)
		field.Set(reflect.ValueOf(value).Convert(field.Type()))
	}
	switch field := fieldAt(req, path); {
	case null:
		field.SetZero()
	case field.Kind() == reflect.Slice:
		field.Set(reflect.MakeSlice(field.Type(), 0, 0))
	default:
		field.Set(reflect.New(field.Type().Elem()))
	}
	return req
}

// responseShape lists a response's errors and its non-empty lists of structures, without duplicates.
func responseShape(v reflect.Value, path string) (shape []string) {
	switch {
	case path == ".Status", path == ".PartitionsByUserEndpoint": // these follow the progress of a streams assignment, which Kafka delays
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			shape = append(shape, responseShape(v.Field(i), path+"."+v.Type().Field(i).Name)...)
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		for i := range v.Len() {
			shape = append(append(shape, path), responseShape(v.Index(i), path)...)
		}
	case strings.HasSuffix(path, "ErrorCode") && v.Int() != 0:
		shape = append(shape, fmt.Sprintf("%s=%d", path, v.Int()))
	}
	slices.Sort(shape)
	return slices.Compact(shape)
}

// TestNullAndEmptyLikeKafka44 sends nullable request fields as null and as empty, to Apache Kafka 4.4 and to barnabas.
func TestNullAndEmptyLikeKafka44(t *testing.T) {
	f := startReal(t, nil)
	f.meta.raise(t, state.MaxLevel)
	names, got := nullableOutcomes(f.dial(t))
	_, want := nullableOutcomes(dialKafka(t, reference.Kafka44(t)))
	for i, name := range names {
		if reason, deliberate := nullableDifferences[name]; deliberate == (got[i] == want[i]) {
			t.Errorf("%s: got %s, Kafka %s; expected difference: %q", name, got[i], want[i], reason)
		}
	}
}

// nullableDifferences are the deliberate differences, with their reasons.
var nullableDifferences = map[string]string{
	"SyncGroup v5 ProtocolType null":             "the field stays optional, as in earlier versions; Kafka requires it",
	"SyncGroup v5 Protocol null":                 "the field stays optional, as in earlier versions; Kafka requires it",
	"ElectLeaders v2 Topics null":                "topics without an election are omitted; Kafka lists them without partitions",
	"StreamsGroupHeartbeat v0 ActiveTasks null":  "a joining member may send null for no tasks",
	"StreamsGroupHeartbeat v0 StandbyTasks null": "a joining member may send null for no tasks",
	"StreamsGroupHeartbeat v0 WarmupTasks null":  "a joining member may send null for no tasks",
	"ShareFetch v1 GroupID empty":                "a group ID cannot be empty",
	"ShareAcknowledge v1 GroupID empty":          "a group ID cannot be empty",
}

func nullableOutcomes(c *client) (names, outcomes []string) {
	topicID := createTopic(c, 7, "t", 2, 1, nil).TopicID
	awaitLeader(c, "t", 2)
	awaitCoordinators(c)
	for _, tc := range nullableCases(topicID) {
		for path := range strings.FieldsSeq(tc.nullable) {
			for _, form := range []string{"null", "empty"} {
				req := tc.request(path, form == "null")
				c.send(req)
				names = append(names, fmt.Sprintf("%s v%d %s %s", tc.key.Name(), tc.version, path, form))
				outcomes = append(outcomes, fmt.Sprint(responseShape(reflect.ValueOf(c.receive(req)).Elem(), "")))
			}
		}
	}
	return names, outcomes
}
