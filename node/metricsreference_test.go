package node

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/machine"
	"github.com/barnabas-mq/barnabas/internal/memory"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/node/config"
	"github.com/barnabas-mq/barnabas/node/internal/metrics"
)

// metricTypes lists the metrics that are neither gauges nor counters, whose names end in _total. TestDocumentedMetricsExist compares the
// types on the page with a real scrape.
var metricTypes = map[string]string{
	"barnabas_request_seconds":       "histogram",
	"barnabas_request_queue_seconds": "histogram",
	"barnabas_log_flush_seconds":     "histogram",
	"barnabas_gate_hold_seconds":     "summary",
	"barnabas_client_metric":         "untyped",
}

const (
	jmxController = "kafka.controller:type=KafkaController,name="
	jmxElections  = "kafka.controller:type=ControllerStats,name="
	jmxReplicas   = "kafka.server:type=ReplicaManager,name="
	jmxTopics     = "kafka.server:type=BrokerTopicMetrics,name="
	jmxRequests   = "kafka.network:type=RequestMetrics,name="
	jmxPartition  = "kafka.cluster:type=Partition,name="
	jmxLog        = "kafka.log:type=Log,name="
)

var jmxEquivalents = map[string]string{
	"barnabas_active_controller":                       jmxController + "ActiveControllerCount",
	"barnabas_follower_max_lag_records":                "kafka.server:type=ReplicaFetcherManager,name=MaxLag",
	"barnabas_group_rebalances_total":                  "kafka.server:type=group-coordinator-metrics group-completed-rebalance-count",
	"barnabas_isr_expands_total":                       jmxReplicas + "IsrExpandsPerSec",
	"barnabas_isr_shrinks_total":                       jmxReplicas + "IsrShrinksPerSec",
	"barnabas_kafka_connections":                       "kafka.server:type=socket-server-metrics connection-count",
	"barnabas_leader_elections_total":                  jmxElections + "LeaderElectionRateAndTimeMs",
	"barnabas_leaders":                                 jmxReplicas + "LeaderCount",
	"barnabas_legacy_requests_total":                   jmxRequests + "DeprecatedRequestsPerSec",
	"barnabas_log_dirs_offline":                        "kafka.log:type=LogManager,name=OfflineLogDirectoryCount",
	"barnabas_log_flush_seconds":                       "kafka.log:type=LogFlushStats,name=LogFlushRateAndTimeMs",
	"barnabas_memory_pool_used_bytes":                  "kafka.network:type=SocketServer,name=MemoryPoolUsed",
	"barnabas_partitions_not_preferred_leader":         jmxController + "PreferredReplicaImbalanceCount",
	"barnabas_partitions_offline":                      jmxController + "OfflinePartitionsCount",
	"barnabas_partitions_under_min_isr":                jmxReplicas + "UnderMinIsrPartitionCount",
	"barnabas_partitions_under_replicated":             jmxReplicas + "UnderReplicatedPartitions",
	"barnabas_raft_applied_index":                      jmxController + "LastAppliedRecordOffset",
	"barnabas_raft_term":                               "kafka.server:type=raft-metrics current-epoch",
	"barnabas_replicas":                                jmxReplicas + "PartitionCount",
	"barnabas_request_errors_total":                    jmxRequests + "ErrorsPerSec",
	"barnabas_request_queue_seconds":                   jmxRequests + "RequestQueueTimeMs",
	"barnabas_request_queue_size":                      "kafka.network:type=RequestChannel,name=RequestQueueSize",
	"barnabas_request_seconds":                         jmxRequests + "TotalTimeMs",
	"barnabas_throttled_seconds_total":                 jmxRequests + "ThrottleTimeMs",
	"barnabas_topic_read_bytes_total":                  jmxTopics + "BytesOutPerSec",
	"barnabas_topic_rejected_bytes_total":              jmxTopics + "BytesRejectedPerSec",
	"barnabas_topic_stored_bytes":                      jmxLog + "Size",
	"barnabas_topic_written_bytes_total":               jmxTopics + "BytesInPerSec",
	"barnabas_topic_written_records_total":             jmxTopics + "MessagesInPerSec",
	"barnabas_unclean_leader_elections_total":          jmxElections + "UncleanLeaderElectionsPerSec",
	"barnabas_zk_connections":                          "mntr zk_num_alive_connections",
	"barnabas_zk_data_bytes":                           "mntr zk_approximate_data_size",
	"barnabas_zk_ephemerals":                           "mntr zk_ephemerals_count",
	"barnabas_zk_latency_seconds":                      "mntr zk_avg_latency",
	"barnabas_zk_outstanding_requests":                 "mntr zk_outstanding_requests",
	"barnabas_zk_packets_received_total":               "mntr zk_packets_received",
	"barnabas_zk_packets_sent_total":                   "mntr zk_packets_sent",
	"barnabas_zk_sessions":                             "mntr zk_global_sessions",
	"barnabas_zk_watches":                              "mntr zk_watch_count",
	"barnabas_zk_znodes":                               "mntr zk_znode_count",
	"kafka_brokers":                                    jmxController + "ActiveBrokerCount",
	"kafka_topic_partition_in_sync_replica":            jmxPartition + "InSyncReplicasCount",
	"kafka_topic_partition_oldest_offset":              jmxLog + "LogStartOffset",
	"kafka_topic_partition_replicas":                   jmxPartition + "ReplicasCount",
	"kafka_topic_partition_under_replicated_partition": jmxPartition + "UnderReplicated",
}

