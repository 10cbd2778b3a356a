package clients

import (
	"encoding/json"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var anyErrorCode = regexp.MustCompile(`"ErrorCode":[^0]`)

// succeedsAt sends a request to one broker, without retries.
func succeedsAt(t *testing.T, broker *kgo.Broker, req kmsg.Request) kmsg.Response {
	t.Helper()
	resp, err := broker.Request(t.Context(), req)
	if text, _ := json.Marshal(resp); err != nil || anyErrorCode.Match(text) {
		t.Errorf("%s: %v %.400s", kmsg.NameForKey(req.Key()), err, text)
	}
	return resp
}

// Burrow lists the offsets of __consumer_offsets right after the Metadata request that creates it, and
// exits on the first error. The leader may learn of the topic late, and be slow to open its logs.
func TestNewOffsetsTopicAtALaggingBroker(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true, Struck: true, Properties: map[string]string{"offsets.topic.num.partitions": "50"}})
		first := c.Node(harness.Controller(t, c.Brokers()))
		second := c.Nodes[first.ID%3]
		brokers := map[int32]*kgo.Broker{}
		for _, n := range c.Nodes {
			brokers[int32(n.ID)] = connectTo(t, n)
		}
		c.Links.Delay(first.Name, second.Name, 200*time.Millisecond)
		second.Strike("disk=slow")
		created := succeedsAt(t, brokers[int32(first.ID)], &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(state.OffsetsTopic)}}})
		partitions := created.(*kmsg.MetadataResponse).Topics[0].Partitions
		if len(partitions) != 50 {
			t.Fatalf("Metadata: %+v", created)
		}
		for _, p := range partitions {
			succeedsAt(t, brokers[p.Leader], &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: state.OffsetsTopic,
				Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: p.Partition, CurrentLeaderEpoch: -1, Timestamp: -1}}}}})
		}
	})
}

// connectTo returns an open connection to one broker.
func connectTo(t *testing.T, n *harness.Node) *kgo.Broker {
	broker := harness.Client(t, []string{n.Kafka}, kgo.RequestTimeoutOverhead(time.Minute)).SeedBrokers()[0]
	succeedsAt(t, broker, kmsg.NewPtrMetadataRequest())
	return broker
}

// A broker that receives the metadata late serves requests that depend on a change which another
// broker has just acknowledged.
func TestRequestsAtALaggingBroker(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
		first := c.Node(harness.Controller(t, c.Brokers()))
		second := c.Nodes[first.ID%3]
		controller, lagging := connectTo(t, first), connectTo(t, second)
		c.Links.Delay(first.Name, second.Name, 200*time.Millisecond)
		replicas := []int32{int32(second.ID)}
		create := &kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}}}}}
		last := int32(0)
		grow := func(at *kgo.Broker, by int32) {
			last += by
			topic := kmsg.CreatePartitionsRequestTopic{Topic: "t", Count: last + 1}
			for range by {
				topic.Assignment = append(topic.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: replicas})
			}
			succeedsAt(t, at, &kmsg.CreatePartitionsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreatePartitionsRequestTopic{topic}})
		}

		succeedsAt(t, controller, create)
		succeedsAt(t, controller, &kmsg.DeleteTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("t")}}})
		topicID := succeedsAt(t, lagging, create).(*kmsg.CreateTopicsResponse).Topics[0].TopicID
		grow(controller, 1)
		grow(lagging, 1)
		grow(controller, 1)
		succeedsAt(t, lagging, &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: 30_000, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: "t",
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: last, Replicas: replicas}}}}})

		grow(controller, 100) // the last log opens last
		var requests sync.WaitGroup
		for _, req := range []kmsg.Request{
			&kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "t",
				Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: last, CurrentLeaderEpoch: -1, Timestamp: -1}}}}},
			&kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "t",
				Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: last, CurrentLeaderEpoch: -1}}}}},
			&kmsg.FetchRequest{ReplicaID: -1, SessionEpoch: -1, MaxWaitMillis: 10_000, Topics: []kmsg.FetchRequestTopic{{TopicID: topicID,
				Partitions: []kmsg.FetchRequestTopicPartition{{Partition: last, CurrentLeaderEpoch: -1}}}}},
			&kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "t",
				Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: last}}}}},
			&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{last}}}},
			&kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: "t", Partitions: []int32{last}}}},
		} {
			requests.Go(func() {
				if dirs, ok := succeedsAt(t, connectTo(t, second), req).(*kmsg.DescribeLogDirsResponse); ok && len(dirs.Dirs[0].Topics) == 0 {
					t.Error("DescribeLogDirs omits the new replica")
				}
			})
		}
		requests.Wait()
	})
}
