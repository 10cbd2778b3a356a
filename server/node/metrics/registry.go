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

// Registry omits collectors that block, so that /metrics still responds while a disk hangs.
type Registry struct{ *prometheus.Registry }

func NewRegistry() Registry { return Registry{prometheus.NewRegistry()} }

// MustRegister registers collectors with a timeout.
func (r Registry) MustRegister(collectors ...prometheus.Collector) {
	for _, c := range collectors {
		r.Registry.MustRegister(&timedCollector{Collector: c})
	}
}

// timedCollector abandons a collection that makes no progress, and starts no other until that one
// has returned.
type timedCollector struct {
	prometheus.Collector
	abandoned atomic.Int32
}

// Collect implements prometheus.Collector.
func (c *timedCollector) Collect(out chan<- prometheus.Metric) {
	if c.abandoned.Load() > 0 {
		return
	}
	series := make(chan prometheus.Metric, 64)
	go func() {
		defer close(series)
		defer func() { // as the registry does for collectors that run in its goroutines
			if r := recover(); r != nil {
				err := fmt.Errorf("collector %T panicked: %v", c.Collector, r)
				series <- prometheus.NewInvalidMetric(prometheus.NewInvalidDesc(err), err)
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
