// Package adminops implements the node's side of the admin port, whose HTTP server is package admin.
// API performs operators' requests, and Pages supplies the web console's data. The port opens
// first, so methods are called concurrently and even before Raft starts.
//
// A method* constant names an RPC on the inter-node port.
// A silent broker is one that did not respond to a query.
package adminops

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/audit"
	"github.com/barnabas-mq/barnabas/server/node/archiving"
	"github.com/barnabas-mq/barnabas/server/node/certs"
	"github.com/barnabas-mq/barnabas/server/node/clientports"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/drift"
	"github.com/barnabas-mq/barnabas/server/node/health"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/server/node/limits"
	"github.com/barnabas-mq/barnabas/server/node/membership"
	"github.com/barnabas-mq/barnabas/server/node/peers"
	"github.com/barnabas-mq/barnabas/server/node/propose"
)

// Deps holds the dependencies of API.
type Deps struct {
	Config   config.Config
	Log      *slog.Logger
	Dir      *datadir.Dir
	Cluster  *peer.Cluster
	Raft     *raftmeta.Node
	Parts    *partition.Manager
	Life     *lifecycle.State
	Certs    *certs.Manager
	Members  *membership.Manager
	Proposer *propose.Proposer
	Ports    *clientports.Servers
	Health   *health.Monitor
	Archive  *archiving.Service
	Cleaner  limits.Cleaner
	Brokers  *drift.BrokerSettings
}

// API serves the admin port's /v1 routes and health checks.
type API struct{ Deps }

// New registers RPC handlers, so it must be called before the cluster port starts.
func New(d Deps) *API {
	ap := &API{Deps: d}
	ap.Cluster.Handle(methodRetention, ap.handleRetention)
	ap.registerRepair()
	return ap
}

var _ admin.Node = (*API)(nil)

// Unready and the following methods delegate their part of admin.Node.
func (ap *API) Unready() []admin.Reason   { return ap.Health.Unready() }
func (ap *API) Unhealthy() []admin.Reason { return ap.Health.Unhealthy() }
func (ap *API) Behind() []admin.Reason    { return ap.Health.Behind() }
func (ap *API) JoinToken(ctx context.Context, member string) (token, join string, err error) {
	token, join, err = ap.Certs.JoinToken(ctx, member)
	if token != "" {
		ap.record(ctx, "create join token", state.AuditCluster, "", &statepb.AuditValue{Name: "for", New: new(cmp.Or(member, "new nodes"))})
	}
	return token, join, err
}
func (ap *API) Recertify(ctx context.Context) (away []string, err error) {
	away, err = ap.Certs.Recertify(ctx)
	if err == nil {
		ap.record(ctx, "rotate certificates", state.AuditCluster, "")
	}
	return away, err
}
func (ap *API) InitCluster(ctx context.Context, user, password string) (string, error) {
	return ap.Members.InitCluster(ctx, user, password)
}

// record adds a change that is no command to the history.
func (ap *API) record(ctx context.Context, action, resourceType, resource string, values ...*statepb.AuditValue) {
	change := &statepb.AuditChange{Action: action, ResourceType: resourceType, Resource: resource, Values: values}
	audit.NewRecorder(ap.Raft, ap.Log).Record(ctx, change)
}

// status is what /v1/status shows.
type status struct {
	ClusterID  string              `json:"clusterId"`
	Directory  id.DirectoryID      `json:"directory"`
	Broker     id.BrokerID         `json:"broker"`
	Epoch      id.BrokerEpoch      `json:"epoch"`
	Version    string              `json:"version"`
	Controller id.BrokerID         `json:"controller"`
	Leader     id.DirectoryID      `json:"raftLeader"`
	Term       id.Term             `json:"raftTerm"`
	Index      id.Index            `json:"appliedIndex"`
	Level      uint32              `json:"level"`
	Members    []raftmeta.Member   `json:"members"`
	Brokers    []brokerStatus      `json:"brokers"`
	Logs       []partition.LogInfo `json:"logs"`
}

type brokerStatus struct {
	ID    id.BrokerID    `json:"id"`
	Epoch id.BrokerEpoch `json:"epoch"`
	Live  bool           `json:"live"`
	Kafka string         `json:"kafka"`
	Dirs  []dirStatus    `json:"dirs,omitempty"` // only with several log.dirs

	MaxLevel       uint32 `json:"maxLevel"`          // the highest feature level that its version supports
	Waiting        bool   `json:"waiting,omitempty"` // for a higher feature level; only a node that also waits reports it
	ControllerOnly bool   `json:"controllerOnly,omitempty"`
	Demoted        bool   `json:"demoted,omitempty"` // for a slow disk
}

// dirStatus describes a log directory from the metadata, even if its broker is down.
type dirStatus struct {
	Path     string   `json:"path"`
	Lost     bool     `json:"lost"`
	Replicas []string `json:"replicas"`
}

func dirsOf(v *state.View, b *state.Broker) []dirStatus {
	if b.Dirs == nil {
		return nil
	}
	out := make([]dirStatus, len(b.Dirs))
	for i, d := range b.Dirs {
		out[i] = dirStatus{d.Path, d.Lost, []string{}}
	}
	v.Topics(func(t *state.Topic) bool {
		v.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			if slices.Contains(p.Replicas, b.ID) {
				in := &out[v.DirOf(b.ID, t.ID, n)]
				in.Replicas = append(in.Replicas, fmt.Sprintf("%s-%d", t.Name, n))
			}
			return true
		})
		return true
	})
	return out
}

// Status describes this node and what it knows of the cluster.
func (ap *API) Status() any {
	v, lead := ap.Raft.View(), ap.Raft.Leader()
	self, epoch := ap.Life.BrokerEpoch()
	controller, _ := v.Controller()
	s := status{
		ClusterID:  v.ClusterID(),
		Directory:  ap.Dir.Directory,
		Broker:     self,
		Epoch:      epoch,
		Version:    ap.Config.Version,
		Controller: controller,
		Leader:     lead.ID,
		Term:       lead.Term,
		Index:      v.Index(),
		Level:      v.Level(),
		Members:    ap.Raft.Members(),
		Logs:       ap.Parts.DescribeLogs(),
	}
	survey := ap.Members.SurveyLevels(context.Background())
	v.Brokers(func(b *state.Broker) bool {
		if b.Liveness == state.Unregistered {
			return true
		}
		bs := brokerStatus{
			ID:             b.ID,
			Epoch:          b.Epoch,
			Live:           survey.IsLive(b),
			Dirs:           dirsOf(v, b),
			MaxLevel:       survey.MaxLevel(b),
			Waiting:        survey.IsWaiting(b),
			ControllerOnly: b.ControllerOnly,
			Demoted:        v.Demoted(b.ID),
		}
		if len(b.Endpoints) > 0 {
			bs.Kafka = peers.HostPort(b.Endpoints[0])
		}
		s.Brokers = append(s.Brokers, bs)
		return true
	})
	return s
}

// PreviewSides implements admin.Node.
func (ap *API) PreviewSides(ctx context.Context) state.SecuredSides {
	return ap.Members.PreviewSides(ctx)
}

// RaiseLevel implements admin.Node.
func (ap *API) RaiseLevel(ctx context.Context, level uint32) (uint32, error) {
	return ap.Members.RaiseLevel(ctx, level)
}

// Backup writes a snapshot of the current metadata.
func (ap *API) Backup(ctx context.Context, w io.Writer) error { return ap.Raft.Backup(ctx, w) }
