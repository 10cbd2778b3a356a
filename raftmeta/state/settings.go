package state

import (
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// AllBrokers is the entity name of the cluster-wide dynamic broker configuration.
const AllBrokers = "<default>"

// BrokerSetting returns the broker key that supplies a topic or group key's default, or "".
func BrokerSetting(name string) string { return setting.BrokerKey(name) }

// SecretSetting says whether a broker's setting holds a password or a private key, for all
// listeners or for one.
func SecretSetting(name string) bool {
	last := name[strings.LastIndexByte(name, '.')+1:]
	return last == "password" || last == "passphrase" || last == "secret" || last == "key" || strings.HasSuffix(name, ".jaas.config")
}

// VoterCount is the cluster-wide key for the number of Raft voters. Other nodes are non-voters.
const VoterCount = setting.VoterCountKey

// Voters returns VoterCount, which is 3 or 5.
func (v *View) Voters() int { return int(v.BrokerSources(id.NoBroker, nil).Int(setting.VoterCount)) }

// BrokerSources returns the configuration of a broker whose configuration file has the given values.
// NoBroker omits per-broker values.
func (v *View) BrokerSources(at id.BrokerID, file map[string]string) setting.Sources {
	rows := v.brokerSettings(at)
	return setting.Sources{Broker: rows[0], Cluster: rows[1], File: file}
}

// TopicSources is BrokerSources with a topic's own configuration.
func (v *View) TopicSources(topic string, at id.BrokerID, file map[string]string) setting.Sources {
	s := v.BrokerSources(at, file)
	s.Topic, _ = v.Config("topics", topic)
	return s
}

// GroupSources is BrokerSources with a group's own configuration.
func (v *View) GroupSources(group string, at id.BrokerID, file map[string]string) setting.Sources {
	s := v.BrokerSources(at, file)
	s.Group, _ = v.Config(GroupConfigs, group)
	return s
}

// TopicSettings is a topic's dynamic configuration as stored, including dynamic broker defaults.
// TopicSources gives the values in force.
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
	return s.brokers.Get(setting.BrokerKey(name))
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

// Number returns the dynamic value in force of a numeric setting, or else file.
func (s BrokerSettings) Number(name string, file float64) float64 {
	text, ok := s.Get(name)
	if def, known := setting.Dynamic(name); ok && known {
		text, _ = setting.Sources{Broker: s[0], Cluster: s[1]}.Dynamic(def)
	}
	if text == "" {
		return file
	}
	if n, err := strconv.ParseFloat(text, 64); err == nil {
		return n
	}
	return file
}
