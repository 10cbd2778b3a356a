package raftmeta

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/idle"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/transport"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file tracks who leads the metadata log, runs the functions that belong to this node's terms as leader, and
// gives leadership up. n.inst is the running instance of hashicorp/raft (i.r), which is replaced whenever the node
// reopens Raft. n.lead is the cached leader, and n.change is closed when that changes.

const (
	barrierTimeout = 5 * time.Second
	memberTimeout  = 10 * time.Second
)

// Leader is what this node knows of the leader; ID is empty when it knows none.
type Leader struct {
	ID   id.DirectoryID
	Term id.Term
}

// Leader returns the last known leader, which may be stale throughout a network partition.
func (n *Node) Leader() Leader {
	l, _ := n.LeaderChange()
	return l
}

// LeaderChange returns the leader as this node knows it, and a channel that is closed when that changes.
func (n *Node) LeaderChange() (Leader, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lead, n.change
}

// callLeader fails once the call has made no progress for timeout, plus the time that the payload
// may spend in socket buffers. A leader change ends it early.
func callLeader(
	ctx context.Context, peers Peers, lead Leader, changed <-chan struct{}, timeout time.Duration, method string, payload []byte,
) ([]byte, error) {
	ctx, cancel := idle.WithTimeout(ctx, timeout+transport.DrainTime(len(payload)))
	defer cancel()
	watch := time.AfterFunc(forwardPause, func() { // most calls end sooner, and need no goroutine
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	})
	defer watch.Stop()
	return peers.Call(ctx, lead.ID, method, payload)
}

// noteHeartbeat takes the leader of a new term from its heartbeat. Raft names it only after several
// syncs, and a broker that waited for them on a slow disk would be fenced.
func (n *Node) noteHeartbeat(leader raft.ServerID, term uint64) {
	n.mu.Lock()
	isNew := id.Term(term) > n.announced.Term
	if isNew {
		n.announced = Leader{ID: id.DirectoryID(leader), Term: id.Term(term)}
	}
	n.mu.Unlock()
	if isNew {
		n.refreshLeader()
	}
}

// refreshLeader updates the cached leader. The instance's observer calls it on every change.
//
// The leader is the one that Raft names, or else the one that a heartbeat has announced (noteHeartbeat).
// n.namedTerm keeps an announcement from returning after Raft has named that leader and lost it again.
func (n *Node) refreshLeader() {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := n.inst.Load().r
	_, rid := r.LeaderWithID()
	term := id.Term(r.CurrentTerm())
	role := r.State()
	lead := Leader{ID: id.DirectoryID(rid), Term: term}
	hasJustSteppedDown := lead.ID == n.cfg.ID && role != raft.Leader
	if lead.ID == "" || hasJustSteppedDown {
		lead = Leader{}
	}
	n.namedTerm = max(n.namedTerm, lead.Term)

	// A heartbeat has announced the leader of a term that is not over, and Raft has yet to name it.
	raftIsBehind := n.announced.Term > n.namedTerm && n.announced.Term >= term
	// A deposed leader names itself until Raft steps down, because runTerms relies on that change.
	canFollow := role != raft.Leader && role != raft.Shutdown
	if raftIsBehind && canFollow {
		lead = n.announced
	}
	if lead != n.lead {
		n.lead = lead
		close(n.change)
		n.change = make(chan struct{})
	}
}

// leaderTerm is the term in which this node leads, 0 when it does not. A node that was deposed may
// not know it yet.
func (n *Node) leaderTerm() uint64 {
	i := n.inst.Load()
	if i == nil {
		return 0
	}
	term := i.r.CurrentTerm()
	// The term is read again, because the node may have been elected in a later one meanwhile.
	if i.r.State() != raft.Leader || i.r.CurrentTerm() != term {
		return 0
	}
	return term
}

// WhileLeading registers fn to run in every term that this node leads. fn starts once the term's
// barrier, an entry of that term, is applied locally, so View includes everything that earlier leaders committed. ctx is
// cancelled when leadership ends, and fn must then return promptly, since the next term waits for
// it. WhileLeading must be called before Start.
func (n *Node) WhileLeading(fn func(ctx context.Context, term id.Term)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.started {
		panic("raftmeta: WhileLeading after Start")
	}
	n.leading = append(n.leading, fn)
}

