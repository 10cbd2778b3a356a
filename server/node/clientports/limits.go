package clientports

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net"
	"net/netip"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/connlimit"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The file descriptor limit is divided as follows: 1/4 for logs, whatever the partition count, 3/8
// for Kafka clients, 1/4 for ZooKeeper clients and 1/32 for the admin port. The rest is for
// inter-node connections and metadata.
const minLogFiles = 64

// OpenFiles returns the process's file descriptor limit.
func OpenFiles() int {
	if most := platform.OpenFiles(); most > 0 {
		return most
	}
	return 4 * minLogFiles
}

// LogFiles returns the number of file descriptors reserved for partition logs.
func LogFiles() int { return logFilesOf(OpenFiles()) }

func logFilesOf(openFiles int) int { return max(openFiles/4, minLogFiles) }

// OpenFilesFor returns a round file descriptor limit with which that many active partitions use at
// most two thirds of the logs' share.
func OpenFilesFor(partitions int) int { return (6*partitions/1024 + 1) * 1024 }

// AdminConnections returns the admin port's connection limit.
func AdminConnections() int { return OpenFiles() / 32 }

// kafkaConnections bounds the connections of all Kafka listeners together.
// An excess connection waits for a slot (Wait), and only complete requests count as activity when idle ones are
// evicted (Asks). LimitConnections supplies the numbers.
func (sv *Servers) kafkaConnections(ctx context.Context) (*connlimit.Limit, error) {
	c := sv.Config.Network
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
	l := connlimit.New(connlimit.Config{
		Clients: "kafka",
		IPs:     ips,
		Wait:    true,
		Asks:    true,
		Network: sv.Network,
		Log:     sv.Log.With("component", "node"),
	})
	sv.kafkaLimit.Store(l)
	sv.LimitConnections(sv.Raft.View())
	return l, nil
}

// connectionsOf returns a listener's connection limit.
func (sv *Servers) connectionsOf(l config.Listener) int {
	if most, ok := sv.Config.Network.ListenerConnections[l.Name]; ok {
		return most
	}
	return math.MaxInt
}

// zooKeeperPerAddress returns maxClientCnxns, which defaults to half of the port's connections.
func (sv *Servers) zooKeeperPerAddress(v *state.View) int {
	configured := v.BrokerSettings(sv.Life.BrokerID()).Number(usage.ZooKeeperConnectionsKey, float64(sv.Config.Network.ZooKeeperPerIP))
	return cmp.Or(max(int(configured), 0), OpenFiles()/8, 1)
}

// LimitConnections applies the connection limits, with dynamic broker configs overriding static ones.
func (sv *Servers) LimitConnections(v *state.View) {
	self, _ := sv.Life.BrokerEpoch()
	set, c := v.BrokerSettings(self), sv.Config.Network
	if l := sv.zkLimit.Load(); l != nil {
		l.Set(OpenFiles()/4, sv.zooKeeperPerAddress(v), nil)
	}
	if l := sv.kafkaLimit.Load(); l != nil {
		var ips map[netip.Addr]int
		if list, ok := v.BrokerSources(self, nil).Dynamic(setting.MaxConnectionsPerIPOverrides); ok {
			ips, _ = setting.ParseConnectionOverrides(list) // Sources returns only valid values
		}
		l.Set(min(int(set.Number(setting.MaxConnections.Name, float64(c.MaxConnections))), OpenFiles()/8*3),
			int(set.Number(setting.MaxConnectionsPerIP.Name, float64(c.MaxConnectionsPerIP))), ips)
	}
}

// zkConnections creates the ZooKeeper port's connection limit.
func (sv *Servers) zkConnections() *connlimit.Limit {
	// Without Wait, an excess connection is closed at once, so that its client tries another node.
	l := connlimit.New(connlimit.Config{Clients: "zookeeper", Asks: true, Network: sv.Network, Log: sv.Log.With("component", "node")})
	sv.zkLimit.Store(l)
	sv.LimitConnections(sv.Raft.View())
	return l
}

// ConnectionLimits returns the limits of both ports. Each is nil until its port opens.
func (sv *Servers) ConnectionLimits() (kafka, zooKeeper *connlimit.Limit) {
	return sv.kafkaLimit.Load(), sv.zkLimit.Load()
}

// Suspend suspends or resumes client connections on both ports.
func (sv *Servers) Suspend(suspended bool) {
	if l := sv.kafkaLimit.Load(); l != nil {
		l.Suspend(suspended)
	}
	if l := sv.zkLimit.Load(); l != nil {
		l.Suspend(suspended)
	}
}
