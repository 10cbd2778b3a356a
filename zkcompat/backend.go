package zkcompat

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// Proposer puts commands into the metadata log through this node's sequence. It returns after the local state has applied
// the command; an error means that the outcome is unknown.
type Proposer interface {
	Propose(ctx context.Context, c *statepb.Command) (*statepb.Result, error)
}

// Coordinator submits commands to the group coordinator (groupcoord.Client). Do may block until ctx
// ends, and otherwise returns once the local state reflects the result. An error means that the
// outcome is unknown.
type Coordinator interface {
	Do(ctx context.Context, c *statepb.Command) (*statepb.Result, error)
}

// BackendConfig is what a Backend needs.
type BackendConfig struct {
	Proposer    Proposer     // required
	Views       state.Source // required
	Coordinator Coordinator  // nil: claims are proposed like other writes
	// CatchUp waits until Views has every change that was committed before the call. If it is nil, a
	// no-op is proposed instead.
	CatchUp func(ctx context.Context) error
	// Broker returns this broker's current ID, which is recorded in the sessions attached here.
	Broker func() id.BrokerID
	// CheckDeletion, if not nil, returns why no topic may be deleted (delete.topic.enable), or nil.
	CheckDeletion func() error
	// EnforceQuotas rejects writes beyond the hard limits in /zookeeper/quota
	// (zookeeper.enforceQuota).
	EnforceQuotas bool
	// MaxZnodeBytes limits the estimated memory of all znodes on each node. Writes to Kafka's paths
	// get twice the limit, so that consumers keep working when other clients fill the tree. 0:
	// unlimited.
	MaxZnodeBytes int
	// MaxMetadataBytes, if not nil, returns the corresponding limit for offsets and configurations written as
	// znodes (state.View.Full). It must not block.
	MaxMetadataBytes func() int
	// CheckSetting, if not nil, validates a topic configuration entry. It must accept unknown keys,
	// which old tools may write.
	CheckSetting func(name, value string) error
	// CheckConfig, if not nil, rejects a configuration of any type that would not take effect. changed
	// has the entries of c that are not stored yet.
	CheckConfig func(v *state.View, c *statepb.SetConfig, changed []*statepb.ConfigEntry) error
	// DerivesPasswords, if not nil, reports whether a new session gets the password that ZooKeeper would
	// give it. Anyone can compute that, but no other lets the session survive a rollback.
	DerivesPasswords func() bool
	Log              *slog.Logger // default: slog.Default
}

// Backend keeps the znodes and sessions of a Server in the metadata state machine. The node must call
// Applied for every log entry and Reset for every restored snapshot.
//
// Blocking calls return when their context ends. Any error but ErrSessionGone means that the outcome is
// unknown, which the server signals by closing the client's connection.
type Backend struct {
	cfg BackendConfig

	view atomic.Pointer[state.View] // the latest view passed to subscribers

	quotaCreation chan struct{} // semaphore of throttleQuotaCreation

	droppedCommits, refusedDeletes atomic.Int64 // see GateCounts

	mu       sync.Mutex // held while subscribers run: they see entries in order
	subs     map[int]func(Update)
	next     int           // the latest key of subs
	events   []ztree.Event // reused from entry to entry
	sessions []id.SessionID
}

// NewBackend returns a backend. It starts no goroutines.
func NewBackend(cfg BackendConfig) (*Backend, error) {
	if cfg.Proposer == nil || cfg.Views == nil {
		return nil, errors.New("zkcompat: BackendConfig.Proposer and Views are required")
	}
	if cfg.Log == nil {
		cfg.Log = slog.Default()
	}
	if cfg.MaxMetadataBytes == nil {
		cfg.MaxMetadataBytes = func() int { return 0 }
	}
	if cfg.Broker == nil {
		cfg.Broker = func() id.BrokerID { return id.NoBroker }
	}
	return &Backend{cfg: cfg, subs: make(map[int]func(Update)), quotaCreation: make(chan struct{}, 1)}, nil
}

