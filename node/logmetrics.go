package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/partition"
)

var (
	descWritten  = prometheus.NewDesc("barnabas_topic_written_bytes_total", "Records that clients have written to this node.", []string{"topic"}, nil)
	descRead     = prometheus.NewDesc("barnabas_topic_read_bytes_total", "Records that clients have read from this node.", []string{"topic"}, nil)
	descStored   = prometheus.NewDesc("barnabas_topic_stored_bytes", "Size of the replicas on this node.", []string{"topic"}, nil)
	descTooFew   = prometheus.NewDesc("barnabas_partitions_under_min_isr", "Partitions that this node leads with too few replicas in sync for acks=all.", nil, nil)
	descShrinks  = prometheus.NewDesc("barnabas_isr_shrinks_total", "Replicas that fell out of sync, of partitions that this node leads.", nil, nil)
	descExpands  = prometheus.NewDesc("barnabas_isr_expands_total", "Replicas that got in sync, of partitions that this node leads.", nil, nil)
	descDiskSize = prometheus.NewDesc("barnabas_disk_size_bytes", "Size of the disk of one of log.dirs.", []string{"dir"}, nil)
	descDiskFree = prometheus.NewDesc("barnabas_disk_free_bytes", "What records may still take of it.", []string{"dir"}, nil)
)

// logMetrics shows this node's replicas and disks. They are asked at each scrape, so clients' requests pay nothing for labels.
type logMetrics struct{ parts *partition.Manager }

var _ prometheus.Collector = logMetrics{}

// Describe implements prometheus.Collector.
func (logMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descWritten, descRead, descStored, descTooFew, descShrinks, descExpands, descDiskSize, descDiskFree} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m logMetrics) Collect(ch chan<- prometheus.Metric) {
	const counter, gauge = prometheus.CounterValue, prometheus.GaugeValue
	show := func(d *prometheus.Desc, kind prometheus.ValueType, value int64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, kind, float64(value), labels...)
	}
	stored, tooFew := map[string]int64{}, int64(0)
	for l := range m.parts.Logs(nil) {
		stored[l.Topic] += l.Size
		if l.TooFew {
			tooFew++
		}
	}
	show(descTooFew, gauge, tooFew)
	for topic, t := range m.parts.Traffic() {
		show(descWritten, counter, t.Written, topic)
		show(descRead, counter, t.Read, topic)
		show(descStored, gauge, stored[topic], topic)
	}
	left, joined := m.parts.ISRChanges()
	show(descShrinks, counter, left)
	show(descExpands, counter, joined)
	for _, d := range m.parts.Disks() {
		if d.Usable >= 0 {
			show(descDiskSize, gauge, d.Total, d.Dir)
			show(descDiskFree, gauge, d.Usable, d.Dir)
		}
	}
}
