package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// wideWorkloads are those of bench/WIDE.md. Their order keeps few clusters running at a time, lets
// small requests warm a peer for larger ones, and leaves a largeCluster to the last rows of its nodes.
var wideWorkloads = slices.Concat(
	against(againstOldKafka, 30*time.Second, oldClientWorkloads),
	against([]string{kcat, barnabas}, 0, commandWorkloads),
	against(againstZooKeeper, 10*time.Second, znodeWorkloads),
	against([]string{kafkaSecured, barnabasSecured}, 40*time.Second, currentClientWorkloads),
)

// against returns the workloads with their systems, which take some time to start.
func against(systems []string, startTime time.Duration, lines []workload) []workload {
	lines = slices.Clone(lines)
	for i := range lines {
		lines[i].systems = systems
	}
	lines[0].setupTime += startTime
	return lines
}

// oldTopic returns the settings of a topic that Kafka stores in format 0 or 1, and that a migration keeps.
func oldTopic(format int, more map[string]string) map[string]string {
	config := map[string]string{
		"message.format.version": []string{"0.8.2", "0.10.2"}[format],
		"retention.ms":           "-1", // the timestamps of format 1 are constant
	}
	maps.Copy(config, more)
	return config
}

var format0 = oldTopic(0, nil)

// writeAndReadCompressed is the whole cost of a compressed old topic with one consumer.
func writeAndReadCompressed(format int, codec string) workload {
	name := fmt.Sprintf("old-%s-format%d", codec, format)
	return workload{name: name, about: "Message written and read once, in wrappers of 200", run: writeAndRead, dataset: name,
		config: oldTopic(format, nil), pinned: true, partitions: 1, format: int8(format), codec: codec, batch: 200, size: 256, groups: 1}
}

var oldClientWorkloads = []workload{
	{name: "old-acks1", about: "Request with one message of 100 bytes", run: produceAcks1(0),
		dataset: "old-small", config: format0, pinned: true, partitions: 1, batch: 1, size: 100, headStart: time.Minute},
	{name: "old-acks0", about: "The same with `acks=0`, and `acks=1` in every hundredth", run: produceAcks1(99),
		dataset: "old-small", config: format0, pinned: true, partitions: 1, batch: 1, size: 100},
	{name: "old-tail-10", about: "Message of 100 bytes, written and read by 10 waiting consumers", run: writeAndRead,
		dataset: "old-small", config: format0, pinned: true, partitions: 1, batch: 1, size: 100, groups: 10},
	{name: "old-backlog-single", about: "Message read, of 20,000 that were written one at a time", run: readBacklog, fill: fillWith(20_000),
		dataset: "old-single", config: format0, pinned: true, partitions: 1, batch: 1, size: 100, setupTime: 10 * time.Second},
	{name: "old-backlog-batches", about: "Message read, of 100,000 that were written 200 at a time", run: readBacklog, fill: fillWith(500),
		dataset: "old-batches", config: format0, pinned: true, partitions: 1, batch: 200, size: 256},
	{name: "old-acks1-100p", about: "Request with one message of 100 bytes for each of 100 partitions", run: produceAcks1(0),
		dataset: "old-spread", config: format0, pinned: true, partitions: 100, batch: 1, size: 100, setupTime: 5 * time.Second},
	writeAndReadCompressed(0, "snappy"),
	writeAndReadCompressed(1, "snappy"),
	writeAndReadCompressed(0, "gzip"),
	writeAndReadCompressed(1, "gzip"),
	{name: "old-metadata", about: "Metadata v0 for a topic of 12 partitions", run: askMetadata(0), dataset: "old-twelve", config: format0, partitions: 12},
	{name: "old-offsets-500-segments", about: "ListOffsets v0 for the end of a log of 500 segments", run: askOldLogEnd, fill: fillWith(500),
		dataset: "old-segments", config: oldTopic(0, map[string]string{"segment.bytes": "1500"}), pinned: true, partitions: 1, batch: 1, size: 1000,
		setupTime: 10 * time.Second},
	{name: "0.8.2-produce", about: "Message from six Scala producers, `acks=all`, batches of 200", run: legacyProduce,
		config: format0, partitions: 6, size: 256, codec: "none", rate: 250_000, setupTime: 5 * time.Second},
	{name: "old-acks1-100k", about: "Request with one message of 100 KB", run: produceAcks1(0),
		config: format0, pinned: true, partitions: 1, batch: 1, size: 100_000},
	{name: "old-commit", about: "OffsetCommit v1 of 12 offsets, from 3 groups", run: commitToBrokers(1),
		dataset: "old-twelve", config: format0, partitions: 12, groups: 3, setupTime: 5 * time.Second},
	{name: "old-offset-fetch", about: "OffsetFetch v1 of 12 offsets", run: fetchOffsets, dataset: "old-twelve", config: format0, partitions: 12, groups: 1},
}

