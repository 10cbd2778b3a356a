package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/partition/log"
)

var (
	descMemoryLimit = prometheus.NewDesc("barnabas_memory_limit_bytes",
		"Effective value of barnabas.memory.limit.bytes. Absent if no limit is known.", nil, nil)
	descPoolUsed = prometheus.NewDesc("barnabas_memory_pool_used_bytes", "Bytes in use in a memory pool.", []string{"pool"}, nil)
	descPoolSize = prometheus.NewDesc("barnabas_memory_pool_size_bytes", "Size of a memory pool.", []string{"pool"}, nil)
)

// memoryMetrics exports the memory limit and the pools derived from it.
type memoryMetrics struct{ *Sources }

// Describe implements prometheus.Collector.
func (memoryMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- descMemoryLimit
	ch <- descPoolUsed
	ch <- descPoolSize
}

// Collect implements prometheus.Collector.
func (m memoryMetrics) Collect(ch chan<- prometheus.Metric) {
	if limit := memory.Resolve(m.Config.MemoryLimit); limit > 0 {
		ch <- prometheus.MustNewConstMetric(descMemoryLimit, prometheus.GaugeValue, float64(limit))
	}
	pools := append(m.Ports.ActiveZooKeeper().MemoryUsage(), log.MemoryUsage(), log.WriteCacheUsage(), m.Parts.ForwardMemoryUsage())
	if kafka := m.Ports.Kafka(); kafka != nil {
		pools = append(pools, kafka.MemoryUsage()...)
	}
	for _, p := range pools {
		ch <- prometheus.MustNewConstMetric(descPoolUsed, prometheus.GaugeValue, float64(p.Used), p.Pool.String())
		ch <- prometheus.MustNewConstMetric(descPoolSize, prometheus.GaugeValue, float64(p.Size), p.Pool.String())
	}
}
