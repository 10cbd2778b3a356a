// Package metrics exports a node's Prometheus metrics. Recorder counts events as they happen,
// Sources are read at scrape time, and Registry limits the wait for them. All are safe for
// concurrent use.
//
// A gate is a rule that delays or rejects a request of a ZooKeeper-based consumer to make its
// group's rebalance safe (docs/dev/design/zookeeper-groups.md).
package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/filecache"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/node/archiving"
	"github.com/barnabas-mq/barnabas/server/node/clientports"
	"github.com/barnabas-mq/barnabas/server/node/health"
	"github.com/barnabas-mq/barnabas/server/node/lagwatch"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/server/node/mirroring"
	"github.com/barnabas-mq/barnabas/server/node/peers"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// Sources are the components whose state is read at each scrape.
type Sources struct {
	Config  config.Config
	Raft    *raftmeta.Node
	Parts   *partition.Manager
	Groups  *groupcoord.Driver
	Znodes  *zkcompat.Backend
	Peers   *peers.Network
	Lags    *lagwatch.Service
	Ports   *clientports.Servers
	Health  *health.Monitor
	Archive *archiving.Service
	Mirrors *mirroring.Router

	// These serve the jmx_exporter port. Activity is nil without it.
	Activity    *activity.Recorder
	Coordinator *groupcoord.Client
	Life        *lifecycle.State

	GroupStream admin.GroupStream // for the admin port; set up by Register
}

// offsetsPerPartition times barnabas.metrics.max.partitions limits the committed offsets that get
// per-partition series by default.
const offsetsPerPartition = 10

// Register adds the node-level and the per-partition collectors. Raft must not have started yet.
func (src *Sources) Register(registry, ofPartitions Registry) {
	src.GroupStream.MaxOffsets = offsetsPerPartition * src.Config.MetricsMaxPartitions
	ofPartitions.MustRegister(admin.PartitionMetrics{
		Stream:   &src.GroupStream,
		View:     src.Raft.View,
		Controls: src.Peers.IsController,
		Logs:     src.leaderOffsets,
	})
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		admin.StateMetrics{
			Stream:   &src.GroupStream,
			View:     src.Raft.View,
			Controls: src.Peers.IsController,
			Logs:     src.Lags.LookupLag,
			Timings:  src.Lags.Timings,
			Unserved: src.Health.Unserved,
			Counts:   src.groupCounts,
		}, clientMetrics{src.Ports.Kafka})
	src.registerGauges(registry)
	src.countElections(registry)
	registry.MustRegister(
		memoryMetrics{src},
		stallMetrics{src.Health.DiskStalls},
		logMetrics{src.Parts},
		src.Mirrors,
		src.Archive,
		zkMetrics{src.Ports.ActiveZooKeeper},
	)
}

// groupCounts returns this node's coordinator counters over all terms, plus the rebalance gate
// counters of its Kafka and ZooKeeper ports.
func (src *Sources) groupCounts() groupcoord.Counts {
	c := src.Groups.Counts()
	add := func(g state.Gate, times int64, held time.Duration) {
		if times > 0 {
			was := c.Gates[string(g)]
			c.Gates[string(g)] = groupcoord.GateCount{Times: was.Times + times, Held: was.Held + held}
		}
	}
	for g, times := range src.Znodes.GateCounts() {
		add(g, times, 0)
	}
	if kafka := src.Ports.Kafka(); kafka != nil {
		_, counts := kafka.FetchDelays()
		for g, count := range counts {
			add(g, count.Times, count.Held)
		}
	}
	st := src.Ports.ZooKeeper.Stats()
	add(state.GateLoad, st.Slowed, st.SlowedFor)
	return c
}

// registerGauges adds the gauges that are computed at each scrape.
func (src *Sources) registerGauges(reg Registry) {
	reg.MustRegister(
		newComputedGauge("barnabas_unhealthy_reasons",
			"Number of problems reported by /healthz.",
			func() int { return len(src.Health.Unready()) + len(src.Health.Unhealthy()) }),
		newComputedGauge("barnabas_disk_slow", "1 while a disk of this node is much slower than those of other brokers, or the node is still demoted for it.",
			func() int {
				if src.Health.SlowDisk.Problem() != "" {
					return 1
				}
				return 0
			}),
		newComputedGauge("barnabas_log_dirs_overloaded",
			"Log directories whose writes waited longer than 100 ms during most of the last 40 seconds.",
			func() int { return len(src.Health.OverloadedDisks()) }),
		newComputedGauge("barnabas_partitions_withheld",
			"Partitions that a rebalance gate on this node is withholding from ZooKeeper-based consumers.",
			func() int { return src.Health.Withheld().Count() }),
		newComputedGauge("barnabas_group_partitions_stalled",
			"Partitions led by this node in which records wait for a live group, and that have no owner, or one that has stopped reading or committing them. "+
				"A partition counts once for each such group.",
			func() int { return len(src.Lags.OwnStalls()) }),
		newComputedGauge("barnabas_failed_reloads",
			"Key stores, certificates and keytabs whose last reload failed. The previous contents stay in use.",
			func() int { return len(filecache.Failures()) }),
		newComputedGauge("barnabas_request_queue_size",
			"Kafka requests waiting for memory or behind an earlier request on their connection.", func() int {
				if kafka := src.Ports.Kafka(); kafka != nil {
					return kafka.QueuedRequests()
				}
				return 0
			}),
		newComputedGauge("barnabas_partition_metrics_by_default",
			"1 if /metrics includes per-partition series by default, 0 if the cluster exceeds barnabas.metrics.max.partitions.",
			func() int {
				if src.PartitionsByDefault() {
					return 1
				}
				return 0
			}),
	)
}

// PartitionsByDefault counts the partitions of the whole cluster, so that all nodes agree and
// sums over them stay complete.
func (src *Sources) PartitionsByDefault() bool {
	left := src.Config.MetricsMaxPartitions
	src.Raft.View().Topics(func(t *state.Topic) bool {
		left -= int(t.Partitions)
		return left >= 0
	})
	return left >= 0
}

// leaderOffsets returns the log start offset and high watermark of each partition led here.
func (src *Sources) leaderOffsets() map[id.TopicPartition]admin.LogMarks {
	out := map[id.TopicPartition]admin.LogMarks{}
	for l := range src.Parts.Logs(nil) {
		if l.Role == "leading" {
			out[l.TopicPartition] = admin.LogMarks{Start: l.LogStart, HighWatermark: l.HighWatermark}
		}
	}
	return out
}
