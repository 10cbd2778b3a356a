//go:build compat

package migration

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting/settingtest"
)

// This file derives the values of values_test.go from the tables of settings, so that it covers a new setting.

// moreValues has ordinary values that cannot be derived from a default, and then values near Kafka's limits.
var moreValues = map[*setting.Definition][]string{
	setting.CleanupPolicy:                        {"compact,delete", "", " delete , compact,delete"},
	setting.CompressionType:                      {"gzip"},
	setting.FollowerReplicationThrottledReplicas: {"0:0, +0:1,0:0", "*,*"},
	setting.LeaderReplicationThrottledReplicas:   {"0:0, +0:1,0:0", "*,*"},
	setting.LogCleanerIOMaxBytesPerSecond:        {"1048576"},
	setting.MaxConnections:                       {"1000"},
	setting.MaxConnectionsPerIP:                  {"500"},
	setting.MaxConnectionsPerIPOverrides:         {",[2001:db8::7]:100, 192.0.2.1 : +5,,[::ffff:192.0.2.1]:6,fe80::1%absent0:7"},
	setting.MaxMessageBytes:                      {"4194304", "1048588"},
	setting.MessageFormatVersion:                 {"1.1", "0.9", "0.10.0-IV0", "0.10.2", "0.11.0.2", "2.8", "4.0", "latest"},
	setting.MinCleanableDirtyRatio:               {"0.1", "0x1p-2"},
	setting.MinInSyncReplicas:                    {"2"},
	setting.RetentionBytes:                       {"1073741824"},
	setting.RetentionMs:                          {"86400000", "0"},
	setting.SegmentBytes:                         {"16777216", "4096"},
	setting.SegmentIndexBytes:                    {"20971520", "24"},
}

type sample struct {
	d     *setting.Definition
	value string
}

// comparedPairs has conflicting values of the settings that some release of Kafka compares. The first of each also
// conflicts with inheritedLimits or with Kafka's default. barnabas accepts no max.connections.per.ip=0, which Kafka
// compares with the overrides.
var comparedPairs = [][2]sample{
	{{setting.LogCleanerThreads, "8"}, {setting.LogCleanerDedupeBufferSize, "2097152"}},
	{{setting.MaxCompactionLagMs, "60000"}, {setting.MinCompactionLagMs, "120000"}},
	{{setting.LocalRetentionMs, "6048000000"}, {setting.RetentionMs, "86400000"}},
	{{setting.LocalRetentionBytes, "2147483648"}, {setting.RetentionBytes, "1073741824"}},
}

// inheritedLimits are lines of server.properties.
var inheritedLimits = []string{"log.cleaner.dedupe.buffer.size=8388608", "log.cleaner.min.compaction.lag.ms=3600000"}

// extremes returns the lowest value first, and the highest last.
func extremes(d *setting.Definition) []string {
	switch d {
	case setting.MaxConnectionsPerIPOverrides: // its samples would lock out the test's clients
		return []string{"192.0.2.1:0", "192.0.2.1:2147483647"}
	case setting.ErrorsDeadLetterQueueTopicName, setting.StreamsRackAwareAssignmentTags:
		return []string{"", "a,b"}
	}
	return settingtest.Extremes(d)
}

// ordinary returns a value that an operator might choose.
func ordinary(d *setting.Definition) string {
	if more := moreValues[d]; more != nil {
		return more[0]
	}
	isRange := d.Valid.Words == nil && d.Valid.Max > 1
	if !isRange {
		return extremes(d)[0]
	}
	n := int64(600_000)
	if usual := d.DefaultInt(); usual > 0 && usual < math.MaxInt32 {
		n = 2 * usual
	}
	return strconv.FormatInt(min(max(n, d.Valid.Min), d.Valid.Max), 10)
}

// allValues returns the values to try, given the one that barnabas displays.
func allValues(d *setting.Definition, displayed string) []string {
	values := slices.Concat([]string{displayed, ordinary(d)}, extremes(d), moreValues[d])
	slices.Sort(values)
	return slices.Compact(values)
}

// deniesProbe reports whether a value of a topic setting is meant to reject or delete the test's records, or to
// keep them from an old consumer, in barnabas as in Kafka.
func deniesProbe(d *setting.Definition, value string) bool {
	switch d {
	case setting.MaxMessageBytes, setting.RetentionMs, setting.MessageTimestampDifferenceMaxMs,
		setting.MessageTimestampBeforeMaxMs, setting.MessageTimestampAfterMaxMs:
		return value == "0"
	case setting.MessageDownconversionEnable:
		return value == "false"
	}
	return false
}

// brokerSettings returns the dynamic broker settings by key.
func brokerSettings() map[string]*setting.Definition {
	all := map[string]*setting.Definition{}
	for _, d := range setting.Topics() {
		if d.Broker != "" {
			all[d.Broker] = d
		}
	}
	for _, d := range setting.Brokers() {
		all[d.Name] = d
	}
	return all
}

// quotaRates has the lowest rates, an ordinary one, and the limits of Kafka's types and of the protocol.
var quotaRates = []float64{math.SmallestNonzeroFloat64, 1, 1 << 20, math.MaxInt32 + 1, math.MaxInt64, math.MaxFloat64}

// nameFor returns the name of the topic or group that has the nth value of a setting.
func nameFor(d *setting.Definition, n int) string {
	return strings.ReplaceAll(d.Name, ".", "-") + "-" + strconv.Itoa(n)
}
