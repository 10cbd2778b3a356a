package migrate

import (
	"cmp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

// configuration is a Host's settings, without access to its directories or its record. The fields are the Host's.
type configuration struct {
	Properties  map[string]string
	Origin      Origin
	Config      config.Config
	ConfigError error
	isZooCfg    bool // Site.ZooKeeperOnly
}

func (h *Host) configuration() configuration {
	return configuration{
		Properties:  h.Properties,
		Origin:      h.Origin,
		Config:      h.Config,
		ConfigError: h.ConfigError,
		isZooCfg:    h.ZooKeeperOnly,
	}
}

// interBroker returns the bound and advertised addresses that Kafka replicates through.
func (cfg configuration) interBroker() (bound, advertised config.Listener) {
	name := cmp.Or(cfg.Properties["inter.broker.listener.name"], cfg.Properties["security.inter.broker.protocol"], "PLAINTEXT")
	find := func(listeners []config.Listener) config.Listener {
		i := slices.IndexFunc(listeners, func(l config.Listener) bool { return strings.EqualFold(l.Name, name) })
		return listeners[max(0, i)] // the first, if none has that name
	}
	return find(cfg.Config.Listeners), find(cfg.Config.Advertised)
}

// setsAny reports whether the configuration has a value for one of the keys.
func (cfg configuration) setsAny(keys ...string) bool {
	return slices.ContainsFunc(keys, func(key string) bool { return cfg.Properties[key] != "" })
}
