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
	"github.com/barnabas-mq/barnabas/internal/filecache"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// maxLegacySeries bounds the cardinality of barnabas_legacy_requests_total, since clients choose
// their IDs. Further clients are counted as "other".
const maxLegacySeries = 500

// maxClientID is the length in bytes to which labels truncate a client ID, which can be 32 KB.
const maxClientID = 200

// metrics holds this node's own counters. console.StateMetrics exports those derived from metadata.
type metrics struct {
	general, perPartition metricsRegistry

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
	_ broker.Metrics      = (*metrics)(nil)
	_ broker.QueueMetrics = (*metrics)(nil)
)

func newMetrics(reg prometheus.Registerer) *metrics {
	m := &metrics{
		requests: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "barnabas_request_seconds",
			Help: "Time from receiving a Kafka request until its response is ready, including long polls.", Buckets: prometheus.ExponentialBuckets(0.0005, 4, 9)}, []string{"api", "version"}),
		queued: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "barnabas_request_queue_seconds",
			Help: "Time a received Kafka request waited to be handled, excluding time behind a long poll on its connection.", Buckets: prometheus.ExponentialBuckets(0.0005, 4, 9)}, []string{"api"}),
		failed: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "barnabas_request_errors_total",
			Help: "Kafka responses that contain an error, by the first error."}, []string{"api", "error"}),
		legacy: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "barnabas_legacy_requests_total",
			Help: "Requests with API versions that Apache Kafka 4 no longer supports."}, []string{"api", "version", "client"}),
		flushes: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "barnabas_log_flush_seconds",
			Help: "Duration of syncing partition logs to disk.", Buckets: prometheus.ExponentialBuckets(0.0001, 4, 9)}),
		open: prometheus.NewGauge(prometheus.GaugeOpts{Name: "barnabas_kafka_connections", Help: "Open Kafka client connections."}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "barnabas_refused_connections_total",
			Help: "Kafka connections closed by the broker because it rejected a request or a handshake."}, []string{"why"}),
		throttled: prometheus.NewCounter(prometheus.CounterOpts{Name: "barnabas_throttled_seconds_total", Help: "Throttle time imposed on clients that exceeded a quota."}),
	}
	reg.MustRegister(m.requests, m.queued, m.failed, m.legacy, m.flushes, m.open, m.refused, m.throttled)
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

// Queued implements broker.QueueMetrics.
func (m *metrics) Queued(api string, waited time.Duration) {
	m.queued.WithLabelValues(api).Observe(waited.Seconds())
}

// Failed implements broker.Metrics.
func (m *metrics) Failed(api string, code int16) {
	m.failed.WithLabelValues(api, kerr.TypedErrorForCode(code).Message).Inc()
}

// Connections implements broker.Metrics.
func (m *metrics) Connections(delta int) { m.open.Add(float64(delta)) }

// Throttled implements broker.Metrics.
func (m *metrics) Throttled(rest time.Duration) { m.throttled.Add(rest.Seconds()) }

// Refused implements broker.Metrics.
func (m *metrics) Refused(why string) { m.refused.WithLabelValues(why).Inc() }

func (m *metrics) synced(took time.Duration) { m.flushes.Observe(took.Seconds()) }

// registerGauges adds the gauges that are computed at each scrape.
func (n *node) registerGauges(reg metricsRegistry) {
	reg.MustRegister(
		newComputedGauge("barnabas_unhealthy_reasons", "Number of problems reported by /healthz.", func() int { return len(n.Unready()) + len(n.Unhealthy()) }),
		newComputedGauge("barnabas_partitions_withheld", "Partitions that a rebalance gate on this node is withholding from ZooKeeper-based consumers.", func() int { return n.withheld().count() }),
		newComputedGauge("barnabas_failed_reloads", "Key stores, certificates and keytabs whose last reload failed. The previous contents stay in use.", func() int { return len(filecache.Failures()) }),
		newComputedGauge("barnabas_request_queue_size", "Kafka requests waiting for memory or behind an earlier request on their connection.", func() int {
			if kafka := n.kafka.Load(); kafka != nil {
				return kafka.QueuedRequests()
			}
			return 0
		}),
		newComputedGauge("barnabas_partition_metrics_by_default", "1 if /metrics includes per-partition series by default, 0 if the cluster exceeds barnabas.metrics.max.partitions.", func() int {
			if n.partitionMetricsByDefault() {
				return 1
			}
			return 0
		}),
	)
}

// partitionMetricsByDefault counts the partitions of the whole cluster, so that all nodes agree and
// sums over them stay complete.
func (n *node) partitionMetricsByDefault() bool {
	left := n.cfg.MetricsMaxPartitions
	n.raft.View().Topics(func(t *state.Topic) bool {
		left -= int(t.Partitions)
		return left >= 0
	})
	return left >= 0
}

// isController consults Raft, because an isolated controller's view still names it as controller.
func (n *node) isController() bool { return n.raft.Leader().ID == n.dir.Directory }

// leaderOffsets returns the log start offset and high watermark of each partition led here.
func (n *node) leaderOffsets() map[id.TopicPartition]console.LogMarks {
	out := map[id.TopicPartition]console.LogMarks{}
	for l := range n.parts.Logs(nil) {
		if l.Role == "leading" {
			out[l.TopicPartition] = console.LogMarks{Start: l.LogStart, HighWatermark: l.HighWatermark}
		}
	}
	return out
}
