package state

import (
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// AllBrokers is the entity name of the cluster-wide dynamic broker configuration.
const AllBrokers = "<default>"

// brokerSettings maps topic and group configuration keys to the broker keys of their defaults.
var brokerSettings = map[string]string{
	"cleanup.policy":                      "log.cleanup.policy",
	"compression.gzip.level":              "compression.gzip.level",
	"compression.lz4.level":               "compression.lz4.level",
	"compression.type":                    "compression.type",
	"compression.zstd.level":              "compression.zstd.level",
	"delete.retention.ms":                 "log.cleaner.delete.retention.ms",
	"file.delete.delay.ms":                "log.segment.delete.delay.ms",
	"flush.messages":                      "log.flush.interval.messages",
	"flush.ms":                            "log.flush.interval.ms",
	"index.interval.bytes":                "log.index.interval.bytes",
	"local.retention.bytes":               "log.local.retention.bytes",
	"local.retention.ms":                  "log.local.retention.ms",
	"max.compaction.lag.ms":               "log.cleaner.max.compaction.lag.ms",
	"max.decompressed.message.bytes":      "max.decompressed.message.bytes",
	"max.message.bytes":                   "message.max.bytes",
	"message.downconversion.enable":       "log.message.downconversion.enable",
	"message.format.version":              "log.message.format.version",
	"message.timestamp.after.max.ms":      "log.message.timestamp.after.max.ms",
	"message.timestamp.before.max.ms":     "log.message.timestamp.before.max.ms",
	"message.timestamp.difference.max.ms": "log.message.timestamp.difference.max.ms",
	"message.timestamp.type":              "log.message.timestamp.type",
	"min.cleanable.dirty.ratio":           "log.cleaner.min.cleanable.ratio",
	"min.compaction.lag.ms":               "log.cleaner.min.compaction.lag.ms",
	"min.insync.replicas":                 "min.insync.replicas",
	"preallocate":                         "log.preallocate",
	"remote.copy.lag.bytes":               "log.remote.copy.lag.bytes",
	"remote.copy.lag.ms":                  "log.remote.copy.lag.ms",
	"retention.bytes":                     "log.retention.bytes",
	"retention.ms":                        "log.retention.ms",
	"segment.bytes":                       "log.segment.bytes",
	"segment.index.bytes":                 "log.index.size.max.bytes",
	"segment.jitter.ms":                   "log.roll.jitter.ms",
	"segment.ms":                          "log.roll.ms",
	"unclean.leader.election.enable":      "unclean.leader.election.enable",
	LegacyAssignment:                      ClusterLegacyAssignment,
	GroupHeartbeat:                        "group.consumer.heartbeat.interval.ms",
	GroupSession:                          "group.consumer.session.timeout.ms",
	StreamsHeartbeat:                      "group.streams.heartbeat.interval.ms",
	StreamsSession:                        "group.streams.session.timeout.ms",
	StreamsStandbys:                       "group.streams.num.standby.replicas",
	StreamsDelay:                          "group.streams.initial.rebalance.delay.ms",
	ShareHeartbeat:                        "group.share.heartbeat.interval.ms",
	ShareSession:                          "group.share.session.timeout.ms",
	ShareLock:                             "group.share.record.lock.duration.ms",
	ShareDeliveries:                       "group.share.delivery.count.limit",
	ShareLocks:                            "group.share.partition.max.record.locks",
}

// BrokerSetting returns the broker key that supplies a topic or group key's default, or "".
func BrokerSetting(name string) string { return brokerSettings[name] }

// SecretSetting says whether a broker's setting holds a password or a private key, for all
// listeners or for one.
func SecretSetting(name string) bool {
	last := name[strings.LastIndexByte(name, '.')+1:]
	return last == "password" || last == "passphrase" || last == "secret" || last == "key" || strings.HasSuffix(name, ".jaas.config")
}

// VoterCount is the cluster-wide key for the number of Raft voters. Other nodes are non-voters.
const VoterCount = "barnabas.voter.count"

// Voters returns VoterCount clamped to 3 or 5, since a znode write can store any value.
func (v *View) Voters() int {
	if v.BrokerSettings(id.NoBroker).Number(VoterCount, 3) >= 5 {
		return 5
	}
	return 3
}

// TopicSettings is a topic's dynamic configuration, including dynamic broker defaults. Callers fall
// back to the broker's configuration file.
type TopicSettings struct {
	topic   *Config
	brokers BrokerSettings
}

// TopicSettings returns a topic's settings on a broker. NoBroker omits per-broker defaults.
func (v *View) TopicSettings(topic string, at id.BrokerID) TopicSettings {
	return v.topicSettings(topic, at)
}

func (t *tables) topicSettings(topic string, at id.BrokerID) (s TopicSettings) {
	s.topic, _ = t.configs.get(keyNames("topics", topic))
	s.brokers = t.brokerSettings(at)
	return s
}

// Get looks up a topic-level key.
func (s *TopicSettings) Get(name string) (string, bool) {
	if s.topic != nil {
		if value, ok := s.topic.Get(name); ok {
			return value, true
		}
	}
	return s.brokers.Get(brokerSettings[name])
}

// BrokerSettings is a broker's dynamic configuration: per-broker first, then cluster-wide.
type BrokerSettings [2]*Config

// BrokerSettings returns a broker's settings, or only the cluster-wide ones for NoBroker.
func (v *View) BrokerSettings(at id.BrokerID) BrokerSettings { return v.brokerSettings(at) }

func (t *tables) brokerSettings(at id.BrokerID) (s BrokerSettings) {
	if at != id.NoBroker {
		s[0], _ = t.configs.get(keyNames("brokers", strconv.Itoa(int(at))))
	}
	s[1], _ = t.configs.get(keyNames("brokers", AllBrokers))
	return s
}

// Get returns a setting's raw value.
func (s BrokerSettings) Get(name string) (string, bool) {
	for _, c := range s {
		if c != nil {
			if value, ok := c.Get(name); ok {
				return value, true
			}
		}
	}
	return "", false
}

// Number returns a numeric setting, or file if it is unset or invalid.
func (s BrokerSettings) Number(name string, file float64) float64 {
	if text, ok := s.Get(name); ok {
		if n, err := strconv.ParseFloat(text, 64); err == nil {
			return n
		}
	}
	return file
}
