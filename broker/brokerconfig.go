package broker

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/connlimit"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Dynamic broker configurations, per broker or cluster-wide, are the topic defaults and
// ownSettings. All other keys are static.

// fewestConnections is the lowest connection limit at which an admin tool can still revert the
// setting.
const fewestConnections = 5

// ownSettings lists the dynamic keys that are not topic defaults, sorted by name. Those without
// effect are still stored and described.
var ownSettings = []setting{
	{"background.threads", kmsg.ConfigTypeInt, "10", within(1, maxInt32), noThreadPools},
	{state.ClusterLegacyAssignment, kmsg.ConfigTypeString, state.AssignAuto, legacyAssignments, "Default of the group setting legacy.assignment. Can only be set cluster-wide. " + legacyAssignmentHelp},
	{state.RetentionPaused, kmsg.ConfigTypeBoolean, "false", oneOf("true", "false"), "Pauses retention, compaction and the expiry of deleted topics. Set by a metadata recovery. Can only be set cluster-wide."},
	{state.VoterCount, kmsg.ConfigTypeInt, "3", oneOf("3", "5"), "Number of voters in the metadata quorum. Can only be set cluster-wide."},
	{"follower.replication.throttled.rate", kmsg.ConfigTypeLong, "9223372036854775807", within(0, maxInt64), "Maximum bytes per second that this broker fetches for throttled follower replicas."},
	{"leader.replication.throttled.rate", kmsg.ConfigTypeLong, "9223372036854775807", within(0, maxInt64), "Maximum bytes per second that this broker sends from throttled leader replicas."},
	{"log.cleaner.backoff.ms", kmsg.ConfigTypeLong, "15000", within(1, maxInt32), "Interval between checks for logs to compact."},
	{"log.cleaner.dedupe.buffer.size", kmsg.ConfigTypeLong, "134217728", within(1<<20, maxInt64), "Total memory for key deduplication during compaction, in bytes."},
	{"log.cleaner.io.max.bytes.per.second", kmsg.ConfigTypeDouble, "", positive, "Maximum bytes per second that compaction reads and writes."},
	{"log.cleaner.threads", kmsg.ConfigTypeInt, "1", within(1, 1000), "Number of logs compacted concurrently."},
	{"max.connections", kmsg.ConfigTypeInt, "2147483647", within(fewestConnections, maxInt32), "Maximum number of Kafka client connections, also bounded by the open file limit. Further connections displace those of the largest address, or wait."},
	{"max.connections.per.ip", kmsg.ConfigTypeInt, "2147483647", within(fewestConnections, maxInt32), "Maximum number of connections from one IP address. Further connections are closed."},
	{"max.connections.per.ip.overrides", kmsg.ConfigTypeString, "", connectionOverrides, "Overrides of max.connections.per.ip, as a list of address:limit pairs."},
	{usage.MetadataKey, kmsg.ConfigTypeInt, "536870912", within(1<<20, maxInt32), "Memory limit for offsets, groups, transactional IDs and configurations. Can only be set cluster-wide."},
	{usage.ProducerStateKey, kmsg.ConfigTypeLong, "0", within(1<<20, maxInt64), "Memory limit for the state of idempotent producers in all partitions of a broker. Beyond it, the partitions with the most producers evict idle ones."},
	{"num.io.threads", kmsg.ConfigTypeInt, "8", within(1, maxInt32), noThreadPools},
	{"num.network.threads", kmsg.ConfigTypeInt, "3", within(1, maxInt32), noThreadPools},
	{"num.recovery.threads.per.data.dir", kmsg.ConfigTypeInt, "2", within(1, maxInt32), noThreadPools},
	{"num.replica.fetchers", kmsg.ConfigTypeInt, "1", within(1, maxInt32), noThreadPools},
	{"producer.id.expiration.ms", kmsg.ConfigTypeInt, "86400000", within(1, maxInt32), "How long a partition retains the state of an idle producer."},
	{"replica.alter.log.dirs.io.max.bytes.per.second", kmsg.ConfigTypeLong, "9223372036854775807", within(0, maxInt64), "Maximum bytes per second for moving replicas between log directories."},
	{"sasl.kerberos.min.time.before.relogin", kmsg.ConfigTypeLong, "60000", within(0, maxInt64), noEffect + "The broker validates tickets with its keytab and never contacts the KDC."},
	{state.SlowBrokerDemotion, kmsg.ConfigTypeBoolean, "true", oneOf("true", "false"), "Lets a broker whose disk is much slower than those of its peers give up leadership and leave the ISRs."},
	{usage.TransactionExpiryKey, kmsg.ConfigTypeInt, "604800000", within(1, maxInt32), "Time after which an unused transactional ID expires. Can only be set cluster-wide."},
	{usage.ZnodesKey, kmsg.ConfigTypeInt, "268435456", within(1<<20, maxInt32), "Memory limit for znodes created by clients. Can only be set cluster-wide."},
	{usage.ZooKeeperConnectionsKey, kmsg.ConfigTypeInt, "0", within(0, maxInt32), "Maximum number of ZooKeeper connections from one IP address. 0 means half of the port's capacity."},
}

