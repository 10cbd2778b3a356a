package config

import (
	"math"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

func (p *parser) roles(c *Config, roles []string) {
	for _, r := range roles {
		if r != "broker" && r != "controller" {
			p.fault("process.roles", "%q is neither broker nor controller", r)
		}
	}
	c.ControllerOnly = slices.Contains(roles, "controller") && !slices.Contains(roles, "broker")
}

// BoundListeners returns the Kafka listeners that the node opens. A controller-only node opens
// none, but Listeners still determines the default host of its other ports and the authentication
// of its admin port.
func (c Config) BoundListeners() []Listener {
	if c.ControllerOnly {
		return nil
	}
	return c.Listeners
}

// FollowsBrokers reports whether this is a controller-only node without a value of its own for a key. Its
// file may be a zoo.cfg, so the key's default says nothing about what the owner wants for the brokers' data.
func (c Config) FollowsBrokers(key string) bool { return c.ControllerOnly && !c.isChosen(key) }

// LeavingDutiesToBrokers returns c without the duties of a Raft leader whose settings follow the brokers. A
// controller-only node leads only until a broker can, and Kafka does none of these while its brokers are down.
func (c Config) LeavingDutiesToBrokers() Config {
	const never = math.MaxInt64
	if c.FollowsBrokers("offsets.retention.minutes") {
		c.Groups.OffsetsRetention = never
	}
	if c.FollowsBrokers(setting.TransactionalIDExpirationMs.Name) {
		c.Transactions.IDExpiry = never
	}
	if c.FollowsBrokers(setting.UncleanLeaderElectionEnable.Broker) {
		c.Topics.UncleanElection = false
	}
	if c.FollowsBrokers("auto.leader.rebalance.enable") {
		c.LeaderSpread.Every = 0
	}
	return c
}
