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
	"github.com/barnabas-mq/barnabas/internal/setting"
	"github.com/barnabas-mq/barnabas/node/config"
)

// static returns the effective values of the settings that were given, directly or through a
// synonym such as log.retention.hours.
func static(c config.Config) map[string]string {
	resolved := resolvedSettings(c)
	set := maps.Clone(resolved)
	// A value that equals the default does not count as set: kafka-topics --describe lists every
	// setting that is.
	maps.DeleteFunc(set, func(key, value string) bool {
		def, ok := setting.Dynamic(key)
		if !ok {
			return value == ""
		}
		return value == def.Default
	})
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

// resolvedSettings returns the topic defaults that have a field in Config, which a Go program may
// have filled, and the settings whose value can come from more than one key.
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
		"listeners":            formatListeners(c.Listeners),
		"advertised.listeners": formatListeners(c.Advertised),
		"log.dirs":             strings.Join(c.DataDirs, ","),
		setting.UncleanLeaderElectionEnable.Broker: strconv.FormatBool(c.Topics.UncleanElection),
		setting.SegmentBytes.Broker:                num(int64(c.Log.SegmentBytes)),
		setting.SegmentMs.Broker:                   num(c.Log.RollAfter.Milliseconds()),
		setting.SegmentJitterMs.Broker:             num(c.Log.RollJitter.Milliseconds()),
		setting.FileDeleteDelayMs.Broker:           millis(c.Log.DeleteDelay),
		setting.IndexIntervalBytes.Broker:          num(int64(c.Log.IndexIntervalBytes)),
		setting.MaxMessageBytes.Broker:             num(int64(c.Log.MessageMaxBytes)),
		setting.RetentionMs.Broker:                 retention,
		setting.CleanupPolicy.Broker:               c.Log.CleanupPolicy,
		setting.MinCleanableDirtyRatio.Broker:      strconv.FormatFloat(c.Log.Cleaner.DirtyRatio, 'g', -1, 64),
		setting.DeleteRetentionMs.Broker:           num(c.Log.Cleaner.DeletesKept.Milliseconds()),
		setting.MinCompactionLagMs.Broker:          num(c.Log.Cleaner.MinLag.Milliseconds()),
		setting.RetentionBytes.Broker:              num(c.Log.RetentionBytes),
		setting.MaxCompactionLagMs.Broker:          millis(c.Log.Cleaner.MaxLag),
		setting.MessageTimestampBeforeMaxMs.Broker: millis(c.Log.TimestampBeforeMax),
		setting.MessageTimestampAfterMaxMs.Broker:  num(c.Log.TimestampAfterMax.Milliseconds()),
		setting.MessageTimestampType.Broker:        "CreateTime",
	}
	if _, port, err := net.SplitHostPort(c.AdminListen); err == nil {
		all["admin.port"] = port // the CLI discovers the admin port through this key
	}
	if c.Log.LogAppendTime {
		all[setting.MessageTimestampType.Broker] = "LogAppendTime"
	}
	return all
}
