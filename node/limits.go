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

// Of the files that this process may open, logs have a quarter, whatever the number of partitions, Kafka's clients three eighths,
// ZooKeeper's a quarter, and the operators' port one in thirty-two. The rest is for the other nodes and the metadata.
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

// connectionsOf is how many of them one listener may have.
func (n *node) connectionsOf(l config.Listener) int {
	if most, ok := n.cfg.Network.ListenerConnections[l.Name]; ok {
		return most
	}
	return math.MaxInt
}

// limitKafka takes over what was set while brokers run.
func (n *node) limitKafka(v *state.View) {
	if l := n.kafkaLimit.Load(); l != nil {
		self, _ := n.selfEpoch()
		set, c := v.BrokerSettings(self), n.cfg.Network
		var ips map[netip.Addr]int
		if list, ok := set.Get("max.connections.per.ip.overrides"); ok {
			ips, _ = connlimit.ParseOverrides(list) // a wrong one, written as a znode, is as good as absent
		}
		l.Set(min(int(set.Number("max.connections", float64(c.MaxConnections))), openFiles()/8*3),
			int(set.Number("max.connections.per.ip", float64(c.MaxConnectionsPerIP))), ips)
	}
}

// quotas is what the file says of quotas.
func quotas(c config.Quotas) broker.Quotas {
	q := broker.Quotas{Window: c.Window, MutationWindow: c.MutationWindow, Others: map[quota.Kind]float64{}}
	for kind, rate := range map[quota.Kind]int64{quota.Produced: c.Producer, quota.Consumed: c.Consumer} {
		if rate < math.MaxInt64 {
			q.Others[kind] = float64(rate)
		}
	}
	return q
}

// zkConnections bounds those of the ZooKeeper port.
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
