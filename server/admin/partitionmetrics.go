package admin

import (
	"math"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var (
	descLeader = desc("kafka_topic_partition_leader",
		"Broker ID of the partition leader, or -1. Exported by the controller.", "topic", "partition")
	descPreferred = desc("kafka_topic_partition_leader_is_preferred",
		"1 if the preferred replica leads the partition. Exported by the controller.", "topic", "partition")
	descReplicas = desc("kafka_topic_partition_replicas",
		"Number of replicas of a partition. Exported by the controller.", "topic", "partition")
	descISR = desc("kafka_topic_partition_in_sync_replica",
		"Number of in-sync replicas of a partition. Exported by the controller.", "topic", "partition")
	descUnder = desc("kafka_topic_partition_under_replicated_partition",
		"1 if a partition is under-replicated or offline. Exported by the controller.", "topic", "partition")
	descEnd = desc("kafka_topic_partition_current_offset",
		"High watermark of a partition. Exported by the partition leader.", "topic", "partition")
	descStart = desc("kafka_topic_partition_oldest_offset",
		"Log start offset of a partition. Exported by the partition leader.", "topic", "partition")
)

// LogMarks are the log start offset and high watermark of a partition that this node leads.
type LogMarks struct{ Start, HighWatermark id.Offset }

// PartitionMetrics exports kafka_exporter's per-partition series. The partition leader exports
// offsets and lag, and the controller exports replica state.
type PartitionMetrics struct {
	View     func() *state.View
	Controls func() bool
	Logs     func() map[id.TopicPartition]LogMarks // of the partitions that this node leads
	Stream   *GroupStream                          // takes the series of groups; nil: Collect emits them
}

// Describe implements prometheus.Collector.
func (PartitionMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descLeader, descPreferred, familyZKLag.desc, descReplicas,
		descISR, descUnder, descEnd, descStart,
		familyCommitted.desc, familyLag.desc, familyOmitted.desc,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector, using a single metadata view.
func (m PartitionMetrics) Collect(ch chan<- prometheus.Metric) {
	v := m.View()
	logs := m.Logs()
	controls := m.Controls()
	gauge := gaugesTo(ch)
	if controls {
		emitReplicaState(v, gauge)
	}
	for tp, marks := range logs {
		gauge(descEnd, float64(marks.HighWatermark), tp.Topic, strconv.Itoa(int(tp.Partition)))
		gauge(descStart, float64(marks.Start), tp.Topic, strconv.Itoa(int(tp.Partition)))
	}
	if positions := (&groupPositions{v, logs, controls}); m.Stream != nil {
		m.Stream.positions.Store(positions)
	} else {
		positions.emit(seriesTo(ch), math.MaxInt)
	}
}

func emitReplicaState(v *state.View, gauge gaugeFunc) {
	v.Topics(func(t *state.Topic) bool {
		v.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			no := strconv.Itoa(int(n))
			gauge(descLeader, float64(p.Leader), t.Name, no)
			gauge(descReplicas, float64(len(p.Replicas)), t.Name, no)
			gauge(descISR, float64(len(p.ISR)), t.Name, no)
			gauge(descUnder, oneIf(len(p.ISR) < len(p.Replicas) || p.Leader == id.NoBroker), t.Name, no)
			gauge(descPreferred, oneIf(p.Leader == p.Replicas[0]), t.Name, no)
			return true
		})
		return true
	})
}

func hasLeader(v *state.View, topic string, p int32) bool {
	row, ok := v.Partition(topic, p)
	return ok && row.Leader != id.NoBroker
}
