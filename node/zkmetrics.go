package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/zkcompat"
)

var (
	descZKConnections = prometheus.NewDesc("barnabas_zk_connections", "Connections to the ZooKeeper port of this node.", nil, nil)
	descZKWatches     = prometheus.NewDesc("barnabas_zk_watches", "Watches of ZooKeeper clients at this node.", nil, nil)
	descZKOutstanding = prometheus.NewDesc("barnabas_zk_outstanding_requests", "Requests of ZooKeeper clients that wait for their answer.", nil, nil)
	descZKReceived    = prometheus.NewDesc("barnabas_zk_packets_received_total", "Packets from ZooKeeper clients.", nil, nil)
	descZKSent        = prometheus.NewDesc("barnabas_zk_packets_sent_total", "Packets to ZooKeeper clients.", nil, nil)
	descZKLatency     = prometheus.NewDesc("barnabas_zk_latency_seconds", "How long their requests took, since the start or the last srst: min, avg and max.", []string{"stat"}, nil)
)

// zkMetrics shows what `mntr` tells of this node.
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
