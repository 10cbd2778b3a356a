package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/partition"
)

var (
	descWritten = prometheus.NewDesc("barnabas_topic_written_bytes_total",
		"Bytes of records that producers wrote to this node.", []string{"topic"}, nil)
	descRead = prometheus.NewDesc("barnabas_topic_read_bytes_total",
		"Bytes of records that consumers fetched from this node.", []string{"topic"}, nil)
	descRecords = prometheus.NewDesc("barnabas_topic_written_records_total",
		"Records that producers wrote to this node.", []string{"topic"}, nil)
	descRejected = prometheus.NewDesc("barnabas_topic_rejected_bytes_total",
		"Bytes of batches rejected as too large or invalid.", []string{"topic"}, nil)
	descFollowerLag = prometheus.NewDesc("barnabas_follower_max_lag_records",
		"Largest lag of a live follower among the partitions led by this node.", nil, nil)
	descReplicas  = prometheus.NewDesc("barnabas_replicas", "Partition replicas on this node.", nil, nil)
	descLeaders   = prometheus.NewDesc("barnabas_leaders", "Partitions led by this node.", nil, nil)
	descTruncated = prometheus.NewDesc("barnabas_truncated_records_total",
		"Records removed from replicas on this node because the leader does not have them. "+
			"They may have been acknowledged with acks=1.", nil, nil)
	descOfflineDirs = prometheus.NewDesc("barnabas_log_dirs_offline", "Failed or missing log directories on this node.", nil, nil)
	descStored      = prometheus.NewDesc("barnabas_topic_stored_bytes", "Size of a topic's replicas on this node.", []string{"topic"}, nil)
	descTooFew      = prometheus.NewDesc("barnabas_partitions_under_min_isr",
		"Partitions led by this node with fewer in-sync replicas than min.insync.replicas.", nil, nil)
	descShrinks = prometheus.NewDesc("barnabas_isr_shrinks_total",
		"Replicas removed from the ISR of partitions led by this node.", nil, nil)
	descExpands = prometheus.NewDesc("barnabas_isr_expands_total",
		"Replicas added to the ISR of partitions led by this node.", nil, nil)
	descDiskSize = prometheus.NewDesc("barnabas_disk_size_bytes", "Size of the file system of a log directory.", []string{"dir"}, nil)
	descDiskFree = prometheus.NewDesc("barnabas_disk_free_bytes",
		"Bytes available for records in a log directory.", []string{"dir"}, nil)
)

// logMetrics exports replica and disk metrics. It reads them at scrape time, which keeps label
// lookups off the request path.
type logMetrics struct{ parts *partition.Manager }

var _ prometheus.Collector = logMetrics{}

// Describe implements prometheus.Collector.
func (logMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descWritten, descRead, descStored, descTooFew, descShrinks,
		descExpands, descDiskSize, descDiskFree,
		descRecords, descRejected,
		descFollowerLag, descReplicas, descLeaders, descTruncated, descOfflineDirs,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m logMetrics) Collect(ch chan<- prometheus.Metric) {
	const counter, gauge = prometheus.CounterValue, prometheus.GaugeValue
	show := func(d *prometheus.Desc, kind prometheus.ValueType, value int64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, kind, float64(value), labels...)
	}
	stored := map[string]int64{}
	var replicas, leaders, tooFew, followerLag, offlineDirs int64
	for l := range m.parts.Logs(nil) {
		stored[l.Topic] += l.Size
		replicas++
		if l.Role == "leading" {
			leaders++
		}
		followerLag = max(followerLag, l.FollowerLag)
		if l.TooFew {
			tooFew++
		}
	}
	show(descReplicas, gauge, replicas)
	show(descLeaders, gauge, leaders)
	show(descFollowerLag, gauge, followerLag)
	show(descTruncated, counter, m.parts.TruncatedRecords())
	show(descTooFew, gauge, tooFew)
	for topic, t := range m.parts.Traffic() {
		show(descWritten, counter, t.Written, topic)
		show(descRecords, counter, t.Records, topic)
		show(descRejected, counter, t.Rejected, topic)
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
		if d.Lost != nil {
			offlineDirs++
		}
	}
	show(descOfflineDirs, gauge, offlineDirs)
}

var descStalled = prometheus.NewDesc("barnabas_disk_stalled_seconds",
	"Age of the oldest pending I/O operation in a log directory, or 0 below one second.", []string{"dir"}, nil)

// stallMetrics is separate from logMetrics, which can block on a hung disk.
type stallMetrics struct {
	stalls func() map[string]time.Duration
}

// Describe implements prometheus.Collector.
func (stallMetrics) Describe(ch chan<- *prometheus.Desc) { ch <- descStalled }

// Collect implements prometheus.Collector.
func (m stallMetrics) Collect(ch chan<- prometheus.Metric) {
	for dir, age := range m.stalls() {
		ch <- prometheus.MustNewConstMetric(descStalled, prometheus.GaugeValue, age.Seconds(), dir)
	}
}