var commandWorkloads = []workload{
	{name: "cli-produce-1", about: "Run of `produce` with one line", run: produceLines, partitions: 1, batch: 1, size: 256},
	{name: "cli-produce-100k", about: "Run of `produce` with 100,000 lines", run: produceLines, partitions: 1, batch: 100_000, size: 256},
	{name: "cli-consume-100k", about: "Run of `consume` that prints 100,000 records", run: consumeLines, fill: fillWith(500),
		dataset: "lines", pinned: true, partitions: 1, format: 2, batch: 200, size: 256},
}

var znodeWorkloads = []workload{
	{name: "znodes-32", about: "`create` of 100 bytes, from 32 sessions", run: createZnodes, size: 100, producers: 32, headStart: 20 * time.Second},
	{name: "commits-3", about: "`setData` of an offset under `/consumers`, from 3 groups", run: commitOffsets, groups: 3},
	{name: "commit-bursts", about: "`setData` of an offset, from 3 groups that commit 12 in a row and pause for 50 ms", run: commitInBursts, groups: 3},
	{name: "zk-get", about: "`getData` of 100 bytes, from 3 sessions", run: readZnode, size: 100, producers: 3},
	{name: "zk-get-500k", about: "`getData` of 500 KB", run: readZnode, size: 500_000, producers: 1},
	{name: "zk-children-5000", about: "`getChildren` with 5,000 names", run: listChildren, shared: &fixture{createChildren}, producers: 1},
	{name: "zk-multi", about: "`multi` of 10 creates, from 3 sessions", run: createInMulti, size: 100, producers: 3},
	{name: "zk-set-100k", about: "`setData` of 100 KB", run: setZnode, size: 100_000, producers: 1},
	{name: "zk-watch-50", about: "Watch set and fired, with 50 sessions on one znode", run: notifyWatchers, producers: 50},
	{name: "zk-session", about: "Session that creates one ephemeral znode, from 3 clients", run: openSessions, size: 100, producers: 1},
	{name: "zk-mntr-4000p", about: "`mntr` at a node with 4,000 partitions", run: monitor, shared: largeCluster, setupTime: 30 * time.Second},
}

