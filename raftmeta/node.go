package raftmeta

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	maxAppendEntries = 16
	// commitTimeout is how often (to twice as often) an idle leader tells followers of commits that were not pushed: raft's
	// own entries, and what outlasted the pusher's tries.
	commitTimeout = time.Second
	snapshotRetry = 500 * time.Millisecond
	never         = 1 << 40 // seconds' worth of nanoseconds are enough: raft's own snapshot timer must not fire
)

// Node is this node's part in the metadata log. New, then WhileLeading and Subscribe, then Start; Stop ends it.
// All methods may be called from any goroutine.
type Node struct {
	cfg    Config
	stores *stores
	tr     *transport
	pusher *pusher
	comb   *combiner
	fsm    *fsm
	inst   atomic.Pointer[instance]

	ctx     context.Context // ends with Stop
	cancel  context.CancelFunc
	stopped <-chan struct{}
	wg      sync.WaitGroup
	reopenC chan struct{} // 1
	full    chan struct{} // 1: time for a snapshot
	limit   atomic.Int64  // bytes of log that make a snapshot
	parts   sync.Mutex    // held while those of one command go into the log

	mu          sync.Mutex
	started     bool
	ended       bool
	sequence    *sequence
	sequenceSet chan struct{} // closed when sequence is set, replaced by every new sequence
	lead        Leader
	change      chan struct{}                    // closed and replaced when lead changes
	leading     []func(context.Context, id.Term) // run while this node leads
	err         error
	failed      chan struct{}

	recall   *recall
	opened   atomic.Bool // stores and raft are there
	prover   prover
	voter    voterMemory
	promises promises

	withdrawn atomic.Bool

	succeeding bool // guarded by mu: succeed runs
}

// instance is one raft.Raft; an installed snapshot may make a second one necessary.
type instance struct {
	r      *raft.Raft
	p      *port
	notify chan bool
	events chan raft.Observation
	quit   chan struct{} // after the shutdown of r
	wg     sync.WaitGroup
}

