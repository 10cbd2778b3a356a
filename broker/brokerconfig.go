package broker

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/connlimit"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Brokers' settings that can be changed while they run, for one broker or for all: the defaults of topics, and those here. The others are in its
// configuration file.

// fewestConnections is what a tool needs to change a setting again: with fewer, nobody could take it back.
const fewestConnections = 5

// ownSettings is in order of name. Those without effect are kept and shown, as those of topics are.
var ownSettings = []setting{
	{"background.threads", kmsg.ConfigTypeInt, "10", within(1, maxInt32), "without effect: threads are made as they are needed"},
	{state.VoterCount, kmsg.ConfigTypeInt, "3", func(v string) error {
		if v != "3" && v != "5" {
			return errors.New("3 or 5 nodes vote")
		}
		return nil
	}, "nodes that vote on the metadata; for all brokers only"},
	{"follower.replication.throttled.rate", kmsg.ConfigTypeLong, "9223372036854775807", within(0, maxInt64), "bytes a second that are copied to the replicas here that topics list"},
	{"leader.replication.throttled.rate", kmsg.ConfigTypeLong, "9223372036854775807", within(0, maxInt64), "bytes a second that are copied from the replicas here that topics list"},
	{"log.cleaner.backoff.ms", kmsg.ConfigTypeLong, "15000", within(1, maxInt32), "how often logs are looked at to be compacted"},
	{"log.cleaner.dedupe.buffer.size", kmsg.ConfigTypeLong, "134217728", within(1<<20, maxInt64), "memory for the keys of all compactions"},
	{"log.cleaner.io.max.bytes.per.second", kmsg.ConfigTypeDouble, "", positive, "what compactions may read and write"},
	{"log.cleaner.threads", kmsg.ConfigTypeInt, "1", within(1, 1000), "compactions at a time"},
	{"max.connections", kmsg.ConfigTypeInt, "2147483647", within(fewestConnections, maxInt32), "connections of Kafka clients, if open files allow so many; more wait"},
	{"max.connections.per.ip", kmsg.ConfigTypeInt, "2147483647", within(fewestConnections, maxInt32), "connections from one address; more are closed"},
	{"max.connections.per.ip.overrides", kmsg.ConfigTypeString, "", func(v string) error {
		_, err := connlimit.ParseOverrides(v)
		return err
	}, "address:number,... in its place for single addresses"},
	{"num.io.threads", kmsg.ConfigTypeInt, "8", within(1, maxInt32), "without effect: threads are made as they are needed"},
	{"num.network.threads", kmsg.ConfigTypeInt, "3", within(1, maxInt32), "without effect: threads are made as they are needed"},
	{"num.recovery.threads.per.data.dir", kmsg.ConfigTypeInt, "2", within(1, maxInt32), "without effect: threads are made as they are needed"},
	{"num.replica.fetchers", kmsg.ConfigTypeInt, "1", within(1, maxInt32), "without effect: threads are made as they are needed"},
	{"producer.id.expiration.ms", kmsg.ConfigTypeInt, "86400000", within(1, maxInt32), "how long a partition knows a producer that writes nothing"},
	{"replica.alter.log.dirs.io.max.bytes.per.second", kmsg.ConfigTypeLong, "9223372036854775807", within(0, maxInt64), "bytes a second that are copied from one of log.dirs to another"},
	{"sasl.kerberos.min.time.before.relogin", kmsg.ConfigTypeLong, "60000", within(0, maxInt64), "without effect: a broker checks tickets by its keytab, and never logs in at the KDC"},
}

func positive(v string) error {
	if f, err := strconv.ParseFloat(v, 64); err != nil || !(f > 0) {
		return fmt.Errorf("it is no number above 0")
	}
	return nil
}

// brokerSetting finds a broker's own setting, or the topics' that one is the default of.
func brokerSetting(name string) (*setting, bool) {
	if own, ok := findSetting(ownSettings, name); ok {
		return own, true
	}
	for i := range topicSettings {
		if def := &topicSettings[i]; state.BrokerSetting(def.name) == name {
			return def, true
		}
	}
	return nil, false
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
		if err != nil || n < 0 {
			return faultOf(kerr.InvalidRequest, fmt.Sprintf("%s is no broker id", clip(name)))
		}
		if _, ok := v.Broker(id.BrokerID(n)); !ok {
			return faultOf(kerr.InvalidRequest, fmt.Sprintf("there is no broker %d", n))
		}
		return nil
	},
	setting: brokerSetting,
	check: func(set map[string]string) *fault {
		for _, name := range sortedKeys(set) {
			if _, ok := brokerSetting(name); !ok {
				return faultOf(kerr.InvalidRequest, fmt.Sprintf("%s cannot be changed while a broker runs: it is in the broker's configuration file", clip(name)))
			}
		}
		return checkConfigs(set, brokerSetting, "broker")
	},
}

// brokerRow is what was set for a broker, or for all.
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

// dynamic tells where a broker's setting was changed.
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
