package node

import (
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/broker"
	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/internal/id"
)

// maxLegacySeries bounds the series of old clients: client ids are of the clients' making. Those beyond are counted as "other".
const maxLegacySeries = 500

// maxClientID is how much of a client id the metrics show: it may have 32 KB.
const maxClientID = 200

// metrics is what this node counts by itself; what follows from the state is console.StateMetrics.
type metrics struct {
	requests *prometheus.HistogramVec
	failed   *prometheus.CounterVec
	legacy   *prometheus.CounterVec
	flushes  prometheus.Histogram
	open     prometheus.Gauge
	refused  *prometheus.CounterVec
	rested   prometheus.Counter

	byAPI  sync.Map // apiVersion -> prometheus.Observer
	series sync.Map // legacySeries -> prometheus.Counter
	count  atomic.Int32
}

type apiVersion struct {
	api     string
	version int16
}

type legacySeries struct {
	apiVersion
	client string
}

var _ broker.Metrics = (*metrics)(nil)

func newMetrics(reg prometheus.Registerer) *metrics {
	m := &metrics{
		requests: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "barnabas_request_seconds",
			Help: "Time from a request's last byte to its response.", Buckets: prometheus.ExponentialBuckets(0.0005, 4, 9)}, []string{"api", "version"}),
		failed: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "barnabas_request_errors_total",
			Help: "Responses with errors, by the first of them."}, []string{"api", "error"}),
		legacy: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "barnabas_legacy_requests_total",
			Help: "Requests of versions that Apache Kafka 4 does not serve."}, []string{"api", "version", "client"}),
		flushes: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "barnabas_log_flush_seconds",
			Help: "Time of a sync of a partition's log.", Buckets: prometheus.ExponentialBuckets(0.0001, 4, 9)}),
		open: prometheus.NewGauge(prometheus.GaugeOpts{Name: "barnabas_kafka_connections", Help: "Open connections of Kafka clients."}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "barnabas_refused_connections_total",
			Help: "Connections closed for what the client sent."}, []string{"why"}),
		rested: prometheus.NewCounter(prometheus.CounterOpts{Name: "barnabas_throttled_seconds_total", Help: "How long clients over their quotas had to rest."}),
	}
	reg.MustRegister(m.requests, m.failed, m.legacy, m.flushes, m.open, m.refused, m.rested)
	return m
}

// Request implements broker.Metrics.
func (m *metrics) Request(api string, version int16, client string, took time.Duration) {
	k := apiVersion{api, version}
	o, ok := m.byAPI.Load(k)
	if !ok {
		o, _ = m.byAPI.LoadOrStore(k, m.requests.WithLabelValues(api, strconv.Itoa(int(version))))
	}
	o.(prometheus.Observer).Observe(took.Seconds())
	if broker.ServedByKafka4(api, version) {
		return
	}
	s := legacySeries{k, strings.ToValidUTF8(client[:min(len(client), maxClientID)], "?")}
	c, ok := m.series.Load(s)
	if !ok {
		if m.count.Add(1) > maxLegacySeries {
			m.count.Add(-1)
			s.client = "other"
		}
		c, _ = m.series.LoadOrStore(s, m.legacy.WithLabelValues(api, strconv.Itoa(int(version)), s.client))
	}
	c.(prometheus.Counter).Inc()
}

// Failed implements broker.Metrics.
func (m *metrics) Failed(api string, code int16) {
	m.failed.WithLabelValues(api, kerr.TypedErrorForCode(code).Message).Inc()
}

// Connections implements broker.Metrics.
func (m *metrics) Connections(delta int) { m.open.Add(float64(delta)) }

// Throttled implements broker.Metrics.
func (m *metrics) Throttled(rest time.Duration) { m.rested.Add(rest.Seconds()) }

// Refused implements broker.Metrics.
func (m *metrics) Refused(why string) { m.refused.WithLabelValues(why).Inc() }

func (m *metrics) synced(took time.Duration) { m.flushes.Observe(took.Seconds()) }

// watch adds what others count when they are asked.
func (m *metrics) watch(reg prometheus.Registerer, unhealthy func() int) {
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "barnabas_unhealthy_reasons", Help: "Reasons that /healthz lists."},
		func() float64 { return float64(unhealthy()) }))
}

// controls asks Raft and not the view, in which a controller that was cut off still finds itself.
func (n *node) controls() bool { return n.raft.Leader().ID == n.dir.Directory }

// marks are the ends of the partitions that this node leads.
func (n *node) marks() map[id.TopicPartition]console.LogMarks {
	out := map[id.TopicPartition]console.LogMarks{}
	for l := range n.parts.Logs(nil) {
		if l.Role == "leading" {
			out[l.TopicPartition] = console.LogMarks{Start: l.LogStart, HighWatermark: l.HighWatermark}
		}
	}
	return out
}
