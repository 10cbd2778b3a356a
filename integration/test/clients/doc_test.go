// Package clients tests unmodified Kafka clients and tools against clusters, along with malformed
// requests, quotas and resource limits.
package clients
