// Package archiving connects package backup to the cluster. It carries the RPCs of backup rounds,
// forwards admin requests to the Raft leader, and reports the backup's status and metrics.
//
// The store is the object store of object.storage.url. In a round, which the Raft leader runs, the brokers
// upload their new records to it. The result is a recovery point, from which a cluster can be restored. A
// point is partial if some partitions were not fully uploaded, and complete otherwise.
package archiving

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup"
)

const (
	methodAction = "archive.action" // an actionCall to the Raft leader; returns an actionReply
	methodBroker = "archive.broker" // from the Raft leader; package backup defines the payloads
)

// Deps holds the dependencies of Service. The functions are not called before the node starts.
type Deps struct {
	Config        config.Config
	Machine       machine.Machine
	Date          *date.Clock
	Log           *slog.Logger
	Cluster       *peer.Cluster
	Raft          *raftmeta.Node
	Source        func() tier.Source
	IsController  func() bool
	PlaceReplicas func(topic string, partitions, replicationFactor int32) ([]*statepb.Assignment, error)
}

// Service is a node's use of object storage. It also exists without a store, to explain that to
// operators and peers. It is safe for concurrent use.
type Service struct {
	Deps
	// These are zero without a store.
	Remote   tier.Remote
	Restorer tier.Restorer
	Interval time.Duration
	archive  *backup.Archive

	started  time.Time
	stopping atomic.Bool // set by Flush
}

// New registers RPC handlers, so it must be called before the cluster port starts. It does not
// contact the store.
func New(d Deps) (*Service, error) {
	s := &Service{Deps: d, started: time.Now()}
	s.Cluster.Handle(methodAction, s.handleAction)
	s.Cluster.Handle(methodBroker, s.handleBroker)
	if d.Config.ObjectStorage == nil {
		return s, nil
	}
	a, err := backup.New(backup.Config{
		Settings:      d.Config.ObjectStorage,
		MemoryLimit:   int64(memory.Resolve(d.Config.MemoryLimit)),
		MaxPartitions: d.Config.Topics.MaxPartitions,
		Machine:       &d.Machine,
		Date:          d.Date,
		Views:         d.Raft,
		Proposer:      d.Raft.Proposer,
		Source:        d.Source,
		Call:          s.callBroker,
		PlaceReplicas: d.PlaceReplicas,
		Log:           d.Log.With("component", "archive"),
	})
	if err != nil {
		return nil, fmt.Errorf("object storage: %w", err)
	}
	s.archive = a
	s.Remote = a.Remote()
	s.Restorer = a.Restorer()
	s.Interval = d.Config.ObjectStorage.Interval
	return s, nil
}

// Run runs the backup for one Raft term. A node that is elected while it stops runs none, because
// the shutdown of a whole cluster would then end with a partial point.
func (s *Service) Run(ctx context.Context, term id.Term) {
	if s.archive != nil && !s.stopping.Load() {
		s.archive.Run(ctx, term)
	}
}

// Close ends downloads and closes the connections to the store.
func (s *Service) Close() {
	if s.archive != nil {
		s.archive.Close()
	}
}

// Usable returns why this node cannot use object storage, or nil.
func (s *Service) Usable() error {
	if s.archive == nil {
		return backupapi.ErrNotConfigured
	}
	return checkMember(s.Raft.View())
}

func (s *Service) callBroker(ctx context.Context, broker id.BrokerID, payload []byte) ([]byte, error) {
	return s.Cluster.CallBulk(ctx, peer.ToBroker(broker), methodBroker, payload)
}

func (s *Service) handleBroker(ctx context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	if s.archive == nil {
		return nil, backupapi.ErrNotConfigured
	}
	return s.archive.HandleBroker(ctx, payload)
}
