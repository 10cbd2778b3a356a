package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
)

const (
	inDirectory = "object.storage.url=file:///backup "
	inBucket    = "object.storage.url=s3://logs?endpoint=https://store object.storage.access.key.id=id object.storage.secret.access.key=hunter2 "
)

func TestObjectStorageDefaults(t *testing.T) {
	c := parse(t, inDirectory)
	want := objectstore.Settings{
		Store:    objectstore.Store{Location: objectstore.Location{Dir: "/backup"}, Timeout: 30 * time.Second},
		Interval: time.Minute, Retention: 7 * 24 * time.Hour, DeleteDelay: time.Hour,
	}
	if *c.ObjectStorage != want || c.Notes != nil {
		t.Errorf("got %+v with warnings %v, want %+v", *c.ObjectStorage, c.Notes, want)
	}
}

func TestObjectStorageKeys(t *testing.T) {
	c := parse(t, strings.Fields(inBucket+`object.storage.encryption=SSE-KMS object.storage.kms.key.id=k object.storage.ca.file=/ca
		object.storage.timeout.ms=5s object.storage.cache.bytes=8388608 backup.interval.ms=10s backup.retention.ms=-1 backup.delete.delay.ms=0
		remote.log.storage.system.enable=true remote.log.manager.copy.max.bytes.per.second=1 remote.log.manager.fetch.max.bytes.per.second=2
		log.local.retention.ms=1h log.local.retention.bytes=-1`)...)
	want := objectstore.Settings{
		Store: objectstore.Store{Location: objectstore.Location{Bucket: "logs", Endpoint: "store"}, Timeout: 5 * time.Second,
			Credentials: objectstore.Static, AccessKeyID: "id", SecretAccessKey: "hunter2", Encryption: objectstore.SSEKMS, KMSKeyID: "k", CAFile: "/ca"},
		Interval: 10 * time.Second, Retention: maxInt64, CacheBytes: 8 << 20, CopyBytesPerSecond: 1, FetchBytesPerSecond: 2,
	}
	if *c.ObjectStorage != want || c.Notes != nil {
		t.Errorf("got %+v with warnings %v, want %+v", *c.ObjectStorage, c.Notes, want)
	}
	if c.Log.LocalRetentionMs != 3_600_000 || c.Log.LocalRetentionBytes != Unlimited {
		t.Errorf("local retention: %d ms, %d bytes", c.Log.LocalRetentionMs, c.Log.LocalRetentionBytes)
	}
	if described := fmt.Sprint(c.Settings); strings.Contains(described, "hunter2") || !strings.Contains(described, "s3://logs") {
		t.Error("DescribeConfigs must show the URL and hide the secret")
	}
}

func TestObjectStorageErrors(t *testing.T) {
	for _, tc := range [][2]string{
		{"remote.log.storage.system.enable=true", "set object.storage.url"},
		{"object.storage.url=/backup", "file:///DIRECTORY"},
		{inBucket + "object.storage.secret.access.key=", "needs credentials"},
		{inBucket + "object.storage.credentials=anonymous", "not one of"},
		{inBucket + "object.storage.kms.key.id=k", "sse-kms"},
		{inBucket + "object.storage.url=s3://logs?endpoint=http://store object.storage.ca.file=/ca", "https"},
		{inDirectory + "object.storage.encryption=sse-s3", "encrypt the file system"},
		{inDirectory + "log.local.retention.ms=soon", "not a duration"},
		{inDirectory + "backup.interval.ms=0", "not within"},
		{inDirectory + "barnabas.memory.limit.bytes=300000000 object.storage.cache.bytes=200000000", "more than half"},
	} {
		if _, err := Parse(values(strings.Fields(tc[0])...), "box"); err == nil || !strings.Contains(err.Error(), tc[1]) {
			t.Errorf("%s: %v, want an error with %q", tc[0], err, tc[1])
		}
	}
}

func TestObjectStorageWarnings(t *testing.T) {
	for _, tc := range [][2]string{
		{"backup.interval.ms=1000", "backup.interval.ms"},
		{"log.local.retention.ms=1000", "log.local.retention.ms"},
		{"log.local.retention.ms=soon", "log.local.retention.ms"}, // version 0.2.0 started with these two
		{copyQuotaKey + "=", copyQuotaKey},
		{inDirectory + "object.storage.access.key.id=id", storeAccessKey},
		{inDirectory + "remote.log.storage.system.enable=false", tieringKey},
		{"log.dirs=/data object.storage.url=file:///data/backup", storeURLKey},
		{inBucket + "object.storage.credentials=environment", storeSecretKey},
	} {
		if got := notes(parse(t, strings.Fields(tc[0])...)); !slices.Contains(got, tc[1]) {
			t.Errorf("%s: warnings about %v, want one about %s", tc[0], got, tc[1])
		}
	}
}
