package clientports

import (
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// KafkaAuthenticates reports whether every Kafka listener requires credentials. A broker goes by its own
// listeners. A controller-only node has none, and goes by those that the brokers in v advertise. A
// registration does not show whether an SSL listener requires a certificate, so it is assumed to until a
// broker has said otherwise.
func KafkaAuthenticates(cfg *config.Config, v *state.View) bool {
	if !cfg.ControllerOnly {
		return cfg.AuthenticatesEverywhere()
	}
	hasSecured, hasOpen := false, cfg.BrokersAdmitAnonymous
	v.Brokers(func(b *state.Broker) bool {
		for _, e := range b.Endpoints {
			switch e.SecurityProtocol() {
			case "SSL", "SASL_PLAINTEXT", "SASL_SSL":
				hasSecured = true
			default:
				hasOpen = true
			}
		}
		return !hasOpen
	})
	return hasSecured && !hasOpen
}

// SetACLInForce returns the effective zookeeper.set.acl, which on a controller-only node depends on the brokers in v.
func SetACLInForce(cfg *config.Config, v *state.View) bool {
	if cfg.ZooKeeperSetACL {
		return true
	}
	return cfg.SetACLFollowsBrokers() && KafkaAuthenticates(cfg, v)
}
