package archiving

import "github.com/prometheus/client_golang/prometheus"

var (
	backupAge = prometheus.NewDesc("barnabas_backup_age_seconds",
		"Time since the last complete recovery point matched the cluster, or since backups began if there is none. "+
			"Every node exports it; use the minimum.", nil, nil)
	backupInterval = prometheus.NewDesc("barnabas_backup_interval_seconds", "This node's backup.interval.ms, in seconds.", nil, nil)
	backupPartial  = prometheus.NewDesc("barnabas_backup_partial_partitions",
		"Partitions that the latest backup round did not fully upload.", nil, nil)
	restoring = prometheus.NewDesc("barnabas_backup_restoring_partitions",
		"Partitions that are being downloaded from a recovery point.", nil, nil)
	tieredSize = prometheus.NewDesc("barnabas_tiered_bytes",
		"Size of a tiered topic's records in the object store.", []string{"topic"}, nil)
	storeRequests = prometheus.NewDesc("barnabas_object_storage_requests_total",
		"Requests from this node to the object store, including retries.", []string{"operation"}, nil)
	storeErrors = prometheus.NewDesc("barnabas_object_storage_errors_total",
		"Failed requests from this node to the object store.", []string{"operation"}, nil)
	storeBytes = prometheus.NewDesc("barnabas_object_storage_bytes_total",
		"Bytes transferred between this node and the object store.", []string{"operation"}, nil)
	cacheSize = prometheus.NewDesc("barnabas_object_storage_cache_bytes",
		"Memory in use for records and manifests read from the object store.", nil, nil)
)

// Describe implements prometheus.Collector.
func (*Service) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		backupAge, backupInterval, backupPartial, restoring, tieredSize,
		storeRequests, storeErrors, storeBytes, cacheSize,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector. A node without a store exports nothing.
func (s *Service) Collect(ch chan<- prometheus.Metric) {
	if s.archive == nil {
		return
	}
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	status, stats := s.Status(), s.archive.Stats()
	gauge(backupAge, status.AgeSeconds) // from every node, so that it keeps rising without a quorum
	gauge(backupInterval, s.Interval.Seconds())
	gauge(cacheSize, float64(stats.Cache.CacheBytes))
	for op, c := range stats.Requests {
		for d, value := range map[*prometheus.Desc]int64{storeRequests: c.Requests, storeErrors: c.Errors, storeBytes: c.Bytes} {
			ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(value), op)
		}
	}
	if !s.IsController() {
		return
	}
	gauge(backupPartial, float64(status.PartialPartitions))
	gauge(restoring, float64(status.RestoringPartitions))
	for topic, size := range tieredBytes(s.Raft.View()) {
		gauge(tieredSize, float64(size), topic)
	}
}