const noThreadPools = noEffect + "Threads are managed by the Go runtime."

func connectionOverrides(v string) error {
	_, err := connlimit.ParseOverrides(v)
	return err
}

func positive(v string) error {
	if f, err := strconv.ParseFloat(v, 64); err != nil || !(f > 0) {
		return fmt.Errorf("expected a number greater than 0")
	}
	return nil
}

// brokerSetting looks up a dynamic broker key. For a topic default it returns the topic setting.
func brokerSetting(name string) (*setting, bool) {
	if own, ok := findSetting(ownSettings, name); ok {
		return own, true
	}
	for i := range topicSettings {
		if def := &topicSettings[i]; name != "" && state.BrokerSetting(def.name) == name {
			return def, true
		}
	}
	return nil, false
}

// IsDynamicSetting reports whether a broker configuration key can be changed without a restart.
func IsDynamicSetting(key string) bool {
	_, ok := brokerSetting(key)
	return ok
}

var brokerConfigs = configKind{
	entity: "brokers",
	row: func(name string) string {
		if name == "" {
			return state.AllBrokers
		}
		return name
	},
	exists: func(v *state.View, name string) *fault {
		if name == "" {
			return nil
		}
		n, err := strconv.ParseInt(name, 10, 32)
		if err != nil || n < 0 || name != strconv.FormatInt(n, 10) { // no broker would read "01"
			return faultOf(kerr.InvalidRequest, fmt.Sprintf("invalid broker ID %s; use a number without a sign or leading zeros", clip(name)))
		}
		if _, ok := v.Broker(id.BrokerID(n)); !ok {
			return faultOf(kerr.InvalidRequest, fmt.Sprintf("broker %d is not registered", n))
		}
		return nil
	},
	setting: brokerSetting,
	check: func(set map[string]string) *fault {
		for _, name := range slices.Sorted(maps.Keys(set)) {
			if _, ok := brokerSetting(name); !ok {
				return faultOf(kerr.InvalidRequest, fmt.Sprintf("%s is not a dynamic broker configuration; check the name, or set it in the configuration file and restart the broker", clip(name)))
			}
		}
		return checkConfigs(set, brokerSetting, "broker", kerr.InvalidRequest)
	},
}

// brokerRow is the dynamic configuration of one broker, or the cluster-wide default.
type brokerRow struct {
	entries []state.KV
	source  kmsg.ConfigSource
}

func brokerRows(v *state.View, broker id.BrokerID) []brokerRow {
	rows := []brokerRow{{source: kmsg.ConfigSourceDynamicBrokerConfig}, {source: kmsg.ConfigSourceDynamicDefaultBrokerConfig}}
	for i, name := range []string{strconv.Itoa(int(broker)), state.AllBrokers} {
		if row, ok := v.Config("brokers", name); ok {
			rows[i].entries = row.Entries
		}
	}
	return rows
}

// dynamic returns the dynamic values of a broker key, in order of precedence.
func (b *broker) dynamic(v *state.View, name string) (out []synonym) {
	for _, row := range brokerRows(v, b.cfg.ID) {
		for _, kv := range row.entries {
			if kv.Name == name {
				out = append(out, synonym{name, kv.Value, row.source})
			}
		}
	}
	return out
}
