package limits

import "github.com/prometheus/client_golang/prometheus"

var (
	descUsed = prometheus.NewDesc("barnabas_limit_used",
		"Usage of a shared resource: bytes of metadata, znodes or producer state, connections, or log files that active partitions need.",
		[]string{"resource"}, nil)
	descMax = prometheus.NewDesc("barnabas_limit_max",
		"Effective limit of a shared resource, in the unit of barnabas_limit_used.", []string{"resource"}, nil)
	descEvicted = prometheus.NewDesc("barnabas_producer_state_evictions_total",
		"Idle producers evicted from a partition because of max.producer.state.bytes.", nil, nil)
)

// Describe implements prometheus.Collector.
func (*Monitor) Describe(ch chan<- *prometheus.Desc) {
	ch <- descUsed
	ch <- descMax
	ch <- descEvicted
}

// Collect implements prometheus.Collector.
func (m *Monitor) Collect(ch chan<- prometheus.Metric) {
	for _, l := range m.All() {
		ch <- prometheus.MustNewConstMetric(descUsed, prometheus.GaugeValue, float64(l.Used), l.Resource)
		if l.Max > 0 {
			ch <- prometheus.MustNewConstMetric(descMax, prometheus.GaugeValue, float64(l.Max), l.Resource)
		}
	}
	_, evicted := m.Parts.ProducerUsage()
	ch <- prometheus.MustNewConstMetric(descEvicted, prometheus.CounterValue, float64(evicted))
}
