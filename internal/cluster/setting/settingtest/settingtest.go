// Package settingtest supplies values to the tests that walk the tables of settings.
package settingtest

import (
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// samples has values for the settings whose rule is neither a range nor an enumeration.
var samples = map[*setting.Definition][]string{
	setting.CleanupPolicy:                        {"compact", "delete", "compact,delete"},
	setting.FollowerReplicationThrottledReplicas: {"", "*"},
	setting.LeaderReplicationThrottledReplicas:   {"", "*"},
	setting.LegacyFallback:                       {"", "readers_host-1"},
	setting.LogCleanerIOMaxBytesPerSecond:        {"1", "1e+18"},
	setting.MaxConnectionsPerIPOverrides:         {"127.0.0.1:0", "127.0.0.1:2147483647"},
	setting.MessageFormatVersion:                 {"0.8.2", "3.0-IV1"},
	setting.MinCleanableDirtyRatio:               {"0", "1"},
}

// Extremes returns the smallest and the largest value that the configuration APIs accept, or all of
// an enumeration. It panics for a setting that it has no values for.
func Extremes(d *setting.Definition) []string { return extremes(d, d.Valid) }

// FileExtremes is Extremes for the configuration file.
func FileExtremes(d *setting.Definition) []string {
	if d.File.Valid != nil {
		return extremes(d, *d.File.Valid)
	}
	return Extremes(d)
}

func extremes(d *setting.Definition, rule setting.Rule) []string {
	switch {
	case samples[d] != nil:
		return samples[d]
	case rule.Words != nil:
		return rule.Words
	case d.Type == setting.Boolean:
		return []string{"false", "true"}
	case d.Type == setting.Int, d.Type == setting.Long:
		return []string{strconv.FormatInt(rule.Min, 10), strconv.FormatInt(rule.Max, 10)}
	}
	panic("settingtest: add samples for " + d.Name)
}