// Update is one applied log entry, or several.
type Update struct {
	Tree   ztree.Tree
	Events []ztree.Event
	// Sessions lists the sessions that ended or were reattached. Tree has their new state.
	Sessions []id.SessionID
	// Reset means that Tree comes from a snapshot, so Events and Sessions are unknown.
	Reset bool
}

// Applied notifies subscribers of a log entry. It must be called for each entry, in order, before
// its proposers return.
func (b *Backend) Applied(v *state.View, changes []state.Change) {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.view.Load() // not nil once there is a subscriber
	if old != nil && v.Index() <= old.Index() {
		return // a subscriber began with a newer view
	}
	b.view.Store(v)
	if len(b.subs) == 0 {
		return
	}
	b.events, b.sessions = ztree.Events(v, changes, b.events[:0], b.sessions[:0])
	for _, f := range b.subs {
		f(Update{Tree: ztree.New(v), Events: b.events, Sessions: b.sessions})
	}
	if cap(b.events) > 1<<16 { // do not retain the buffer and paths of a mass deletion
		b.events = nil
	}
}

// Reset notifies subscribers of a restored snapshot. It must be ordered with calls to Applied.
func (b *Backend) Reset(v *state.View) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.view.Store(v)
	for _, f := range b.subs {
		f(Update{Tree: ztree.New(v), Reset: true})
	}
}

// Subscribe calls f once with the current tree (Reset) and then for every applied entry, in order, before the
// proposer of any of its commands is answered. f must not block. cancel returns when f will not run again.
func (b *Backend) Subscribe(f func(Update)) (cancel func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.view.Load() == nil {
		b.view.Store(b.cfg.Views.View())
	}
	b.next++
	n := b.next
	b.subs[n] = f
	f(Update{Tree: ztree.New(b.view.Load()), Reset: true})
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.subs, n)
	}
}

func (b *Backend) propose(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	c.Version = state.CommandVersion
	c.Level = max(c.Level, state.MinLevel)
	r, err := b.cfg.Proposer.Propose(ctx, c)
	if errors.Is(err, state.ErrTooLarge) { // certainly not applied
		return &statepb.Result{Code: statepb.Code_INVALID, Text: err.Error()}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("metadata log: %w", err)
	}
	return checkEnvelope(r)
}

// checkEnvelope turns rejections of a command's envelope (term, sequence, epoch or level) into
// errors. The request itself was not evaluated, so the client must retry.
func checkEnvelope(r *statepb.Result) (*statepb.Result, error) {
	switch r.Code {
	case statepb.Code_STALE_TERM, statepb.Code_OUT_OF_ORDER_SEQUENCE, statepb.Code_STALE_BROKER_EPOCH,
		statepb.Code_LEVEL, statepb.Code_NOT_BOOTSTRAPPED:
		return nil, fmt.Errorf("zkcompat: command rejected by the metadata log: %v: %s", r.Code, r.Text)
	}
	return r, nil
}

// Sync returns an index that covers every write acknowledged by any node before the call. Without
// BackendConfig.CatchUp it commits a no-op, which is ordered after those writes.
func (b *Backend) Sync(ctx context.Context) (id.Index, error) {
	if b.cfg.CatchUp == nil {
		return b.proposeNoOp(ctx)
	}
	if err := b.cfg.CatchUp(ctx); err != nil {
		return 0, err
	}
	return b.cfg.Views.View().Index(), nil
}

// proposeNoOp is Sync, and also waits for this node's earlier proposals.
func (b *Backend) proposeNoOp(ctx context.Context) (id.Index, error) {
	r, err := b.propose(ctx, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	if err != nil {
		return 0, err
	}
	if r.Code != statepb.Code_OK {
		return 0, fmt.Errorf("zkcompat: sync: %v: %s", r.Code, r.Text)
	}
	return id.Index(r.Index), nil
}
