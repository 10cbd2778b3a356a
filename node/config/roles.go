package config

import "slices"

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
