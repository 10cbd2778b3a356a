package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/zkcompat"
)

var (
	descZKConnections = prometheus.NewDesc("barnabas_zk_connections", "Open connections to this node's ZooKeeper port.", nil, nil)
	descZKWatches     = prometheus.NewDesc("barnabas_zk_watches", "ZooKeeper watches registered on this node.", nil, nil)
	descZKOutstanding = prometheus.NewDesc("barnabas_zk_outstanding_requests", "ZooKeeper requests awaiting a response.", nil, nil)
	descZKReceived    = prometheus.NewDesc("barnabas_zk_packets_received_total", "Packets received from ZooKeeper clients.", nil, nil)
	descZKSent        = prometheus.NewDesc("barnabas_zk_packets_sent_total", "Packets sent to ZooKeeper clients.", nil, nil)
	descZKLatency     = prometheus.NewDesc("barnabas_zk_latency_seconds",
		"Minimum, average and maximum ZooKeeper request latency since startup or the last srst command.",
		[]string{"stat"}, nil)
)

// zkMetrics exports the statistics of ZooKeeper's `mntr` command.
type zkMetrics struct{ server func() *zkcompat.Server }

// Describe implements prometheus.Collector.
func (m zkMetrics) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(m, ch) }

// Collect implements prometheus.Collector.
func (m zkMetrics) Collect(ch chan<- prometheus.Metric) {
	const counter, gauge = prometheus.CounterValue, prometheus.GaugeValue
	st := m.server().Stats()
	ch <- prometheus.MustNewConstMetric(descZKConnections, gauge, float64(st.Connections))
	ch <- prometheus.MustNewConstMetric(descZKWatches, gauge, float64(st.Watches))
	ch <- prometheus.MustNewConstMetric(descZKOutstanding, gauge, float64(st.Outstanding))
	ch <- prometheus.MustNewConstMetric(descZKReceived, counter, float64(st.Received))
	ch <- prometheus.MustNewConstMetric(descZKSent, counter, float64(st.Sent))
	ch <- prometheus.MustNewConstMetric(descZKLatency, gauge, st.Fastest.Seconds(), "min")
	ch <- prometheus.MustNewConstMetric(descZKLatency, gauge, st.Average.Seconds(), "avg")
	ch <- prometheus.MustNewConstMetric(descZKLatency, gauge, st.Slowest.Seconds(), "max")
}
