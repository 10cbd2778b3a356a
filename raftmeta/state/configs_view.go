package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Config returns the dynamic configuration of an entity of a type (topics, brokers, clients, users).
func (v *View) Config(typ, name string) (*Config, bool) { return v.configs.get(keyNames(typ, name)) }

// UncleanElection returns a topic's unclean.leader.election.enable, without per-broker values.
func (v *View) UncleanElection(topic string, byDefault bool) bool {
	return v.UncleanElectionOf(topic, id.NoBroker, byDefault)
}

// UncleanElectionOf reports whether a broker may be elected for a topic while it is out of sync.
// byDefault is the value in the configuration file.
func (v *View) UncleanElectionOf(topic string, candidate id.BrokerID, byDefault bool) bool {
	if on, ok := v.TopicSources(topic, candidate, nil).Dynamic(setting.UncleanLeaderElectionEnable); ok {
		return on == "true"
	}
	return byDefault
}

// Configs calls fn for each configured entity of a type in ascending name until it returns false.
func (v *View) Configs(typ string, fn func(*Config) bool) { walk(v.configs.rows, keyName(typ), fn) }

// UserClients calls fn for each client of a user that has a configuration of its own, until it
// returns false.
func (v *View) UserClients(user string, fn func(client string, c *Config) bool) {
	walk(v.configs.rows, keyName(UserClientConfigs)+user+"/", func(c *Config) bool { return fn(c.Name[len(user)+1:], c) })
}

// ConfigsVersion is a comparable token. Equal tokens imply equal dynamic configurations.
type ConfigsVersion struct{ rows *tree[*Config] }

// ConfigsVersion returns the token for v's configurations.
func (v *View) ConfigsVersion() ConfigsVersion { return ConfigsVersion{v.configs.rows} }

func (t *tables) hasConfig(typ, name string) bool {
	_, ok := t.configs.get(keyNames(typ, name))
	return ok
}