// metricsPage has ~ in place of backticks.
const metricsPage = `# Metrics

<!-- Generated by TestGeneratedReferenceMetrics. Run "make generate" instead of editing. -->

Each node serves Prometheus metrics at ~/metrics~ on its admin port. Scrape all nodes: each cluster-wide series is exported by one node,
so sums across nodes are correct. There are [alert rules](../monitoring/alarms.yml) and a Grafana [dashboard](../monitoring/board.json).

- Metrics that start with ~kafka_~ have kafka_exporter's names and labels. The standard ~go_~ and ~process_~ metrics are exported too.
- The last column is the closest Kafka JMX MBean or ZooKeeper ~mntr~ key. Apply ~rate()~ to a counter to get a ~PerSec~ value.
- The ~barnabas_backup_~, ~barnabas_object_storage_~ and ~barnabas_tiered_~ metrics exist only with ~object.storage.url~.
- While a disk hangs, series that depend on it are omitted and the rest is still served.

## Node and cluster metrics

%s
## Per-partition metrics

These are included while the cluster has at most ~barnabas.metrics.max.partitions~ partitions (default %d).
~/metrics?partitions=true~ always includes them, and ~/metrics?partitions=false~ never does.

%s
## Memory pools

These are the values of the ~pool~ label. Sizes are in MiB and grow in proportion to ~barnabas.memory.limit.bytes~, up to a maximum.
A single request or batch that is larger than its pool is handled alone.

| Pool | 512 MiB limit | 2 GiB limit | Maximum | Contents |
|---|---|---|---|---|
%s`

func TestGeneratedReferenceMetrics(t *testing.T) {
	cfg, err := config.Parse(map[string]string{"log.dirs": t.TempDir()}, "localhost")
	if err != nil {
		t.Fatal(err)
	}
	n, err := assemble(machine.Local(), cfg, slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer n.dir.Close()
	var pools strings.Builder
	for p := range memory.NumPools {
		size := func(limit memory.Limit) int64 { return limit.Size(p) >> 20 }
		fmt.Fprintf(&pools, "| `%v` | %d | %d | %d | %s |\n", p, size(512<<20), size(2<<30), size(0), p.Description())
	}
	page := fmt.Sprintf(strings.ReplaceAll(metricsPage, "~", "`"), metricsTable(t, n.registry), cfg.MetricsMaxPartitions, metricsTable(t, n.partitionRegistry), &pools)
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(jmxEquivalents)), maps.Keys(metricTypes)) {
		if !strings.Contains(page, "| `"+name+"` |") {
			t.Errorf("%s is not registered", name)
		}
	}
	testtool.Generated(t, "docs/reference/metrics.md", page)
}

// A prometheus.Desc exposes its fields only through String.
var descFields = regexp.MustCompile(`fqName: "(\w+)", help: ("(?:[^"\\]|\\.)*").*variableLabels: \{(.*?)\}`)

func metricsTable(t *testing.T, reg metrics.Registry) string {
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		reg.Describe(descs)
	}()
	code := func(s string) string {
		if s == "" {
			return ""
		}
		return "`" + strings.ReplaceAll(s, " ", "` `") + "`"
	}
	var rows []string
	for d := range descs {
		m := descFields.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("cannot parse %v", d)
		}
		name, kind := m[1], "gauge"
		if strings.HasPrefix(name, "go_") || strings.HasPrefix(name, "process_") {
			continue
		}
		if strings.HasSuffix(name, "_total") {
			kind = "counter"
		}
		help, err := strconv.Unquote(m[2])
		if err != nil || help == "" {
			t.Errorf("%s has no description: %v", name, err)
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s | %s | %s |\n", name, cmp.Or(metricTypes[name], kind), code(strings.ReplaceAll(m[3], ",", " ")), help, code(jmxEquivalents[name])))
	}
	slices.Sort(rows)
	rows = slices.Compact(rows) // DescribeByCollect repeats a descriptor for each of its series
	return "| Metric | Type | Labels | Meaning | JMX equivalent |\n|---|---|---|---|---|\n" + strings.Join(rows, "")
}
