package node

import (
	"cmp"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/server/kafka"
)

// This file turns the node's Config back into Kafka's keys and values. Static settings are those of the
// configuration file, variables and flags, as opposed to the dynamic ones in the metadata.

// staticSettings returns the effective values of the settings that were given, directly or through a
// synonym such as log.retention.hours.
func staticSettings(c config.Config) map[string]string {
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

// topicDefaults returns the value of every topic setting's broker key, as DescribeConfigs resolves it
// in the absence of dynamic values.
func topicDefaults(c config.Config) map[string]string {
	file, all := setting.Sources{File: staticSettings(c)}, map[string]string{}
	for _, def := range setting.Topics() {
		if def.Broker != "" {
			all[def.Broker] = file.Text(def)
		}
	}
	return all
}

// configKeys describes every key that has an effect.
func configKeys(c config.Config) map[string]kafka.Key {
	keys := map[string]kafka.Key{}
	for _, s := range c.Settings {
		typ, _ := kmsg.ParseConfigType(s.Type) // an unknown name gives the protocol's UNKNOWN type
		keys[s.Name] = kafka.Key{Type: typ, Default: s.Default, Given: s.Given, Sensitive: s.Sensitive, Help: s.Help}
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
	millis := func(def *setting.Definition, d time.Duration) string {
		switch d {
		case config.Unlimited:
			return "-1"
		case math.MaxInt64:
			return num(exactMillis(c, def))
		}
		return num(d.Milliseconds())
	}
	all := map[string]string{
		"listeners":            formatListeners(c.Listeners),
		"advertised.listeners": formatListeners(c.Advertised),
		"log.dirs":             strings.Join(c.DataDirs, ","),
		setting.UncleanLeaderElectionEnable.Broker: strconv.FormatBool(c.Topics.UncleanElection),
		setting.SegmentBytes.Broker:                num(int64(c.Log.SegmentBytes)),
		setting.SegmentMs.Broker:                   millis(setting.SegmentMs, c.Log.RollAfter),
		setting.SegmentJitterMs.Broker:             millis(setting.SegmentJitterMs, c.Log.RollJitter),
		setting.FileDeleteDelayMs.Broker:           millis(setting.FileDeleteDelayMs, c.Log.DeleteDelay),
		setting.IndexIntervalBytes.Broker:          num(int64(c.Log.IndexIntervalBytes)),
		setting.MaxMessageBytes.Broker:             num(int64(c.Log.MessageMaxBytes)),
		setting.RetentionMs.Broker:                 millis(setting.RetentionMs, c.Log.RetentionTime),
		setting.CleanupPolicy.Broker:               c.Log.CleanupPolicy,
		setting.MinCleanableDirtyRatio.Broker:      strconv.FormatFloat(c.Log.Cleaner.DirtyRatio, 'g', -1, 64),
		setting.DeleteRetentionMs.Broker:           millis(setting.DeleteRetentionMs, c.Log.Cleaner.DeletesKept),
		setting.MinCompactionLagMs.Broker:          millis(setting.MinCompactionLagMs, c.Log.Cleaner.MinLag),
		setting.RetentionBytes.Broker:              num(c.Log.RetentionBytes),
		setting.MaxCompactionLagMs.Broker:          millis(setting.MaxCompactionLagMs, c.Log.Cleaner.MaxLag),
		setting.MessageTimestampBeforeMaxMs.Broker: millis(setting.MessageTimestampBeforeMaxMs, c.Log.TimestampBeforeMax),
		setting.MessageTimestampAfterMaxMs.Broker:  millis(setting.MessageTimestampAfterMaxMs, c.Log.TimestampAfterMax),
		setting.MessageTimestampType.Broker:        "CreateTime",
	}
	if _, port, err := net.SplitHostPort(c.AdminListen); err == nil {
		all["admin.port"] = port // the CLI discovers the admin port through this key
	}
	if c.Topics.MinISR > 0 {
		all[setting.MinInSyncReplicas.Broker] = num(int64(c.Topics.MinISR))
	}
	if c.Log.LogAppendTime {
		all[setting.MessageTimestampType.Broker] = "LogAppendTime"
	}
	return all
}

// exactMillis returns a setting that is too long for a time.Duration, from the first of its keys that
// was given.
func exactMillis(c config.Config, def *setting.Definition) int64 {
	keys := []string{def.Broker}
	for _, synonym := range def.File.Coarser {
		keys = append(keys, synonym.Name)
	}
	for _, key := range keys {
		i := slices.IndexFunc(c.Settings, func(s config.Setting) bool { return s.Name == key && s.Given })
		if i < 0 {
			continue
		}
		n, err := strconv.ParseInt(c.Settings[i].Value, 10, 64)
		switch {
		case err != nil:
		case strings.HasSuffix(key, ".hours"):
			return n * time.Hour.Milliseconds()
		case strings.HasSuffix(key, ".minutes"):
			return n * time.Minute.Milliseconds()
		default:
			return n
		}
	}
	return math.MaxInt64
}
