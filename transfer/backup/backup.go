// Package backup keeps a cluster's data in object storage: continuous backup, restore, and the
// remote part of tiered topics. See docs/dev/design/object-storage.md.
//
// This package only wires its subpackages for one node. The Raft leader runs round, gc,
// verify and restore; every broker runs upload and remote. All share store and format.
//
// A round is one run of the backup. It writes a recovery point: a snapshot of the metadata and, for each
// partition, a chain, which lists the objects that hold its records. Only one cluster, the owner, may write to a
// store. A tier row is a partition's entry in the metadata with the offsets that consumers can read from the
// store, so that brokers may evict them from disk. The controller is the Raft leader.
package backup

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/remote"
	"github.com/barnabas-mq/barnabas/transfer/backup/restore"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/backend"
	"github.com/barnabas-mq/barnabas/transfer/backup/upload"
	"github.com/barnabas-mq/barnabas/transfer/backup/verify"
)

const maxDefaultCache = 256 << 20

// Proposer puts commands into the metadata log; see raftmeta.Proposer.
type Proposer interface {
	Sign(ctx context.Context, c *statepb.Command) *statepb.Command
	ProposeAllInTerm(term id.Term, cs []*statepb.Command, done func(from, to int, rs []state.Settled, err error))
}

// Config holds the dependencies of an Archive. New calls none of its functions.
type Config struct {
	Settings    *objectstore.Settings
	Machine     *machine.Machine // reaches the store; default machine.Local
	Date        *date.Clock      // dates and expires recovery points; default: the clock of the process
	MemoryLimit int64            // of the node, in bytes; 0 if unknown
	Views       state.Source
	Proposer    Proposer
	Source      func() tier.Source
	// Call invokes HandleBroker on a broker. It must not add a timeout.
	Call          func(ctx context.Context, broker id.BrokerID, payload []byte) ([]byte, error)
	PlaceReplicas func(topic string, partitions, replicationFactor int32) ([]*statepb.Assignment, error)
	MaxPartitions int32
	Log           *slog.Logger
}

// Archive is a node's access to the object store. It is safe for concurrent use.
type Archive struct {
	cfg        Config
	started    time.Time
	store      *backend.Client
	uploader   *upload.Uploader
	remote     *remote.Reader
	restorer   tier.Restorer
	unreadable *verify.Suspects       // by consumers, since the last round
	leader     atomic.Pointer[leader] // nil unless this node leads
}

// New returns an Archive without contacting the store. The caller must call Close.
func New(cfg Config) (*Archive, error) {
	set := cfg.Settings
	m := cmp.Or(cfg.Machine, new(machine.Local()))
	s, err := backend.Open(*m, set.Store)
	if err != nil {
		return nil, err
	}
	unreadable := new(verify.Suspects)
	return &Archive{
		cfg: cfg, started: time.Now(), store: s, unreadable: unreadable, restorer: restore.NewDownloader(s, cfg.Views.View),
		uploader: &upload.Uploader{
			Store: s, Source: cfg.Source, View: cfg.Views.View, BytesPerSecond: set.CopyBytesPerSecond,
			Interval: set.Interval, Retention: set.Retention,
			SegmentBytes: int(cfg.memoryShare(64, upload.SegmentBytes)),
		},
		remote: remote.New(s, remote.Config{
			CacheBytes:     cmp.Or(set.CacheBytes, cfg.memoryShare(8, maxDefaultCache)),
			BytesPerSecond: set.FetchBytesPerSecond, Log: cfg.Log, Lost: unreadable.Add,
		}),
	}, nil
}

// memoryShare returns a fraction of the memory limit, up to a maximum.
func (c *Config) memoryShare(divisor, maximum int64) int64 {
	return min(cmp.Or(c.MemoryLimit/divisor, maximum), maximum)
}

// Remote returns the reader of tiered records.
func (a *Archive) Remote() tier.Remote { return a.remote }

// Restorer returns the source of records for replicas that are being restored.
func (a *Archive) Restorer() tier.Restorer { return a.restorer }

// Stats holds a node's metrics.
type Stats struct {
	Requests map[string]store.Counters // by kind of request
	Cache    remote.Stats
}

// Stats returns the current metrics.
func (a *Archive) Stats() Stats {
	s := Stats{Requests: map[string]store.Counters{}, Cache: a.remote.Stats()}
	for op, counters := range a.store.Counters() {
		s.Requests[string(op)] = counters
	}
	return s
}

// Close ends downloads and closes the connections to the store.
func (a *Archive) Close() {
	a.remote.Close()
	a.store.Close()
}
