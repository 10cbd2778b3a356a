// Package limits reports how full a node's shared resources are and who uses them, for the console,
// `cluster doctor`, the metrics and the log, and deletes unused metadata on request. The components
// that own the resources enforce the limits.
package limits

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/connlimit"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/clientports"
)

const (
	checkEvery = 10 * time.Second
	warnEvery  = 5 * time.Minute
)

// Monitor reads the usage from the components. It is safe for concurrent use.
type Monitor struct {
	Config config.Config
	Log    *slog.Logger
	View   func() *state.View
	Parts  *partition.Manager
	Ports  *clientports.Servers
}

// All returns the state of each resource. It never waits for a disk.
func (m *Monitor) All() []usage.Limit {
	v := m.View()
	metadata, znodes := v.LargestUsers()
	const cleanup = "Delete unused ones with `barnabas cluster cleanup`, or "
	all := []usage.Limit{{
		Resource: "metadata", Title: "Offsets, groups, transactional IDs and settings", Bytes: true, Replicated: true,
		Used: v.ClientBytes(), Max: v.SharedLimit(usage.MetadataKey, m.Config.Topics.MaxMetadataBytes),
		Users: metadata, Remedy: cleanup + raise(usage.MetadataKey),
	}, {
		Resource: "znodes", Title: "Znodes", Bytes: true, Replicated: true,
		Used: v.ZnodeBytes(), Max: v.SharedLimit(usage.ZnodesKey, m.Config.ZooKeeperMaxBytes),
		Users: znodes, Remedy: cleanup + raise(usage.ZnodesKey),
	}, m.producers(), logFiles(m.Parts.FileUsage(), clientports.OpenFiles())}
	kafka, zooKeeper := m.Ports.ConnectionLimits()
	all = append(all, connections(kafka, "kafka", "Kafka", setting.MaxConnectionsPerIP.Name,
		raise(setting.MaxConnections.Name)+" The open file limit and a listener's own limit also apply.")...)
	return append(all, connections(zooKeeper, "zookeeper", "ZooKeeper", usage.ZooKeeperConnectionsKey,
		"raise the open file limit (ulimit -n).")...)
}

func raise(key string) string {
	return "raise the limit with " + shell.Barnabas("config set broker all", key+"=N").Code() + "."
}

func (m *Monitor) producers() usage.Limit {
	l, _ := m.Parts.ProducerUsage()
	l.Resource, l.Title = "producer_state", "Idempotent producers"
	if kafka := m.Ports.Kafka(); kafka != nil {
		if creators := kafka.ProducerCreators(); len(creators) > 0 {
			l.Remedy = fmt.Sprintf("The most producers (%d) were created here by %s. ", creators[0].Amount, creators[0].Name)
		}
	}
	l.Remedy += "At the limit idle producers are evicted, and their retries can be duplicated. Reuse producers, or " +
		raise(usage.ProducerStateKey)
	return l
}

// connections describes a port's limits in total and per address. port is nil until it is open.
func connections(port *connlimit.Limit, label, protocol, perAddressKey, remedy string) []usage.Limit {
	if port == nil {
		return nil
	}
	const leak = "Check that client for a connection leak, or "
	total := usage.Limit{Resource: label + "_connections", Title: protocol + " connections", Remedy: leak + remedy}
	total.Used, total.Max, total.Users = port.Usage()
	address, most := port.FullestAddress()
	if most == 0 || most >= total.Max {
		return []usage.Limit{total}
	}
	return []usage.Limit{total, {
		Resource: total.Resource + "_per_address", Title: total.Title + " from one address",
		Used: address.Amount, Max: most, Users: []usage.User{address}, Remedy: leak + raise(perAddressKey),
	}}
}

// Run logs the resources that are nearly full, until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	warned := map[string]time.Time{}
	for clock.Sleep(ctx, checkEvery) {
		for _, l := range m.All() {
			if l.NearlyFull() && time.Since(warned[l.Resource]) >= warnEvery {
				warned[l.Resource] = time.Now()
				m.Log.Warn("a shared limit is over 80% used",
					"resource", l.Resource, "used", l.Used, "limit", l.Max, "largest", l.Users, "remedy", l.Remedy)
			}
		}
	}
	return nil
}