// New checks the configuration. It starts nothing and opens nothing.
func New(cfg Config) (*Node, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	n := &Node{
		cfg: cfg, fsm: newFSM(cfg.TrackHash), comb: newCombiner(), recall: newRecall(),
		reopenC: make(chan struct{}, 1), full: make(chan struct{}, 1), sequenceSet: make(chan struct{}),
		change: make(chan struct{}), failed: make(chan struct{}),
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.stopped = n.ctx.Done()
	n.limit.Store(cfg.SnapshotBytes)
	n.fsm.onSettled, n.fsm.onRestore, n.fsm.onBroken, n.fsm.onNewer = n.onSettled, n.onRestore, n.requestReopen, n.fail
	n.comb.apply, n.comb.pushed, n.comb.term = n.applyEntry, n.pushCommit, n.leaderTerm
	n.comb.clock = func() (time.Duration, time.Time) { return cfg.Clock.Boot(), cfg.Clock.Now() }
	n.voter.proofs = lease.NewProofs(cfg.Clock.Boot())
	return n, nil
}

// Start opens the stores, restores the newest snapshot and joins the log. When it returns, View is what is on this disk;
// entries after the snapshot follow as they are known to be committed. It takes part when enough others have said that it has
// forgotten nothing (recall.go).
func (n *Node) Start() (err error) {
	n.mu.Lock()
	if n.started || n.ended {
		n.mu.Unlock()
		return errors.New("raftmeta: already started")
	}
	n.started = true
	n.mu.Unlock()
	if n.stores, err = openStores(n.cfg.Dir, n.cfg.FS, n.cfg.SegmentBytes, n.cfg.Logger, n.requestReopen); err != nil {
		return err
	}
	n.stores.snaps.describe = describeState
	n.stores.wal.found, n.stores.snaps.damaged = n.entryDamaged, n.snapshotDamaged
	n.stores.wal.refused = n.logRefused
	if err := n.stores.ballot.update(func(p *ballotPaper) {
		if p.Starts++; p.Undone {
			p.Lives, p.Undone = p.Lives+1, false
		}
	}); err != nil {
		return errors.Join(err, n.stores.close())
	}
	if err := n.stores.settleOvertaken(n.cfg.Dir); err != nil {
		return errors.Join(err, n.stores.close())
	}
	if err := n.stores.dropGivenUp(); err != nil {
		return errors.Join(err, n.stores.close())
	}
	if err := n.stores.acceptLoss(n.cfg.Dir); err != nil {
		return errors.Join(err, n.stores.close())
	}
	if lost := n.stores.ballot.paper().Lost; lost != "" {
		n.cfg.Logger.Error("part of the local metadata log is lost; recovering it from the other nodes", "why", lost)
	}
	n.tr = newTransport(raft.ServerID(n.cfg.ID), n.cfg.Stream, n.cfg.Addrs, n.cfg.Logger)
	n.tr.pace = pace{clock: n.cfg.Clock, every: min(n.cfg.HeartbeatTimeout/4, n.cfg.Lease*2/5)}
	n.tr.admit, n.tr.mayStand = n.admit, func() bool { return n.recall.is(whole) }
	n.tr.withdrawn, n.tr.slowDisk = n.withdrawn.Load, n.stores.log.slow.Load
	n.stores.snaps.receiving, n.stores.snaps.stopped = n.tr.installing.Load, n.stopped
	applied := func() uint64 {
		if i := n.inst.Load(); i != nil {
			return i.r.AppliedIndex()
		}
		return 0
	}
	n.stores.snaps.applied, n.stores.log.applied, n.stores.log.undone = applied, applied, n.entryUndone
	n.pusher = newPusher(n.tr.sendPush)
	n.stores.log.ahead = n.aheadOf
	if err := n.bootstrapStores(); err != nil {
		return errors.Join(err, n.tr.close(), n.stores.close())
	}
	if err := n.open(); err != nil {
		return errors.Join(err, n.tr.close(), n.stores.close())
	}
	if n.stores.ballot.paper().Lost != "" && len(n.whom()) == 0 {
		if err := n.alone(); err != nil {
			err = errors.Join(err, n.inst.Load().shutdown(), n.tr.close(), n.stores.close())
			n.inst.Store(nil)
			return err
		}
	}
	n.opened.Store(true)
	n.wg.Go(n.runRecall)
	n.wg.Go(func() { n.comb.run(n.stopped, n.cfg.TickEvery) })
	n.wg.Go(n.superviseRaft)
	n.wg.Go(n.runTerms)
	n.wg.Go(n.runSnapshots)
	n.wg.Go(func() { n.prover.run(n) })
	return nil
}

func (n *Node) raftConfig(notify chan bool) *raft.Config {
	k := raft.DefaultConfig()
	k.LocalID = raft.ServerID(n.cfg.ID)
	k.HeartbeatTimeout, k.ElectionTimeout, k.LeaderLeaseTimeout = n.cfg.HeartbeatTimeout, n.cfg.HeartbeatTimeout, n.cfg.Lease
	k.CommitTimeout = commitTimeout
	k.MaxAppendEntries = maxAppendEntries
	k.SnapshotThreshold, k.SnapshotInterval = math.MaxUint64, never*time.Microsecond
	k.TrailingLogs = 10240 // set by bytes before each snapshot
	k.NotifyCh = notify
	k.NoLegacyTelemetry = true
	k.Logger = newHclog(n.cfg.Logger, "raft")
	return k
}

// open makes a raft instance on the stores.
func (n *Node) open() error {
	i := &instance{p: n.tr.open(), notify: make(chan bool, 16), events: make(chan raft.Observation, 64), quit: make(chan struct{})}
	n.fsm.broken = nil // no FSM goroutine runs now
	k := n.raftConfig(i.notify)
	if p := n.stores.ballot.paper(); n.recall.is(asking) && (p.Lost != "" || p.Recovered > 0) { // the log may name no other voter any more
		k.HeartbeatTimeout, k.ElectionTimeout = never*time.Microsecond, never*time.Microsecond
	}
	r, err := raft.NewRaft(k, n.fsm, n.stores.log, termStore{n.stores.ballot, n.fail}, n.stores.snaps, i.p)
	if err != nil {
		return fmt.Errorf("raftmeta: open raft in %s: %w", n.cfg.Dir, errors.Join(n.fsm.broken, err))
	}
	i.r = r
	election := &electionTimer{r: r, long: n.cfg.ElectionTimeout}
	i.p.election.Store(election)
	// Blocking: raft waits for the observer, which never waits for anything itself.
	r.RegisterObserver(raft.NewObserver(i.events, true, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	}))
	n.inst.Store(i)
	i.p.run(factsOf(r))
	i.wg.Go(func() {
		for {
			select {
			case <-i.events:
			case <-i.notify:
			case <-i.quit:
				return
			}
			election.stateChanged()
			n.refreshLeader()
		}
	})
	n.refreshLeader()
	return nil
}

// shutdown ends the instance; nothing of it runs any more when it returns.
func (i *instance) shutdown() error {
	i.p.leave()
	err := i.r.Shutdown().Error()
	close(i.quit)
	i.wg.Wait()
	return err
}

// requestReopen is called from raft's main or FSM goroutine when a received snapshot made its memory wrong, and when this node is to
// learn from the others again. It does not wait.
func (n *Node) requestReopen() {
	i := n.inst.Load()
	if i == nil {
		return // Start fails
	}
	i.p.hold()
	select {
	case n.reopenC <- struct{}{}:
	default:
	}
}

