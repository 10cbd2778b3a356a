package node

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
)

// portsFree checks that every port can be bound before peers depend on this node. Its error names
// the key to correct. Kafka listeners come first, because the other ports default to their host.
func portsFree(network machine.Network, c config.Config) error {
	type port struct{ what, key, addr string }
	var ports []port
	for _, l := range c.BoundListeners() {
		ports = append(ports, port{"listener " + l.Name, "listeners", l.Address()})
	}
	ports = append(ports, port{"ZooKeeper port", "zookeeper.listener", c.ZooKeeperListen})
	if migrate.Switching(c.DataDirs) { // the node will inherit the client ports
		ports = nil
	}
	ports = append(ports, port{"admin port", "admin.listener", c.AdminListen}, port{"cluster port", "cluster.listener", c.ClusterListen})
	for _, p := range ports {
		if p.addr == "" {
			continue
		}
		ln, err := network.Listen(p.addr)
		switch {
		case errors.Is(err, syscall.EADDRINUSE):
			return fmt.Errorf("%s: %w: stop the process that has this port, or correct %s", p.what, err, p.key)
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			return fmt.Errorf("%s: %w: it is not an address of this machine: correct %s", p.what, err, p.key)
		case err != nil:
			return fmt.Errorf("%s: %w: correct %s", p.what, err, p.key)
		}
		if err := ln.Close(); err != nil {
			return fmt.Errorf("%s: %w", p.what, err)
		}
	}
	return nil
}
