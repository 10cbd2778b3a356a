package kafkarelease

import (
	"cmp"
	"path/filepath"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/livedata"
	"github.com/barnabas-mq/barnabas/internal/setting"
)

// Default is a broker setting that keeps the source's behaviour.
type Default struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Reason string `json:"reason"`
}

// Unlimited is Java's Long.MAX_VALUE, which Kafka's settings use for no limit.
const Unlimited = "9223372036854775807"

// sourceDefaults are Kafka's defaults that differ from barnabas's, in the releases [from, before).
// defaults_test.go compares them with those recorded from Kafka's jars, and lists the differences
// that are not kept.
var sourceDefaults = []struct {
	from, before Release
	inherits     string // the key whose value Kafka uses instead, if it is set
	Default
}{
	{"", "", "", Default{"default.replication.factor", "1", "new topics get one replica"}},
	{"", "", "", Default{setting.MinInSyncReplicas.Broker, "1", "acks=all succeeds with one in-sync replica"}},
	{"", "3.7", "", Default{"strict.min.isr.enable", "false", "consumers keep reading while the ISR is below its minimum"}},
	{"", "0.11", "", Default{setting.UncleanLeaderElectionEnable.Broker, "true", "an out-of-sync replica may become the leader, which can lose records"}},
	{"2.5", "", "", Default{"replica.lag.time.max.ms", "30000", "slow followers stay in the ISR as long as before"}},
	{"", "1.0", "", Default{"delete.topic.enable", "false", "topics cannot be deleted"}},
	{"", "0.9.0.1", "", Default{"log.cleaner.enable", "false", "compaction removes no records"}},
	{Oldest, "0.10.0", "", Default{FormatKey, "0.8.2", "retention counts from a segment's last write"}},
	{"0.10.0", "0.10.1", "", Default{FormatKey, "0.10.0", "retention counts from a segment's last write"}},
	{"", "", "", Default{setting.FileDeleteDelayMs.Broker, "60000", "deleted segments stay on disk for a minute"}},
	{"", "2.5", "", Default{setting.MaxMessageBytes.Broker, "1000012", "messages fit the default fetch size of old consumers"}},
	{"", "", setting.MessageTimestampDifferenceMaxMs.Broker, Default{setting.MessageTimestampAfterMaxMs.Broker, Unlimited, "future timestamps are accepted as before"}},
	{"0.11", "3.4", setting.TransactionalIDExpirationMs.Name, Default{setting.ProducerIDExpirationMs.Name, "604800000", "producer state lasts as long as transactional ids"}},
	{"", "0.11", "", Default{"group.initial.rebalance.delay.ms", "0", "a new group does not wait for more members"}},
	{"0.11", "", "", Default{"group.initial.rebalance.delay.ms", "3000", "a new group waits as long for more members"}},
	{"", "2.1", "", Default{"barnabas.offsets.topic.format", "1", "existing tools can read __consumer_offsets"}},
	{"", "", "", Default{"zookeeper.set.acl", "false", "tools that write to ZooKeeper need no new credentials"}},
}

// KeptDefaults returns the settings that make barnabas behave like a release where the properties
// leave them unset.
func KeptDefaults(r Release, properties map[string]string) (kept []Default) {
	for _, d := range sourceDefaults {
		if _, set := properties[d.Key]; set || r.Before(d.from) || d.before != "" && !r.Before(d.before) {
			continue
		}
		if d.inherits != "" {
			d.Value = cmp.Or(properties[d.inherits], d.Value)
		}
		kept = append(kept, d.Default)
	}
	return kept
}

// KeptAmong returns those of an adopted node's settings that have a value of KeptDefaults, in any release,
// and its session timeout.
func KeptAmong(settings map[string]string) map[string]string {
	kept := map[string]string{}
	if settings[SessionTimeoutKey] != "" {
		kept[SessionTimeoutKey] = settings[SessionTimeoutKey]
	}
	for _, d := range sourceDefaults {
		if value := settings[d.Key]; value == d.Value || value != "" && value == settings[d.inherits] {
			kept[d.Key] = value
		}
	}
	return kept
}

// Inherit returns the kept defaults that apply to a node with these settings of its own.
func Inherit(kept, own map[string]string) map[string]string {
	inherited := map[string]string{}
	if own[SessionTimeoutKey] == "" && kept[SessionTimeoutKey] != "" {
		inherited[SessionTimeoutKey] = kept[SessionTimeoutKey]
	}
	for _, d := range sourceDefaults {
		if _, set := own[d.Key]; !set && kept[d.Key] != "" {
			inherited[d.Key] = cmp.Or(own[d.inherits], kept[d.Key])
		}
	}
	return inherited
}

// FormatKey makes barnabas age segments by file time if its value is before 0.10.1.
var FormatKey = setting.MessageFormatVersion.Broker

// ImpliedFormat returns the value of FormatKey that an adoption adds, or "".
func ImpliedFormat(r Release, properties map[string]string) string {
	for _, d := range KeptDefaults(r, properties) {
		if d.Key == FormatKey {
			return d.Value
		}
	}
	return ""
}

// KeptByNode returns the kept defaults among the settings of a running node, or nil if its log.dirs
// shows that it was not adopted.
func KeptByNode(settings map[string]string) map[string]string {
	first, _, _ := strings.Cut(settings["log.dirs"], ",")
	if !livedata.HomeName.MatchString(filepath.Base(filepath.Dir(first))) {
		return nil
	}
	return KeptAmong(settings)
}
