package state

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/setting"
)

// Config returns the dynamic configuration of an entity of a type (topics, brokers, clients, users).
func (v *View) Config(typ, name string) (*Config, bool) { return v.configs.get(keyNames(typ, name)) }

// UncleanElection returns a topic's unclean.leader.election.enable.
func (v *View) UncleanElection(topic string, byDefault bool) bool {
	set := v.TopicSettings(topic, id.NoBroker)
	if on, ok := set.Get(setting.UncleanLeaderElectionEnable.Name); ok {
		return strings.EqualFold(on, "true")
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
