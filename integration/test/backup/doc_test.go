// Package backup tests continuous backup and restore on real clusters, through the command line and
// Kafka clients. Tests of s3:// start SeaweedFS on loopback and use static keys.
//
// TestAllDisksLost is the scenario behind `make chaos SCENARIO=backup`.
package backup
