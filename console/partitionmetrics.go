package console

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var (
	descLeader    = desc("kafka_topic_partition_leader", "Broker that leads a partition, -1 for none.", "topic", "partition")
	descReplicas  = desc("kafka_topic_partition_replicas", "Replicas of a partition.", "topic", "partition")
	descISR       = desc("kafka_topic_partition_in_sync_replica", "Replicas of a partition that are in sync.", "topic", "partition")
	descUnder     = desc("kafka_topic_partition_under_replicated_partition", "1 when a partition lacks replicas in sync.", "topic", "partition")
	descEnd       = desc("kafka_topic_partition_current_offset", "High watermark. Shown by the partition's leader.", "topic", "partition")
	descStart     = desc("kafka_topic_partition_oldest_offset", "Log start. Shown by the partition's leader.", "topic", "partition")
	descCommitted = desc("kafka_consumergroup_current_offset", "Committed offset.", "consumergroup", "topic", "partition")
	descLag       = desc("kafka_consumergroup_lag", "Records between a committed offset and the end. Shown by the partition's leader.", "consumergroup", "topic", "partition")
)

// LogMarks are the ends of a partition that this node leads.
type LogMarks struct{ Start, HighWatermark id.Offset }

// PartitionMetrics are kafka_exporter's series of each partition. They are many, so a scrape has to ask for them. Ends and offsets come from the
// partition's leader alone, and replicas from the controller.
type PartitionMetrics struct {
	View     func() *state.View
	Controls func() bool
	Logs     func() map[id.TopicPartition]LogMarks // of the partitions that this node leads
}

// Describe lists the metrics.
func (PartitionMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descLeader, descReplicas, descISR, descUnder, descEnd, descStart, descCommitted, descLag} {
		ch <- d
	}
}

// Collect reads one view.
func (m PartitionMetrics) Collect(ch chan<- prometheus.Metric) {
	v, logs, controls, gauge := m.View(), m.Logs(), m.Controls(), gaugesTo(ch)
	if controls {
		replicas(v, gauge)
	}
	for tp, marks := range logs {
		gauge(descEnd, float64(marks.HighWatermark), tp.Topic, strconv.Itoa(int(tp.Partition)))
		gauge(descStart, float64(marks.Start), tp.Topic, strconv.Itoa(int(tp.Partition)))
	}
	v.Groups(func(g *state.Group) bool {
		v.Positions(g.Name, func(p state.Position) {
			no := strconv.Itoa(int(p.Partition))
			marks, leads := logs[p.TopicPartition]
			if leads || controls && !hasLeader(v, p.Topic, p.Partition) {
				gauge(descCommitted, float64(p.At), g.Name, p.Topic, no)
			}
			if leads {
				gauge(descLag, float64(p.Behind(marks.HighWatermark)), g.Name, p.Topic, no)
			}
		})
		return true
	})
}

func replicas(v *state.View, gauge gaugeFunc) {
	v.Topics(func(t *state.Topic) bool {
		v.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			no := strconv.Itoa(int(n))
			gauge(descLeader, float64(p.Leader), t.Name, no)
			gauge(descReplicas, float64(len(p.Replicas)), t.Name, no)
			gauge(descISR, float64(len(p.ISR)), t.Name, no)
			under := 0.0
			if len(p.ISR) < len(p.Replicas) || p.Leader == id.NoBroker {
				under = 1
			}
			gauge(descUnder, under, t.Name, no)
			return true
		})
		return true
	})
}

func hasLeader(v *state.View, topic string, p int32) bool {
	row, ok := v.Partition(topic, p)
	return ok && row.Leader != id.NoBroker
}
