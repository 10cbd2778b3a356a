package node

import (
	"context"
	"fmt"
	"math"
	"net"
	"net/netip"

	"github.com/barnabas-mq/barnabas/broker"
	"github.com/barnabas-mq/barnabas/broker/quota"
	"github.com/barnabas-mq/barnabas/internal/connlimit"
	"github.com/barnabas-mq/barnabas/internal/platform"
	"github.com/barnabas-mq/barnabas/node/config"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The file descriptor limit is divided as follows: 1/4 for logs, whatever the partition count, 3/8
// for Kafka clients, 1/4 for ZooKeeper clients and 1/32 for the admin port. The rest is for
// inter-node connections and metadata.
const (
	minLogFiles = 64
	maxLogFiles = 16384 // more would hardly be used
)

// openFiles is how many files this process may open.
func openFiles() int {
	if most := platform.OpenFiles(); most > 0 {
		return most
	}
	return 4 * minLogFiles
}

// logFiles is how many files the partitions' logs may have open together.
func logFiles() int { return min(max(openFiles()/4, minLogFiles), maxLogFiles) }

func adminConnections() int { return openFiles() / 32 }

// kafkaConnections bounds the connections of all Kafka listeners together.
func (n *node) kafkaConnections(ctx context.Context) (*connlimit.Limit, error) {
	c := n.cfg.Network
	ips := map[netip.Addr]int{}
	for host, most := range c.PerIPOverrides {
		addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			return nil, fmt.Errorf("cannot resolve a host in max.connections.per.ip.overrides: %w", err)
		}
		for _, a := range addrs {
			ips[a.Unmap()] = most
		}
	}
	l := connlimit.New(connlimit.Config{Clients: "kafka", IPs: ips, Wait: true, Asks: true, Log: n.log.With("component", "node")})
	n.kafkaLimit.Store(l)
	n.limitKafka(n.raft.View())
	return l, nil
}

// connectionsOf returns a listener's connection limit.
func (n *node) connectionsOf(l config.Listener) int {
	if most, ok := n.cfg.Network.ListenerConnections[l.Name]; ok {
		return most
	}
	return math.MaxInt
}

// limitKafka applies the connection limits, with dynamic broker configs overriding static ones.
func (n *node) limitKafka(v *state.View) {
	if l := n.kafkaLimit.Load(); l != nil {
		self, _ := n.selfEpoch()
		set, c := v.BrokerSettings(self), n.cfg.Network
		var ips map[netip.Addr]int
		if list, ok := set.Get("max.connections.per.ip.overrides"); ok {
			ips, _ = connlimit.ParseOverrides(list) // an invalid value, written through ZooKeeper, is ignored
		}
		l.Set(min(int(set.Number("max.connections", float64(c.MaxConnections))), openFiles()/8*3),
			int(set.Number("max.connections.per.ip", float64(c.MaxConnectionsPerIP))), ips)
	}
}

// quotas converts the static quota configuration.
func quotas(c config.Quotas) broker.Quotas {
	q := broker.Quotas{Window: c.Window, MutationWindow: c.MutationWindow, Others: map[quota.Kind]float64{}}
	for kind, rate := range map[quota.Kind]int64{quota.Produced: c.Producer, quota.Consumed: c.Consumer} {
		if rate < math.MaxInt64 {
			q.Others[kind] = float64(rate)
		}
	}
	return q
}

// zkConnections creates the ZooKeeper port's connection limit.
func (n *node) zkConnections() *connlimit.Limit {
	all := openFiles() / 4
	one := n.cfg.Network.ZooKeeperPerIP
	if one == 0 {
		one = max(all/2, 1)
	}
	l := connlimit.New(connlimit.Config{Clients: "zookeeper", Max: all, PerIP: one, Asks: true, Log: n.log.With("component", "node")})
	n.zkLimit.Store(l)
	return l
}