// runTerms starts and stops the WhileLeading functions as leadership changes.
func (n *Node) runTerms() {
	var term uint64
	cancel, done := func() {}, make(chan struct{})
	close(done)
	for {
		_, change := n.LeaderChange()
		if now := n.leaderTerm(); now != term {
			cancel()
			<-done
			term = now
			if term != 0 {
				ctx, c := context.WithCancel(n.ctx)
				d := make(chan struct{})
				cancel, done = c, d
				go func() {
					defer close(d)
					n.runTerm(ctx, term)
				}()
			}
		}
		select {
		case <-change:
		case <-n.stopped:
			cancel()
			<-done
			return
		}
	}
}

// runTerm retries a barrier until one is applied in term, and then runs the WhileLeading functions to their
// end.
func (n *Node) runTerm(ctx context.Context, term uint64) {
	for i := n.inst.Load(); n.await(i, i.r.Barrier(barrierTimeout)) != nil; i = n.inst.Load() {
		if ctx.Err() != nil || n.leaderTerm() != term {
			return
		}
		time.Sleep(forwardPause) // during a leadership transfer the barrier fails at once
	}
	if ctx.Err() != nil || n.leaderTerm() != term {
		return // the barrier may have been of a later term
	}
	n.cfg.Logger.Info("leading", "term", term)
	var wg sync.WaitGroup
	for _, run := range n.leading {
		wg.Go(func() { run(ctx, id.Term(term)) })
	}
	wg.Wait()
}

// applyEntry commits an entry through Raft and waits until it is applied.
func (n *Node) applyEntry(data []byte) ([]state.Settled, error) {
	i := n.inst.Load()
	f := i.r.Apply(data, enqueueLimit)
	if err := n.await(i, f); err != nil {
		return nil, err
	}
	settled, _ := f.Response().([]state.Settled) // the response is nil for an entry that needs a newer build
	if settled == nil {
		return nil, errors.New("raftmeta: this node has stopped applying")
	}
	return settled, nil
}

// await waits for an entry's future or for shutdown. At shutdown, raft 1.8.0 never completes
// futures that are queued for the FSM.
func (n *Node) await(i *instance, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		n.reopenIfTransferHangs(i, err)
		return err
	case <-i.quit:
	case <-n.stopped:
	}
	return raft.ErrRaftShutdown
}

// Withdraw sets whether this node is barred from leading. A withdrawn node sends no Raft requests and
// grants no leases, so the other voters elect a leader. It still votes and follows. Unlike
// TransferLeadership, this works while Raft's main loop is blocked on the disk.
func (n *Node) Withdraw(withdrawn bool) { n.withdrawn.Store(withdrawn) }

// TransferLeadership hands the leadership to another voter, if this node leads; nil means that it
// no longer does.
func (n *Node) TransferLeadership(ctx context.Context) error {
	if n.leaderTerm() == 0 {
		return nil
	}
	return wait(ctx, n.inst.Load().r.LeadershipTransfer(), "transfer leadership")
}

// TransferTo hands the leadership to that voter; on the leader only.
func (n *Node) TransferTo(ctx context.Context, s Server) error {
	future := n.inst.Load().r.LeadershipTransferToServer(raft.ServerID(s.ID), raft.ServerAddress(s.Addr))
	return awaitAsLeader(ctx, future, "transfer leadership to "+string(s.ID))
}

// wait waits for a future or for ctx. The future must time out by itself or end with Raft.
func wait(ctx context.Context, f raft.Future, what string) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("raftmeta: %s: %w", what, err)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("raftmeta: %s: %w", what, ctx.Err())
	}
}

// SteppedDown reports whether this node is withdrawn because, as leader, it could not deliver its
// entries. That lasts for several election timeouts at most.
func (n *Node) SteppedDown() bool { return n.links.steppedDown.Load() }

func (n *Node) isWithdrawn() bool { return n.withdrawn.Load() || n.links.steppedDown.Load() }
