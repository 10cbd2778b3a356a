package node

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/server/kafka"
)

// The configuration, the broker, the log and the cluster port must agree on the largest batch.
func TestLargestBatchFitsEverywhere(t *testing.T) {
	if config.MaxBatchBytes != partition.MaxBatchBytes {
		t.Errorf("message.max.bytes may be %d, a batch %d", config.MaxBatchBytes, partition.MaxBatchBytes)
	}
	const around = 8 << 20 // for the response's other partitions, without records
	if partition.MaxBatchBytes+around > peer.MaxPayload {
		t.Errorf("a batch of %d bytes does not fit a reply between nodes, %d", partition.MaxBatchBytes, peer.MaxPayload)
	}
	for value, ok := range map[string]bool{"104857600": true, "104857601": false, "2147483647": false} {
		if err := kafka.CheckTopicSetting("max.message.bytes", value); (err == nil) != ok {
			t.Errorf("max.message.bytes=%s: %v", value, err)
		}
		if c, err := config.Parse(map[string]string{"message.max.bytes": value, "socket.request.max.bytes": "2147483647"}, "box"); err != nil || c.Log.MessageMaxBytes != partition.MaxBatchBytes || (len(c.Notes) == 0) != ok {
			t.Errorf("message.max.bytes=%s: %d, %v, %v", value, c.Log.MessageMaxBytes, c.Notes, err)
		}
	}
}
