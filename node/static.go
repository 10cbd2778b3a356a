package node

import (
	"cmp"
	"maps"
	"math"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/broker"
	"github.com/barnabas-mq/barnabas/node/config"
)

// kafkaDefaults are the values at which resolved topic defaults do not count as set: kafka-topics
// --describe lists every setting that is.
var kafkaDefaults = map[string]string{
	"unclean.leader.election.enable": "false", "log.segment.delete.delay.ms": "0",
	"log.segment.bytes": "1073741824", "log.roll.ms": "604800000", "log.index.interval.bytes": "4096", "message.max.bytes": "1048588",
	"log.retention.ms": "604800000", "log.retention.bytes": "-1", "log.roll.jitter.ms": "0", "log.cleanup.policy": "delete", "log.cleaner.min.cleanable.ratio": "0.5",
	"log.cleaner.delete.retention.ms": "86400000", "log.cleaner.min.compaction.lag.ms": "0", "log.message.timestamp.after.max.ms": "3600000",
	"log.cleaner.max.compaction.lag.ms": "9223372036854775807", "log.message.timestamp.before.max.ms": "9223372036854775807", "log.message.timestamp.type": "CreateTime",
}

// static returns the effective values of the settings that were given, directly or through a
// synonym such as log.retention.hours.
func static(c config.Config) map[string]string {
	resolved := resolvedSettings(c)
	set := maps.Clone(resolved)
	maps.DeleteFunc(set, func(key, value string) bool { return kafkaDefaults[key] == value })
	for _, s := range c.Settings {
		if value := cmp.Or(resolved[s.Name], s.Value); s.Given && (value != "" || !s.Sensitive) {
			set[s.Name] = value
		}
	}
	return set
}

// configKeys describes every key that has an effect.
func configKeys(c config.Config) map[string]broker.Key {
	keys := map[string]broker.Key{}
	for _, s := range c.Settings {
		typ, _ := kmsg.ParseConfigType(s.Type) // an unknown name gives the protocol's UNKNOWN type
		keys[s.Name] = broker.Key{Type: typ, Default: s.Default, Given: s.Given, Sensitive: s.Sensitive, Help: s.Help}
	}
	return keys
}

func formatListeners(listeners []config.Listener) string {
	var urls []string
	for _, l := range listeners {
		urls = append(urls, l.Name+"://"+net.JoinHostPort(l.Host, strconv.Itoa(l.Port)))
	}
	return strings.Join(urls, ",")
}

// resolvedSettings returns the topic defaults and the settings whose value can come from more than one key.
func resolvedSettings(c config.Config) map[string]string {
	num := func(n int64) string { return strconv.FormatInt(n, 10) }
	millis := func(d time.Duration) string {
		if d == math.MaxInt64 { // for ever
			return num(math.MaxInt64)
		}
		return num(d.Milliseconds())
	}
	retention := num(-1)
	if c.Log.RetentionTime != config.Unlimited {
		retention = num(c.Log.RetentionTime.Milliseconds())
	}
	all := map[string]string{
		"listeners":                           formatListeners(c.Listeners),
		"advertised.listeners":                formatListeners(c.Advertised),
		"log.dirs":                            strings.Join(c.DataDirs, ","),
		"unclean.leader.election.enable":      strconv.FormatBool(c.Topics.UncleanElection),
		"log.segment.bytes":                   num(int64(c.Log.SegmentBytes)),
		"log.roll.ms":                         num(c.Log.RollAfter.Milliseconds()),
		"log.roll.jitter.ms":                  num(c.Log.RollJitter.Milliseconds()),
		"log.segment.delete.delay.ms":         millis(c.Log.DeleteDelay),
		"log.index.interval.bytes":            num(int64(c.Log.IndexIntervalBytes)),
		"message.max.bytes":                   num(int64(c.Log.MessageMaxBytes)),
		"log.retention.ms":                    retention,
		"log.cleanup.policy":                  c.Log.CleanupPolicy,
		"log.cleaner.min.cleanable.ratio":     strconv.FormatFloat(c.Log.Cleaner.DirtyRatio, 'g', -1, 64),
		"log.cleaner.delete.retention.ms":     num(c.Log.Cleaner.DeletesKept.Milliseconds()),
		"log.cleaner.min.compaction.lag.ms":   num(c.Log.Cleaner.MinLag.Milliseconds()),
		"log.retention.bytes":                 num(c.Log.RetentionBytes),
		"log.cleaner.max.compaction.lag.ms":   millis(c.Log.Cleaner.MaxLag),
		"log.message.timestamp.before.max.ms": millis(c.Log.TimestampBeforeMax),
		"log.message.timestamp.after.max.ms":  num(c.Log.TimestampAfterMax.Milliseconds()),
		"log.message.timestamp.type":          "CreateTime",
	}
	if _, port, err := net.SplitHostPort(c.AdminListen); err == nil {
		all["admin.port"] = port // the CLI discovers the admin port through this key
	}
	if c.Log.LogAppendTime {
		all["log.message.timestamp.type"] = "LogAppendTime"
	}
	return all
}
