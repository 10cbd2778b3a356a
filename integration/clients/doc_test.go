// Package clients tests unmodified Kafka clients and tools against broker processes, along with
// malformed requests, quotas and resource limits.
package clients
