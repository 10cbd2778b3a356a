package switchover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// Kafka saves its log start offsets only once a minute, so its files lack the latest DeleteRecords. The agent
// therefore asks for them just before the freeze, and leaves them for StepAdopt. It has no credentials. Without
// a response, the adoption finds what Kafka would find after a crash.

// logStartsTimeout limits what a slow Kafka adds to the pause, which other hosts may have begun.
const logStartsTimeout = time.Second

// Values in a ListOffsets request.
const (
	anyReplica     = -2 // as the sender's ID: a follower responds too
	earliestOffset = -2 // as the timestamp
)

// logStart is the first offset of a replica's log.
type logStart struct {
	Partition id.TopicPartition
	Offset    id.Offset
}

// findOpenPort returns an address at which Kafka serves anonymous clients, if its release has DeleteRecords.
func (h *host) findOpenPort(ctx context.Context) string {
	if h.Kafka == nil || !kafkalog.SavesLogStarts(h.ControlFiles.Source) {
		return ""
	}
	for _, addr := range h.Kafka.Addrs {
		if !slices.Contains(h.Kafka.Unadvertised, addr) && probeKafka(ctx, addr) == serving {
			return addr
		}
	}
	return ""
}

// latestLogStarts returns the log starts of this broker's replicas, as far as Kafka reveals them.
func (h *host) latestLogStarts(ctx context.Context) []logStart {
	if h.openPort == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, logStartsTimeout)
	defer cancel()
	starts, err := askLogStarts(ctx, h.openPort, h.Node)
	if err != nil {
		h.log.Printf("warning: Kafka has not reported its log start offsets (%v); repeat the last minute's DeleteRecords after the switch", err)
	}
	return starts
}

// askLogStarts leaves out the partitions for which the broker returns an error, such as an authorizer's.
func askLogStarts(ctx context.Context, addr string, self id.BrokerID) (starts []logStart, err error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ClientID(kafkaext.MigrateID), kgo.DisableClientMetrics())
	if err != nil {
		return nil, err
	}
	defer func() { go client.Close() }() // the freeze must follow the response at once
	broker := client.SeedBrokers()[0]
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	response, err := earliestOffsetsRequest(metadata, self).RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				starts = append(starts, logStart{id.TopicPartition{Topic: t.Topic, Partition: p.Partition}, id.Offset(p.Offset)})
			}
		}
	}
	return starts, nil
}

// earliestOffsetsRequest covers the replicas of one broker.
func earliestOffsetsRequest(metadata *kmsg.MetadataResponse, broker id.BrokerID) *kmsg.ListOffsetsRequest {
	request := kmsg.NewPtrListOffsetsRequest()
	request.ReplicaID = anyReplica
	for _, t := range metadata.Topics {
		var partitions []kmsg.ListOffsetsRequestTopicPartition
		for _, p := range t.Partitions {
			if slices.Contains(p.Replicas, int32(broker)) {
				asked := kmsg.NewListOffsetsRequestTopicPartition()
				asked.Partition, asked.Timestamp = p.Partition, earliestOffset
				partitions = append(partitions, asked)
			}
		}
		if len(partitions) > 0 {
			request.Topics = append(request.Topics, kmsg.ListOffsetsRequestTopic{Topic: *t.Topic, Partitions: partitions})
		}
	}
	return request
}

// LogStartsFile returns the path of the file that LogStarts reads.
func (c ControlFiles) LogStartsFile() string { return filepath.Join(c.Work, "switch.log-starts") }

// storeLogStarts replaces those of an earlier attempt. They are durable, because `migrate verify` needs them later.
func (c ControlFiles) storeLogStarts(starts []logStart) error {
	err := ignore(os.Remove(c.LogStartsFile()), fs.ErrNotExist)
	if err != nil || len(starts) == 0 {
		return err
	}
	// Kafka's user owns the directory and reads the file. O_EXCL follows no symbolic link.
	f, err := os.OpenFile(c.LogStartsFile(), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(f.Chmod(0o644), json.NewEncoder(f).Encode(starts), f.Sync(), f.Close(), vfs.OS().SyncDir(c.Work))
}

// LogStarts returns the log start offsets that Kafka has reported before its freeze, if it has.
func (c ControlFiles) LogStarts() (map[id.TopicPartition]id.Offset, error) {
	data, err := os.ReadFile(c.LogStartsFile())
	if err != nil {
		return nil, ignore(err, fs.ErrNotExist)
	}
	var starts []logStart
	if err := json.Unmarshal(data, &starts); err != nil {
		return nil, fmt.Errorf("%s: %w", c.LogStartsFile(), err)
	}
	offsets := make(map[id.TopicPartition]id.Offset, len(starts))
	for _, s := range starts {
		offsets[s.Partition] = s.Offset
	}
	return offsets, nil
}
