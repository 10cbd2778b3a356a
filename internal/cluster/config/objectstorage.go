package config

import (
	"cmp"
	"path/filepath"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// The parser (parse.go) has read all values before this file applies them. p.given has the text of the keys that
// are set. p.ints has given or default values: integers, booleans as 0 or 1, and durations in nanoseconds.
//
// A problem is reported in one of four ways:
//
//   - fault rejects a value, which stops the node. For a key that an earlier version ignored, it drops the value
//     and acts as note instead.
//   - refuse stops the node, whatever the key.
//   - note records a warning.
//   - unused notes that keys have no effect, if they are set.
//
// "No limit" has three encodings. A size or an age has Unlimited (-1), also in p.ints, but Settings.Retention has
// the longest duration instead. A quota has maxInt64 in the file, as in Kafka, and 0 in Settings.

const (
	storeURLKey         = "object.storage.url"
	storeCredentialsKey = "object.storage.credentials"
	storeAccessKey      = "object.storage.access.key.id"
	storeSecretKey      = "object.storage.secret.access.key"
	storeEncryptionKey  = "object.storage.encryption"
	storeKMSKey         = "object.storage.kms.key.id"
	storeCAKey          = "object.storage.ca.file"
	tieringKey          = "remote.log.storage.system.enable"
	copyQuotaKey        = "remote.log.manager.copy.max.bytes.per.second"
	fetchQuotaKey       = "remote.log.manager.fetch.max.bytes.per.second"
)

// bucketKeys apply only to an s3:// URL.
var bucketKeys = []string{storeCredentialsKey, storeAccessKey, storeSecretKey, storeEncryptionKey, storeKMSKey, storeCAKey}

// formerlyIgnored are Kafka's keys that version 0.2.0 accepted with any value. Without a store, an
// invalid value must not stop an upgraded node, so parser.fault then drops it with a warning.
var formerlyIgnored = []string{setting.LocalRetentionMs.Broker, setting.LocalRetentionBytes.Broker, copyQuotaKey, fetchQuotaKey}

// objectStorage reads the settings of backup and tiering.
func (p *parser) objectStorage(c *Config) {
	c.Log.LocalRetentionBytes = p.ints[setting.LocalRetentionBytes.Broker]
	c.Log.LocalRetentionMs = Unlimited
	if d := p.ints[setting.LocalRetentionMs.Broker]; d != Unlimited {
		c.Log.LocalRetentionMs = time.Duration(d).Milliseconds()
	}
	if !p.has(storeURLKey) {
		p.withoutObjectStorage()
		return
	}
	location, err := objectstore.ParseLocation(p.given[storeURLKey])
	if err != nil {
		p.fault(storeURLKey, "%v", err)
		return
	}
	if p.ints[tieringKey] == 0 {
		p.unused("with "+storeURLKey+", which lets any topic set remote.storage.enable", tieringKey)
	}
	duration := func(key string) time.Duration { return time.Duration(p.ints[key]) }
	s := &objectstore.Settings{
		Store:               objectstore.Store{Location: location, Timeout: duration("object.storage.timeout.ms")},
		Interval:            duration("backup.interval.ms"),
		Retention:           duration("backup.retention.ms"),
		DeleteDelay:         duration("backup.delete.delay.ms"),
		CacheBytes:          p.ints["object.storage.cache.bytes"],
		CopyBytesPerSecond:  p.storeQuota(copyQuotaKey),
		FetchBytesPerSecond: p.storeQuota(fetchQuotaKey),
	}
	if s.Retention == Unlimited {
		s.Retention = maxInt64
	}
	if c.MemoryLimit > 0 && s.CacheBytes > c.MemoryLimit/2 {
		p.fault("object.storage.cache.bytes", "%d is more than half of barnabas.memory.limit.bytes: "+
			"lower it, or remove it to use the default", s.CacheBytes)
	}
	if location.Dir != "" {
		p.directoryStore(location.Dir, c.DataDirs)
	} else {
		p.bucketCredentials(&s.Store)
		p.bucketEncryption(&s.Store)
	}
	c.ObjectStorage = s
}

func (p *parser) withoutObjectStorage() {
	if p.ints[tieringKey] == 1 {
		p.refuse(tieringKey, "needs an object store: set %s to an s3:// or file:// URL, or remove this key", storeURLKey)
	}
	p.unused("without "+storeURLKey, bucketKeys...)
	p.unused(
		"without "+storeURLKey,
		"object.storage.timeout.ms",
		"object.storage.cache.bytes",
		"backup.interval.ms",
		"backup.retention.ms",
		"backup.delete.delay.ms",
	)
	p.unused("without "+storeURLKey, formerlyIgnored...)
}

// storeQuota returns a rate in bytes per second, or 0 if it is unlimited.
func (p *parser) storeQuota(key string) int64 {
	if p.ints[key] == maxInt64 {
		return 0
	}
	return p.ints[key]
}

func (p *parser) directoryStore(dir string, dataDirs []string) {
	if p.has(storeEncryptionKey) {
		p.fault(storeEncryptionKey, "needs an s3:// URL: encrypt the file system instead, then remove this key")
	}
	p.unused("with a file:// URL", bucketKeys...)
	for _, data := range dataDirs {
		if rel, err := filepath.Rel(data, dir); err == nil && filepath.IsLocal(rel) {
			p.note(storeURLKey, "is inside log.dirs, so the backup would be lost together with the data: use another file system")
		}
	}
}

func (p *parser) bucketCredentials(s *objectstore.Store) {
	s.Credentials = cmp.Or(p.given[storeCredentialsKey], objectstore.Static)
	if s.Credentials != objectstore.Static {
		p.unused("unless "+storeCredentialsKey+" is static", storeAccessKey, storeSecretKey)
		return
	}
	s.AccessKeyID, s.SecretAccessKey = p.given[storeAccessKey], p.given[storeSecretKey]
	if s.AccessKeyID == "" || s.SecretAccessKey == "" {
		p.fault(storeURLKey, "needs credentials: set both %s and %s, or set %s to environment, file or instance",
			storeAccessKey, storeSecretKey, storeCredentialsKey)
	}
}

func (p *parser) bucketEncryption(s *objectstore.Store) {
	s.Encryption = p.given[storeEncryptionKey]
	s.KMSKeyID = p.given[storeKMSKey]
	s.CAFile = p.given[storeCAKey]
	if s.KMSKeyID != "" && s.Encryption != objectstore.SSEKMS {
		p.fault(storeKMSKey, "needs %s=%s", storeEncryptionKey, objectstore.SSEKMS)
	}
	if s.CAFile != "" && s.Location.Plaintext {
		p.fault(storeCAKey, "needs an https endpoint in %s", storeURLKey)
	}
}
