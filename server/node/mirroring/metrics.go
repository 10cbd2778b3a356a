package mirroring

import (
	"cmp"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/transfer/mirror"
)

var (
	mirrorLagRecords = prometheus.NewDesc("barnabas_mirror_lag_records",
		"Offsets not yet copied at the last contact with the source, summed over the topic's partitions that this node leads.",
		[]string{"mirror", "topic"}, nil)
	mirrorLagSeconds = prometheus.NewDesc("barnabas_mirror_lag_seconds",
		"Longest time since a partition of the topic that this node leads had all of the source's records.",
		[]string{"mirror", "topic"}, nil)
	mirrorStopped = prometheus.NewDesc("barnabas_mirror_stopped_partitions",
		"Mirrored partitions led by this node that a fault has stopped. Absent if there are none.",
		[]string{"mirror", "reason"}, nil)
	mirrorSyncAge = prometheus.NewDesc("barnabas_mirror_sync_age_seconds",
		"Time since the controller last copied all consumer offsets.", []string{"mirror"}, nil)
	mirrorProblems = prometheus.NewDesc("barnabas_mirror_sync_problems",
		"Problems in the controller's latest attempt to copy topics, settings, ACLs and offsets.",
		[]string{"mirror"}, nil)
	mirrorLateRecords = prometheus.NewDesc("barnabas_mirror_late_records",
		"Offsets written at the source after the topic's promotion, and not yet dismissed. Only the controller reports it.",
		[]string{"mirror", "topic"}, nil)
)

// Describe implements prometheus.Collector.
func (*Router) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{mirrorLagRecords, mirrorLagSeconds, mirrorStopped, mirrorSyncAge, mirrorProblems, mirrorLateRecords} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (mr *Router) Collect(ch chan<- prometheus.Metric) {
	for name, partitions := range mr.ledMirrors() {
		records := map[string]float64{}
		seconds := map[string]float64{}
		stopped := map[string]float64{}
		for _, p := range partitions {
			records[p.Topic] += float64(max(p.LagRecords, 0))
			seconds[p.Topic] = max(seconds[p.Topic], p.LagSeconds)
			if p.Reason != "" {
				stopped[p.State]++
			}
		}
		for desc, values := range map[*prometheus.Desc]map[string]float64{
			mirrorLagRecords: records,
			mirrorLagSeconds: seconds,
			mirrorStopped:    stopped,
		} {
			for label, value := range values {
				ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, name, label)
			}
		}
	}
	s := mr.service.Load()
	if s == nil {
		return
	}
	for _, m := range mr.Raft.View().Mirrors() {
		for topic, records := range mirror.LateRecords(mr.Raft.View(), m) {
			ch <- prometheus.MustNewConstMetric(mirrorLateRecords, prometheus.GaugeValue, float64(records), m.Name, topic)
		}
		if !m.Finished {
			status := s.SyncStatus(m.Name)
			ch <- prometheus.MustNewConstMetric(mirrorSyncAge, prometheus.GaugeValue,
				time.Since(cmp.Or(status.Synced, status.Started)).Seconds(), m.Name)
			ch <- prometheus.MustNewConstMetric(mirrorProblems, prometheus.GaugeValue, float64(len(status.Problems)), m.Name)
		}
	}
}
