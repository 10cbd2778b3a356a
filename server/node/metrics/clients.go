package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/server/kafka"
)

var (
	descClientMetric = prometheus.NewDesc("barnabas_client_metric",
		"Latest value of a metric pushed by a client (KIP-714); counters are cumulative. "+
			"Subscribe with `barnabas config set client-metrics`.",
		[]string{"metric", "client_id", "client_address", "client_instance_id"}, nil)
	descClientDropped = prometheus.NewDesc("barnabas_client_metrics_dropped_total",
		"Values pushed by clients that were dropped because they exceeded a limit or matched no subscription.", nil, nil)
)

// clientMetrics exports the metrics that clients push (KIP-714). All share one Prometheus name,
// because names chosen by clients could collide with the broker's.
type clientMetrics struct{ kafka func() *kafka.Server }

var _ prometheus.Collector = clientMetrics{}

// Describe implements prometheus.Collector.
func (clientMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- descClientMetric
	ch <- descClientDropped
}

// Collect implements prometheus.Collector.
func (m clientMetrics) Collect(ch chan<- prometheus.Metric) {
	kafka := m.kafka()
	if kafka == nil { // not serving yet
		return
	}
	values, dropped := kafka.ClientMetrics()
	for _, v := range values {
		ch <- prometheus.MustNewConstMetric(descClientMetric, prometheus.UntypedValue,
			v.Value, v.Metric, v.ClientID, v.Address, v.Instance.String())
	}
	ch <- prometheus.MustNewConstMetric(descClientDropped, prometheus.CounterValue, float64(dropped))
}