// superviseRaft opens raft again in-process when asked to.
func (n *Node) superviseRaft() {
	for {
		select {
		case <-n.stopped:
			return
		case <-n.reopenC:
		}
		n.cfg.Logger.Info("reopening Raft to reload its state from the log")
		if err := n.inst.Load().shutdown(); err != nil {
			n.cfg.Logger.Warn("failed to shut down Raft before reopening it", "error", err)
		}
		if n.ctx.Err() != nil {
			return
		}
		err := n.relearn()
		if err == nil {
			err = n.open()
		}
		if err != nil {
			n.fail(err)
			return
		}
	}
}

// fail records why the node can not go on. The process should stop.
func (n *Node) fail(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.err == nil {
		n.err = err
		close(n.failed)
		n.cfg.Logger.Error("metadata log has failed", "error", err)
	}
}

// ErrStartAgain as the reason of Failed: nothing is lost, but the log on disk must be opened again, which takes a new Node.
var ErrStartAgain = errors.New("the metadata log must be reopened after its disk was full")

// logRefused gives up after a write that has failed, but for want of room. After that raft-wal takes nothing before it is opened again, for which there
// must be room.
func (n *Node) logRefused(err error) {
	var disk syscall.Errno
	switch _, free := n.cfg.Disk(n.cfg.Dir); {
	case noRoom(err):
		return
	case errors.As(err, &disk):
		err = fmt.Errorf("the disk of the metadata log has failed: %w", err)
	case n.stores.wal.full.Load() && (free < 0 || free >= n.needsFree()):
		err = ErrStartAgain
	default:
		return
	}
	go n.fail(err) // raft's own goroutine calls this, and must not wait
}

// needsFree is for a new file of the log, and as much again for all else.
func (n *Node) needsFree() int64 { return 2 * int64(n.cfg.SegmentBytes) }

// Full says what the metadata log waits for, if it could not be written for want of room; else it is empty.
func (n *Node) Full() string {
	if !n.opened.Load() || !n.stores.wal.full.Load() {
		return ""
	}
	_, free := n.cfg.Disk(n.cfg.Dir)
	return fmt.Sprintf("the metadata log's disk is full: %d MiB free at %s, %d MiB needed to resume", free>>20, n.cfg.Dir, n.needsFree()>>20)
}

// Failed is closed when the node can not go on; Err says why.
func (n *Node) Failed() <-chan struct{} { return n.failed }

// Err is the reason of Failed, nil before.
func (n *Node) Err() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

// Stop ends everything and waits for it. Proposals still waiting return ErrUnknown. A node that leads and wants a quick
// successor calls TransferLeadership before.
func (n *Node) Stop() error {
	n.mu.Lock()
	started, again := n.started, n.ended
	n.ended = true
	n.mu.Unlock()
	n.cancel()
	if !started || again || n.stores == nil || n.inst.Load() == nil {
		return nil
	}
	err := n.tr.layer.Close() // first: what waits for a peer fails at once
	n.pusher.close()
	n.inst.Load().p.leave()
	err = errors.Join(err, n.inst.Load().r.Shutdown().Error())
	n.wg.Wait()
	i := n.inst.Load() // superviseRaft may just have opened another
	i.p.leave()
	err = errors.Join(err, i.r.Shutdown().Error())
	select {
	case <-i.quit:
	default:
		close(i.quit)
	}
	i.wg.Wait()
	_ = n.tr.close() // closes the layer once more
	return errors.Join(err, n.stores.close())
}

// bootstrapStores writes the first configuration into empty stores.
func (n *Node) bootstrapStores() error {
	if len(n.cfg.Bootstrap) == 0 {
		return nil
	}
	last, err := n.stores.log.LastIndex()
	if err != nil || last > 0 || n.stores.ballot.paper().Lost != "" || n.stores.log.snapshot().index > 0 {
		return err
	}
	if n.stores.ballot.paper().Term > 1 {
		return nil // it has voted in a cluster already
	}
	// The same two writes as raft.BootstrapCluster, which refuses to go on where a kill has left it between them.
	if err := n.stores.ballot.SetUint64([]byte(keyTerm), 1); err != nil {
		return fmt.Errorf("raftmeta: bootstrap: %w", err)
	}
	if err := n.stores.log.StoreLog(&raft.Log{
		Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(configuration(n.cfg.Bootstrap)),
	}); err != nil {
		return fmt.Errorf("raftmeta: bootstrap: %w", err)
	}
	return nil
}

func configuration(servers []Server) (c raft.Configuration) {
	for _, s := range servers {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.Addr)})
	}
	return c
}

// Bootstrap makes this node, which must have no Raft state, the first of a cluster (`cluster init`). Every server named
// must be bootstrapped with the same list, or be empty.
func (n *Node) Bootstrap(servers []Server) error {
	if err := n.inst.Load().r.BootstrapCluster(configuration(servers)).Error(); err != nil {
		return fmt.Errorf("raftmeta: bootstrap: %w", err)
	}
	n.recall.kick()
	return nil
}

