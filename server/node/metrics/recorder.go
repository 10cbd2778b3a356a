package metrics

import (
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/server/kafka"
)

// maxLegacySeries bounds the cardinality of barnabas_legacy_requests_total, since clients choose
// their IDs. Further clients are counted as "other".
const maxLegacySeries = 500

// maxClientID is the length in bytes to which labels truncate a client ID, which can be 32 KB.
const maxClientID = 200

// Recorder holds this node's own counters. admin.StateMetrics exports those derived from metadata.
type Recorder struct {
	requests  *prometheus.HistogramVec
	queued    *prometheus.HistogramVec
	failed    *prometheus.CounterVec
	legacy    *prometheus.CounterVec
	flushes   prometheus.Histogram
	open      prometheus.Gauge
	refused   *prometheus.CounterVec
	throttled prometheus.Counter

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

var (
	_ kafka.Metrics      = (*Recorder)(nil)
	_ kafka.QueueMetrics = (*Recorder)(nil)
)

// NewRecorder registers the counters with reg.
func NewRecorder(reg prometheus.Registerer) *Recorder {
	m := &Recorder{
		requests: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "barnabas_request_seconds",
			Help:    "Time from receiving a Kafka request until its response is ready, including long polls.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 4, 9),
		}, []string{"api", "version"}),
		queued: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "barnabas_request_queue_seconds",
			Help:    "Time a received Kafka request waited to be handled, excluding time behind a long poll on its connection.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 4, 9),
		}, []string{"api"}),
		failed: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "barnabas_request_errors_total",
			Help: "Kafka responses that contain an error, by the first error."}, []string{"api", "error"}),
		legacy: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "barnabas_legacy_requests_total",
			Help: "Requests with API versions that Apache Kafka 4 no longer supports."}, []string{"api", "version", "client"}),
		flushes: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "barnabas_log_flush_seconds",
			Help: "Duration of syncing partition logs to disk.", Buckets: prometheus.ExponentialBuckets(0.0001, 4, 9)}),
		open: prometheus.NewGauge(prometheus.GaugeOpts{Name: "barnabas_kafka_connections", Help: "Open Kafka client connections."}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "barnabas_refused_connections_total",
			Help: "Kafka connections closed by the broker because it rejected a request or a handshake."}, []string{"why"}),
		throttled: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "barnabas_throttled_seconds_total",
			Help: "Throttle time imposed on clients that exceeded a quota.",
		}),
	}
	reg.MustRegister(m.requests, m.queued, m.failed, m.legacy, m.flushes, m.open, m.refused, m.throttled)
	return m
}

// Request implements kafka.Metrics.
func (m *Recorder) Request(api string, version int16, client string, took time.Duration) {
	k := apiVersion{api, version}
	o, ok := m.byAPI.Load(k)
	if !ok {
		o, _ = m.byAPI.LoadOrStore(k, m.requests.WithLabelValues(api, strconv.Itoa(int(version))))
	}
	o.(prometheus.Observer).Observe(took.Seconds())
	if kafka.ServedByKafka4(api, version) {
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

// Queued implements kafka.QueueMetrics.
func (m *Recorder) Queued(api string, waited time.Duration) {
	m.queued.WithLabelValues(api).Observe(waited.Seconds())
}

// Failed implements kafka.Metrics.
func (m *Recorder) Failed(api string, code int16) {
	m.failed.WithLabelValues(api, kerr.TypedErrorForCode(code).Message).Inc()
}

// Connections implements kafka.Metrics.
func (m *Recorder) Connections(delta int) { m.open.Add(float64(delta)) }

// Throttled implements kafka.Metrics.
func (m *Recorder) Throttled(rest time.Duration) { m.throttled.Add(rest.Seconds()) }

// Refused implements kafka.Metrics.
func (m *Recorder) Refused(why string) { m.refused.WithLabelValues(why).Inc() }

// Synced records the duration of a log sync.
func (m *Recorder) Synced(took time.Duration) { m.flushes.Observe(took.Seconds()) }
