package switchover

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestLogStartsOfOneBroker(t *testing.T) {
	kafka, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	must(t, err)
	defer kafka.Close()
	kafka.ControlKey(int16(kmsg.ListOffsets), func(r kmsg.Request) (kmsg.Response, error, bool) {
		kafka.KeepControl()
		request := r.(*kmsg.ListOffsetsRequest)
		response := request.ResponseKind().(*kmsg.ListOffsetsResponse)
		for _, topic := range request.Topics {
			out := kmsg.ListOffsetsResponseTopic{Topic: topic.Topic}
			for _, p := range topic.Partitions {
				result := kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, Offset: 7}
				if p.Partition == 1 || p.Timestamp != -2 || request.ReplicaID != -2 {
					result.ErrorCode = kerr.TopicAuthorizationFailed.Code
				}
				out.Partitions = append(out.Partitions, result)
			}
			response.Topics = append(response.Topics, out)
		}
		return response, nil, true
	})
	addr := kafka.ListenAddrs()[0]
	control := ControlFiles{Work: t.TempDir()}
	for _, c := range []struct {
		broker id.BrokerID
		want   map[id.TopicPartition]id.Offset
	}{
		{0, map[id.TopicPartition]id.Offset{{Topic: "t"}: 7}},
		{1, nil}, // it has no replica, and the result of the earlier attempt must not remain
	} {
		starts, err := askLogStarts(t.Context(), addr, c.broker)
		must(t, err)
		must(t, control.storeLogStarts(starts))
		got, err := control.LogStarts()
		if err != nil || !maps.Equal(got, c.want) {
			t.Errorf("broker %d: %v, %v; want %v", c.broker, got, err, c.want)
		}
	}
}

func TestOnlyAReleaseWithDeleteRecordsIsAskedForLogStarts(t *testing.T) {
	kafka, err := kfake.NewCluster(kfake.NumBrokers(1))
	must(t, err)
	defer kafka.Close()
	h := newFakeHost(t)
	h.Kafka.Addrs = append(h.Kafka.Addrs, kafka.ListenAddrs()[0]) // the first port rejects requests, as with TLS
	if addr := h.findOpenPort(t.Context()); addr != "" {
		t.Errorf("a release before 0.11 is asked at %s", addr)
	}
	must(t, os.WriteFile(filepath.Join(h.ControlFiles.Source, "log-start-offset-checkpoint"), nil, 0o600))
	if addr := h.findOpenPort(t.Context()); addr != h.Kafka.Addrs[1] {
		t.Errorf("Kafka is asked at %q", addr)
	}
	h.Kafka.Unadvertised = h.Kafka.Addrs
	if addr := h.findOpenPort(t.Context()); addr != "" {
		t.Errorf("Kafka is asked at %s, which lists no replicas", addr)
	}
}

func TestPauseContinuesWithoutLogStarts(t *testing.T) {
	h := newFakeHost(t)
	must(t, h.ControlFiles.storeLogStarts([]logStart{{Offset: 1}}))
	h.openPort = h.ZooKeeper.Addrs[0]
	must(t, h.pause(t.Context()))
	if starts, err := h.ControlFiles.LogStarts(); err != nil || len(starts) > 0 {
		t.Errorf("the adoption gets %v, %v", starts, err)
	}
}