// HasState says whether this directory belongs to a Raft cluster already. Error: ErrNotStarted.
func (n *Node) HasState() (bool, error) {
	if !n.opened.Load() {
		return false, ErrNotStarted
	}
	has, err := raft.HasExistingState(n.stores.log, n.stores.ballot, n.stores.snaps)
	if err != nil {
		return false, fmt.Errorf("raftmeta: check for existing state: %w", err)
	}
	return has, nil
}

// View is the newest applied state. It never changes.
func (n *Node) View() *state.View { return n.fsm.view.Load() }

// Hash is the state hash and its index; needs Config.TrackHash.
func (n *Node) Hash() (id.Index, uint64) {
	h := n.fsm.hash.Load()
	if h == nil {
		return 0, 0
	}
	return h.index, h.hash
}

// Subscribe calls fn for every entry applied from the returned view on, in order, before the new view can be read and
// before any proposer of that entry goes on. fn runs in the goroutine that applies: it must not block, and must not call
// Subscribe, its cancel function or WaitIndex. When cancel returns, fn is not running and will not be called again.
func (n *Node) Subscribe(fn func(Update)) (view *state.View, cancel func()) {
	return n.fsm.subscribe(fn)
}

// WaitIndex waits until View has reached a command's entry, for example Result.Index.
func (n *Node) WaitIndex(ctx context.Context, index id.Index) error {
	return n.fsm.waitIndex(ctx, n.stopped, index)
}

func (n *Node) onSettled(st *state.State, settled []state.Settled) {
	if n.fsm.bytes.Load() >= n.limit.Load() {
		select {
		case n.full <- struct{}{}:
		default:
		}
	}
	n.mu.Lock()
	l := n.sequence
	n.mu.Unlock()
	if l == nil {
		return
	}
	if l.settle(settled) {
		l.gap()
	}
	if _, ok := st.SequenceLast(l.id); !ok {
		l.finish(ErrFenced)
	}
}

func (n *Node) onRestore(st *state.State) {
	n.mu.Lock()
	l := n.sequence
	n.mu.Unlock()
	if l != nil {
		l.restored(st)
	}
}

// runSnapshots takes a snapshot when the log since the last one has outgrown it, and leaves TrailingBytes of log behind.
func (n *Node) runSnapshots() {
	var again <-chan time.Time
	full := n.full
	for {
		select {
		case <-n.stopped:
			return
		case <-full:
		case <-again:
		}
		full, again = n.full, nil
		// Nodes have the same log: each voter takes its snapshot a fifth later than the one before, so that they do not all do it
		// at the same time.
		if n.fsm.bytes.Load() < n.limit.Load()+n.limit.Load()/5*int64(n.rank("")) {
			continue
		}
		if err := n.snapshot(); err != nil {
			n.cfg.Logger.Warn("failed to take a snapshot; retrying", "error", err)
			full, again = nil, time.After(snapshotRetry) // every further entry signals n.full
		}
	}
}

func (i *instance) setTrailingLogs(entries uint64) error {
	election := i.p.election.Load()
	election.mu.Lock()
	defer election.mu.Unlock()
	k := i.r.ReloadableConfig()
	k.TrailingLogs = entries
	return i.r.ReloadConfig(k)
}

// maxTrailingEntries bounds the startup time: every retained entry is verified, and raft-wal reads 64 KiB for even the smallest.
const maxTrailingEntries = 50_000

// trailingEntries converts a byte budget to a number of entries, given the size of the recent ones.
func trailingEntries(budget, recentBytes, recentEntries int64) uint64 {
	average := max(recentBytes/max(recentEntries, 1), 1)
	return uint64(min(max(budget/average, 1), maxTrailingEntries))
}

func (n *Node) snapshot() error {
	i := n.inst.Load()
	bytes, entries := n.fsm.bytes.Load(), n.fsm.entries.Load()
	if err := i.setTrailingLogs(trailingEntries(n.cfg.TrailingBytes, bytes, entries)); err != nil {
		return fmt.Errorf("raftmeta: trailing logs: %w", err)
	}
	missing := n.limit.Load() == 0 // see snapshotDamaged
	if err := i.r.Snapshot().Error(); err != nil && (missing || !errors.Is(err, raft.ErrNothingNewToSnapshot)) {
		return fmt.Errorf("raftmeta: snapshot: %w", err)
	}
	metas, err := n.stores.snaps.List()
	if err != nil {
		return err
	}
	if len(metas) > 0 {
		n.limit.Store(max(n.cfg.SnapshotBytes, 2*metas[0].Size))
	}
	return nil
}
