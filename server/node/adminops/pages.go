package adminops

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/console"
	"github.com/barnabas-mq/barnabas/server/console/schemas"
	"github.com/barnabas-mq/barnabas/server/jmxexporter"
	"github.com/barnabas-mq/barnabas/server/node/archiving"
	"github.com/barnabas-mq/barnabas/server/node/certs"
	"github.com/barnabas-mq/barnabas/server/node/clientports"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/drift"
	"github.com/barnabas-mq/barnabas/server/node/health"
	"github.com/barnabas-mq/barnabas/server/node/lagwatch"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/server/node/limits"
	"github.com/barnabas-mq/barnabas/server/node/mirroring"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// PagesDeps holds the dependencies of Pages.
type PagesDeps struct {
	Config config.Config
	Log    *slog.Logger
	Clock  clock.Clock
	Life   *lifecycle.State // this node's broker ID, and whether it has begun to serve
	Raft   *raftmeta.Node   // the metadata

	// The other nodes.
	Cluster *peer.Cluster  // the inter-node port
	Peers   *peers.Network // sends one query to all brokers

	// This node's own data.
	Dir    *datadir.Dir         // holds the history of clients
	Parts  *partition.Manager   // traffic, sizes and high watermarks
	Ports  *clientports.Servers // serve the users' Kafka requests, and know the clients and watches
	Health *health.Monitor
	Lags   *lagwatch.Service

	// Only the health report (report.go) reads these.
	Limits      *limits.Monitor
	Certs       *certs.Manager
	JMXExporter *jmxexporter.Exporter // may be nil

	// Each of these supplies one part of the console, to which Pages only passes the calls.
	Drift   *drift.Service     // settings that differ between nodes
	Archive *archiving.Service // backups
	Mirrors *mirroring.Router
}

// Pages implements most of console.Node: it collects the web console's data from the cluster, in two ways.
//
//   - Data that the Kafka protocol offers is requested as the console's user, from the broker that
//     has it. That broker checks the user's ACLs (forward.go).
//   - Other data, such as health, load and clients, is gathered from all brokers. Each such query is
//     an exported method that adds the peers' responses to the local data, and a handle* method that
//     responds to a peer. These check no ACLs: package console does, before it shows the data.
type Pages struct {
	PagesDeps
	OldFiles lifecycle.Problem // the disk space that Kafka's files hold after a migration

	history       console.History        // recent samples of traffic and lag; see loadhistory.go
	clientHistory *console.ClientHistory // clients seen in the past
	schemas       *schemas.Schemas       // nil if the web console is disabled

	registrations chan registration // of ZooKeeper-based consumers, for RecordClients

	measurements atomic.Int32 // running calls of ExplainLag
}

// NewPages registers RPC handlers, so it must be called before the cluster port starts.
func NewPages(d PagesDeps) *Pages {
	pg := &Pages{PagesDeps: d, registrations: make(chan registration, maxQueuedRegistrations)}
	pg.clientHistory = console.OpenClientHistory(pg.Dir.FS, pg.Dir.ClientsFile(), pg.Health.Clocks.Date, pg.Log.With("component", "console"))
	if pg.Config.AdminListen != "" && pg.Config.Console {
		pg.schemas = schemas.New(schemas.Config{
			Folder:   pg.Config.Schemas,
			Registry: pg.Config.SchemaRegistry,
			FS:       pg.Dir.FS,
			Clock:    pg.Clock,
		})
	}
	pg.Cluster.Handle(methodAsk, pg.handleAsk)
	pg.Cluster.Handle(methodHealth, pg.handleHealth)
	pg.Cluster.Handle(methodHistory, pg.handleHistory)
	pg.Cluster.Handle(methodClients, pg.handleClients)
	pg.Cluster.Handle(methodSeenClients, pg.handleSeenClients)
	pg.Cluster.Handle(methodTopicUse, pg.handleTopicUse)
	pg.Cluster.Handle(methodDeletedBytes, pg.handleDeletedBytes)
	pg.Cluster.Handle(methodWatching, pg.handleWatching)
	return pg
}

func (pg *Pages) View() *state.View { return pg.Raft.View() }
func (pg *Pages) Self() id.BrokerID { return pg.Life.BrokerID() }

// ZnodeAccess returns the restrictions of this node's ZooKeeper port.
func (pg *Pages) ZnodeAccess() console.ZnodeAccess {
	return console.ZnodeAccess{
		SkipACL: pg.Config.ZooKeeperSkipACL,
		SetACL:  clientports.SetACLInForce(pg.Ports.BrokerConfig(), pg.View()),
		Private: pg.Config.ZooKeeperRequireSASL || config.OnLoopback(pg.Config.ZooKeeperListen),
	}
}

// Decode converts a key or value to JSON. Only the web console calls it, so schemas is set.
func (pg *Pages) Decode(ctx context.Context, subject string, p []byte) ([]byte, error) {
	return pg.schemas.JSON(ctx, subject, p)
}

// ProbeMetadata commits an empty Tick, which is safe to repeat.
func (pg *Pages) ProbeMetadata(ctx context.Context) error {
	if len(pg.Raft.Members()) == 0 || pg.Health.Removed() != "" {
		return errors.New("it is not a member of a cluster")
	}
	_, err := pg.Raft.Proposer.ProposeRaw(ctx, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	return err
}

// SettingDifferences implements console.Node.
func (pg *Pages) SettingDifferences(ctx context.Context) console.SettingDifferences {
	members := pg.Drift.Members(ctx)
	return console.SettingDifferences{ByKey: drift.Differences(members), Unguarded: drift.Unguarded(members)}
}

// DescribeMirrors implements console.Node.
func (pg *Pages) DescribeMirrors(ctx context.Context, name string) (*mirrorapi.Response, error) {
	return pg.Mirrors.Do(ctx, name, mirrorapi.Describe, mirrorapi.Request{})
}
