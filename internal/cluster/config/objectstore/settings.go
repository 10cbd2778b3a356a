// Package objectstore holds a node's validated object storage configuration.
package objectstore

import "time"

// Settings configures backup and tiering.
type Settings struct {
	Store Store

	Interval    time.Duration // backup.interval.ms
	Retention   time.Duration // backup.retention.ms; math.MaxInt64 if unlimited
	DeleteDelay time.Duration // backup.delete.delay.ms
	CacheBytes  int64         // object.storage.cache.bytes; 0 derives it from the memory limit

	// CopyBytesPerSecond and FetchBytesPerSecond are the broker's upload and remote read quotas
	// (KIP-956). 0 means unlimited.
	CopyBytesPerSecond, FetchBytesPerSecond int64
}

// Store says how to reach the object store. A directory uses only Location and Timeout.
type Store struct {
	Location Location
	Timeout  time.Duration // how long a request may make no progress

	Credentials                  string // one of the credential providers
	AccessKeyID, SecretAccessKey string // for Static
	Encryption                   string // SSES3, SSEKMS, or empty for the bucket's default
	KMSKeyID                     string // for SSEKMS; empty selects the account's default key
	CAFile                       string // PEM certificates to trust instead of the system's
}

// The credential providers, which are the values of object.storage.credentials.
const (
	Static      = "static"
	Environment = "environment"
	File        = "file"
	Instance    = "instance"
)

// The values of object.storage.encryption.
const (
	SSES3  = "sse-s3"
	SSEKMS = "sse-kms"
)
