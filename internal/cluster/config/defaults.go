package config

import (
	"maps"
	"strings"
)

// input holds the arguments of ParseWith.
type input struct {
	values  map[string]string
	options Options
}

// WithDefaults returns c, which Parse has built, with other defaults for keys that were not given. It
// supports the keys for topics, logs, groups and transactions, zookeeper.set.acl, zookeeper.exists.checks.acl and
// the session timeout. The remaining fields keep what the caller has set since Parse.
func (c Config) WithDefaults(defaults map[string]string) (Config, error) {
	if len(defaults) == 0 {
		return c, nil
	}
	values := maps.Clone(defaults)
	for key, value := range c.input.values {
		values[strings.ToLower(strings.TrimSpace(key))] = value
	}
	next, err := ParseWith(values, c.input.options)
	if err != nil {
		return c, err
	}
	next.MarkImplied(func(key string) bool { return !c.isChosen(key) })
	c.Topics = next.Topics
	c.Log = next.Log
	c.Groups = next.Groups
	c.Transactions = next.Transactions
	c.ZooKeeperSetACL = next.ZooKeeperSetACL
	c.ZooKeeperExistsSkipsACL = next.ZooKeeperExistsSkipsACL
	c.ZooKeeperUsers = next.ZooKeeperUsers
	c.ZooKeeperAdmins = next.ZooKeeperAdmins
	c.Failover.SessionTimeout = next.Failover.SessionTimeout
	c.Settings = next.Settings
	return c, nil
}