var currentClientWorkloads = []workload{
	{name: "latency", about: "Record of 1 KiB from franz-go, one in flight, `acks=all`", run: franzLatency,
		dataset: "single", partitions: 6, size: 1024, setupTime: 2 * time.Minute}, // includes sendSmallRequests
	{name: "produce-zstd", about: "Request with a zstd batch of 400 records", run: produceAcks1(0),
		dataset: "zstd", pinned: true, partitions: 1, format: 2, codec: "zstd", batch: 400, size: 256},
	{name: "produce-1k", about: "Record of 1 KiB from 4 idempotent producers, batches of 16 KiB, `acks=all`", run: generate,
		partitions: 6, size: 1024, producers: 4},
	{name: "tail-1k-20g", about: "Record of 1 KiB delivered to one of 20 consumers that follow a producer", run: generate,
		partitions: 6, size: 1024, producers: 1, groups: 20, tail: true},
	{name: "consume-1k", about: "Record of 1 KiB read from a backlog", run: generate, fill: franzProduce,
		dataset: "filled", partitions: 6, size: 1024, groups: 1},
	{name: "tls-consume-1k", about: "Record of 1 KiB read from a backlog over TLS", run: generate, fill: franzProduce, overTLS: true,
		dataset: "filled-tls", partitions: 6, size: 1024, groups: 1},
	{name: "tls-produce-1k", about: "As `produce-1k`, over TLS", run: generate, overTLS: true, partitions: 6, size: 1024, producers: 4},
	{name: "sasl-connect", about: "Connection with SASL/PLAIN, ApiVersions and Metadata", run: connect(true)},
	{name: "tls-connect", about: "Connection with TLS, ApiVersions and Metadata", run: connect(false), overTLS: true},
	{name: "offset-by-time", about: "ListOffsets by time, in a closed segment of 100 MB", run: seekByTime, fill: fillByTime, dataset: "timed",
		config: map[string]string{"segment.bytes": timedSegmentBytes}, pinned: true, partitions: 1, format: 2, batch: 60, size: 256,
		setupTime: 10 * time.Second},
	{name: "commit-16g", about: "OffsetCommit v8 of 12 offsets, from 16 groups", run: commitToBrokers(8),
		dataset: "twelve", partitions: 12, groups: 16, setupTime: 5 * time.Second},
	{name: "heartbeat", about: "ConsumerGroupHeartbeat of a stable member", run: sendHeartbeats, dataset: "twelve", partitions: 12},
	{name: "join-leave", about: "JoinGroup, SyncGroup, Heartbeat and LeaveGroup, from 3 groups", run: joinAndLeave,
		dataset: "twelve", partitions: 12, groups: 3},
	{name: "describe-500g", about: "ListGroups and DescribeGroups of 500 groups", run: describeGroups, shared: &fixture{fillGroups},
		dataset: "twelve", partitions: 12, groups: 500, setupTime: 10 * time.Second},
	{name: "transactions-8", about: "Transaction of 100 records and an offset, from 8 franz-go producers", run: runTransactions,
		dataset: "transacted", partitions: transactionPartitions, producers: 8, setupTime: 5 * time.Second},
	{name: "alter-config", about: "IncrementalAlterConfigs of one topic", run: alterConfig, dataset: "altered", partitions: 1},
	{name: "describe-6000-acls", about: "DescribeAcls with 6,000 ACLs", run: describeACLs, shared: manyACLs, setupTime: 5 * time.Second},
	{name: "metadata-4000p", about: "Metadata v12 for 2,000 topics", run: askMetadata(12), shared: largeCluster, setupTime: time.Minute},
	{name: "offsets-4000p", about: "ListOffsets for the ends of 4,000 partitions", run: askAllLogEnds, shared: largeCluster},
	{name: "describe-configs", about: "DescribeConfigs of 100 topics", run: describeConfigs, shared: largeCluster},
}

// selectWide resolves the -lines and -systems flags of the wide comparison.
func selectWide(selected, systems string) (lines []workload, err error) {
	if systems != "" && systems != barnabas {
		return nil, fmt.Errorf("with -wide, -systems can only be %s", barnabas)
	}
	for name := range strings.SplitSeq(selected, ",") {
		l, err := find(wideWorkloads, name)
		if err != nil {
			return nil, err
		}
		if systems != "" {
			l.systems = l.systems[1:]
		}
		lines = append(lines, l)
	}
	return lines, nil
}

// complete reports whether the lines are the whole comparison.
func complete(lines []workload) bool {
	return slices.EqualFunc(lines, wideWorkloads, func(a, b workload) bool { return a.name == b.name && slices.Equal(a.systems, b.systems) })
}
