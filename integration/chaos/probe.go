package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/partition/record"
)

const (
	// canaryTopic receives the write probes, which would confuse the checkers of the other topics.
	canaryTopic = "health-canary"
	// probeTimeout exceeds the client's Produce timeout, so that partitions fail individually.
	probeTimeout = 12 * time.Second
)

// probePartitions asks one broker for the end offset of each partition of the topics, and writes to
// each partition of canaryTopic with acks=all. Every broker is probed, so no client's backoff or
// stale metadata can prolong an outage.
func probePartitions(ctx context.Context, broker *kgo.Broker, topics []string, ledger *audit.HealthLedger) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	note := func(topic string, partition int32, ok bool) {
		operation := "read"
		if topic == canaryTopic {
			operation = "write"
		}
		ledger.Attempted(fmt.Sprintf("%s %s-%d", operation, topic, partition), ok, time.Now())
	}
	describe := kmsg.NewPtrMetadataRequest()
	for _, topic := range append([]string{canaryTopic}, topics...) {
		describe.Topics = append(describe.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	metadata, err := describe.RequestWith(ctx, broker)
	if err != nil {
		return
	}
	read, write := kmsg.NewPtrListOffsetsRequest(), kmsg.NewPtrProduceRequest()
	write.Acks = -1
	for _, t := range metadata.Topics {
		reads, writes := kmsg.ListOffsetsRequestTopic{Topic: *t.Topic}, kmsg.ProduceRequestTopic{Topic: *t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			// Enter the partition in the ledger now, so that it counts as failing if no response follows.
			note(*t.Topic, p.Partition, false)
			if *t.Topic == canaryTopic {
				writes.Partitions = append(writes.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: canaryBatch()})
			} else {
				reads.Partitions = append(reads.Partitions, kmsg.ListOffsetsRequestTopicPartition{
					Partition:          p.Partition,
					CurrentLeaderEpoch: -1,
					Timestamp:          -1,
				})
			}
		}
		if *t.Topic == canaryTopic {
			write.Topics = append(write.Topics, writes)
		} else {
			read.Topics = append(read.Topics, reads)
		}
	}
	if resp, err := read.RequestWith(ctx, broker); err == nil {
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				note(t.Topic, p.Partition, p.ErrorCode == 0)
			}
		}
	}
	if resp, err := write.RequestWith(ctx, broker); err == nil {
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				note(canaryTopic, p.Partition, p.ErrorCode == 0)
			}
		}
	}
}

func canaryBatch() []byte {
	batch, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: time.Now().UnixMilli()}})
	if err != nil {
		panic(err) // the record is valid and uncompressed
	}
	return batch
}
