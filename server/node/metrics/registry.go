package metrics

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// collectTimeout is how long a scrape waits for a collector's next series.
const collectTimeout = peers.QueryTimeout + 2*time.Second

// Registry fails a scrape if a collector blocks, because a failed scrape raises an alert, whereas a missing series
// silences one. Only while a disk is stalled does it omit the collector instead: barnabas_disk_stalled_seconds must then
// reach Prometheus, and reports the fault.
type Registry struct {
	*prometheus.Registry
	diskStalls func() map[string]time.Duration
}

// NewRegistry takes health.Monitor.DiskStalls, which must not block.
func NewRegistry(diskStalls func() map[string]time.Duration) Registry {
	return Registry{prometheus.NewRegistry(), diskStalls}
}

// MustRegister registers collectors with a timeout.
func (r Registry) MustRegister(collectors ...prometheus.Collector) {
	for _, c := range collectors {
		r.Registry.MustRegister(&timedCollector{Collector: c, diskStalls: r.diskStalls})
	}
}

// timedCollector abandons a collection that makes no progress, and starts no other until that one
// has returned.
type timedCollector struct {
	prometheus.Collector
	diskStalls func() map[string]time.Duration
	abandoned  atomic.Int32
}

// failure returns a series that fails the scrape.
func failure(err error) prometheus.Metric {
	return prometheus.NewInvalidMetric(prometheus.NewInvalidDesc(err), err)
}

// reportBlocked fails the scrape, unless a disk is stalled.
func (c *timedCollector) reportBlocked(out chan<- prometheus.Metric) {
	for _, age := range c.diskStalls() {
		if age > 0 {
			return
		}
	}
	out <- failure(fmt.Errorf("collector %T has made no progress for %v: check this node's CPU load, its log and /healthz",
		c.Collector, collectTimeout))
}

// Collect implements prometheus.Collector.
func (c *timedCollector) Collect(out chan<- prometheus.Metric) {
	if c.abandoned.Load() > 0 {
		c.reportBlocked(out)
		return
	}
	series := make(chan prometheus.Metric, 64)
	go func() {
		defer close(series)
		defer func() { // as the registry does for collectors that run in its goroutines
			if r := recover(); r != nil {
				series <- failure(fmt.Errorf("collector %T panicked: %v", c.Collector, r))
			}
		}()
		c.Collector.Collect(series)
	}()
	timeout := time.NewTimer(collectTimeout)
	defer timeout.Stop()
	for {
		select {
		case m, ok := <-series:
			if !ok {
				return
			}
			out <- m
			timeout.Reset(collectTimeout)
		case <-timeout.C:
			c.abandoned.Add(1)
			go func() {
				defer c.abandoned.Add(-1)
				for range series {
				}
			}()
			c.reportBlocked(out)
			return
		}
	}
}

// computedGauge is evaluated in Collect. A prometheus.GaugeFunc is evaluated later, where the
// timeout does not apply.
type computedGauge struct {
	desc  *prometheus.Desc
	value func() int
}

func newComputedGauge(name, help string, value func() int) computedGauge {
	return computedGauge{prometheus.NewDesc(name, help, nil, nil), value}
}

// Describe implements prometheus.Collector.
func (g computedGauge) Describe(ch chan<- *prometheus.Desc) { ch <- g.desc }

// Collect implements prometheus.Collector.
func (g computedGauge) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, float64(g.value()))
}
