package request

import (
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// ConfigChange is a planned change to the settings of a topic, or to the topic defaults of brokers.
type ConfigChange struct {
	// Source says where the values are stored: for the topic, for one broker or for all brokers.
	Source kmsg.ConfigSource
	// Values are the new values by key. nil removes an override.
	Values map[string]*string
	// Current is the description of the topic or of one broker, with synonyms. It is empty if it is unknown.
	Current []kmsg.DescribeConfigsResponseResourceConfig
}

// DescribeConfigs returns the request for a resource's settings, with their synonyms and documentation.
func DescribeConfigs(typ kmsg.ConfigResourceType, name string) *kmsg.DescribeConfigsRequest {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeSynonyms, req.IncludeDocumentation = true, true
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: typ, ResourceName: name}}
	return req
}

// Before returns a key's present value, or "" if it is unknown. For all brokers, it ignores the override of the described one.
func (c ConfigChange) Before(key string) string { return c.valueFrom(key, c.Source) }

// After returns a key's value once the change is applied, or "" if it is unknown.
func (c ConfigChange) After(key string) string {
	value, changes := c.Values[key]
	switch {
	case !changes:
		return c.Before(key)
	case value == nil:
		return c.valueFrom(key, c.Source+1)
	}
	return *value
}

// valueFrom resolves a key without the sources that precede first. Kafka numbers them in order of precedence.
func (c ConfigChange) valueFrom(key string, first kmsg.ConfigSource) string {
	for _, config := range c.Current {
		if config.Name != key {
			continue
		}
		if config.Source >= first && config.Value != nil {
			return *config.Value
		}
		for _, s := range config.ConfigSynonyms {
			// Apache Kafka also lists synonyms in hours or minutes.
			sameUnit := setting.UnitOf(s.Name) == setting.UnitOf(key)
			if s.Source >= first && s.Value != nil && sameUnit {
				return *s.Value
			}
		}
	}
	return ""
}

// deletingSettings decide which records a topic keeps. The local retention is not among them, because it evicts
// only segments that are in object storage.
var deletingSettings = []*setting.Definition{
	setting.RetentionMs, setting.RetentionBytes, setting.CleanupPolicy,
	setting.MinCompactionLagMs, setting.DeleteRetentionMs, setting.RemoteStorageEnable,
}

// MayDeleteRecords reports whether the change has a key that Losses looks at. It does not need Current.
func (c ConfigChange) MayDeleteRecords() bool {
	return slices.ContainsFunc(deletingSettings, c.changes)
}

// Losses describes the records that will be deleted sooner than they are now. A present value that is unknown
// counts as keeping everything.
func (c ConfigChange) Losses() (all []string) {
	add := func(loss string) {
		if !c.isOfTopic() {
			loss = "in each topic that uses this default, " + loss
		}
		all = append(all, loss)
	}
	if ms, ok := c.ShorterRetention(); ok {
		add("records older than " + Amount(ms, setting.Milliseconds) + " will be deleted")
	}
	if size, ok := c.tighterLimit(setting.RetentionBytes, "delete"); ok {
		add("the oldest records of each partition that exceeds " + Amount(size, setting.Bytes) + " will be deleted")
	}
	if !c.isOfTopic() && c.gainsPolicy("delete") { // a topic may have its own retention
		add("records beyond the topic's retention will be deleted")
	}
	if c.gainsPolicy("compact") {
		add("compaction will delete all but the latest record of each key, and records without a key")
	} else {
		if ms, ok := c.tighterLimit(setting.MinCompactionLagMs, "compact"); ok {
			add("compaction will delete superseded records after " + Amount(ms, setting.Milliseconds))
		}
		if ms, ok := c.tighterLimit(setting.DeleteRetentionMs, "compact"); ok {
			add("compaction will delete tombstones after " + Amount(ms, setting.Milliseconds))
		}
	}
	before, after := c.canonical(setting.RemoteStorageEnable)
	if before == "true" && after != "true" {
		add("records that are only in object storage will be deleted")
	}
	return all
}

// Warnings returns the Losses, followed by the values that seem to be in the wrong unit.
func (c ConfigChange) Warnings() []string {
	all := c.Losses()
	for _, key := range slices.Sorted(maps.Keys(c.Values)) {
		if mistake := UnitMistake(key, c.After(key)); mistake != "" {
			all = append(all, mistake)
		}
	}
	return all
}

// ShorterRetention returns the age in milliseconds at which records will be deleted, if they are kept for longer now.
func (c ConfigChange) ShorterRetention() (ms int64, ok bool) {
	return c.tighterLimit(setting.RetentionMs, "delete")
}

// tighterLimit returns the new value of a limit that a cleanup policy enforces, if the change lowers the limit or
// puts it into force. A negative value is no limit.
func (c ConfigChange) tighterLimit(d *setting.Definition, policy string) (limit int64, ok bool) {
	beforeText, afterText := c.canonical(d)
	limit, err := strconv.ParseInt(afterText, 10, 64)
	if err != nil || limit < 0 || !c.mayHavePolicy(policy) {
		return 0, false
	}
	before, err := strconv.ParseInt(beforeText, 10, 64)
	isLowered := err != nil || before < 0 || limit < before
	return limit, isLowered || c.gainsPolicy(policy)
}

// mayHavePolicy reports whether an affected topic can have a cleanup policy after the change.
func (c ConfigChange) mayHavePolicy(policy string) bool {
	_, after := c.canonical(setting.CleanupPolicy)
	return !c.isOfTopic() || len(c.Current) == 0 || slices.Contains(setting.ListItems(after), policy)
}

func (c ConfigChange) gainsPolicy(policy string) bool {
	before, after := c.canonical(setting.CleanupPolicy)
	return slices.Contains(setting.ListItems(after), policy) && !slices.Contains(setting.ListItems(before), policy)
}

func (c ConfigChange) canonical(d *setting.Definition) (before, after string) {
	return d.Canonical(c.Before(c.keyOf(d))), d.Canonical(c.After(c.keyOf(d)))
}

func (c ConfigChange) changes(d *setting.Definition) bool {
	_, ok := c.Values[c.keyOf(d)]
	return ok
}

func (c ConfigChange) keyOf(d *setting.Definition) string {
	if c.isOfTopic() {
		return d.Name
	}
	return d.Broker
}

func (c ConfigChange) isOfTopic() bool { return c.Source == kmsg.ConfigSourceDynamicTopicConfig }
