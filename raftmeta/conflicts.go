package raftmeta

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
)

// `cluster recover` makes one node the sole voter without consensus, and advances its log index by a
// large leap. Raft cannot tell that log from the one of the lost voters, or of a second recovery, and
// would let either overwrite the other. This file filters such requests before Raft sees them, and stops
// the node if package recovery decides that its log must be given up. Nothing is deleted while it runs.

var (
	errConflictingRecovery = errors.New("raftmeta: rejected a snapshot from a different `cluster recover` history")
	errPredatesRecovery    = errors.New("raftmeta: rejected a leader whose metadata predates `cluster recover`")
)

// admit keeps requests from the other side of a `cluster recover` away from Raft, which cannot tell
// the two logs apart.
func (d *Recovery) admit(request any) error {
	if q, ok := request.(*raft.AppendEntriesRequest); ok && d.predatesRecovery(q) {
		return errPredatesRecovery
	}
	if q, ok := request.(raft.WithRPCHeader); ok && !d.permissions().MayFollow() {
		// The sender may be the only peer that a node with an empty log can ask for a report.
		d.mu.Lock()
		defer d.mu.Unlock()
		d.machine.Contacted(id.DirectoryID(q.GetRPCHeader().ID))
		d.wake()
		return recovery.ErrNotActive
	}
	if q, ok := request.(*raft.InstallSnapshotRequest); ok && q.LastLogIndex > d.n.applied() {
		return d.mayInstall(id.DirectoryID(q.ID))
	}
	return nil
}

// predatesRecovery rejects a leader with a log from before a recovery for its whole term, so that the
// recovered voters elect another. A leader of an earlier term passes, since the response deposes it.
func (d *Recovery) predatesRecovery(q *raft.AppendEntriesRequest) bool {
	if q.Term < d.n.stores.State.Load().Term {
		return false
	}
	// A heartbeat does not show the end of the leader's log, so an earlier verdict must be remembered.
	if known := d.rejected.Load(); known != nil {
		sameLeader := string(known.ID) == string(q.ID)
		if sameLeader && uint64(known.Term) == q.Term {
			return true
		}
	}
	end := q.PrevLogEntry + uint64(len(q.Entries))
	switch {
	case end == 0:
		return false // a heartbeat
	case !recovery.LeapsOver(d.n.stores.Log.Snapshot(), end):
		return false // the usual case, decided without the cost of d.local
	case !d.local().PredatesRecovery(end):
		return false // this node is no voter of an established recovery
	}
	d.rejected.Store(&Leader{ID: id.DirectoryID(q.ID), Term: id.Term(q.Term)})
	d.n.cfg.Logger.Warn("ignoring a Raft leader whose metadata predates `cluster recover`; "+
		"its voters will rejoin once the recovered cluster has a leader", "leader", string(q.ID), "term", q.Term)
	return true
}

// mayInstall compares recovery histories before a leader's snapshot replaces a recovered state.
func (d *Recovery) mayInstall(leader id.DirectoryID) error {
	own := d.n.View().Recoveries()
	if len(own) == 0 {
		return nil
	}
	_, r, err := d.exchange(leader, false)
	if err != nil {
		return fmt.Errorf("raftmeta: request the recovery history of leader %s: %w", leader, err)
	}
	d.resolveConflict(leader, r)
	if own.Rivals(r.Recoveries) {
		return errConflictingRecovery
	}
	return nil
}

// resolveConflict stops this node if its log loses against the peer's.
func (d *Recovery) resolveConflict(peer id.DirectoryID, r recovery.PeerReport) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch resolution, why := d.local().ResolveConflictingRecovery(peer, r); resolution {
	case recovery.Discard:
		d.discardAtRestart(peer, r, why)
	case recovery.AskOperator:
		d.n.fail(errors.Join(d.errOvertaken(string(peer)), d.n.stores.Peers.Record(peer, r.Sender),
			d.n.stores.State.Update(func(r *storage.Record) { r.Overtaken = string(peer) })))
	}
}

// discardAtRestart stops this node. It records the peer, which its empty log will not name.
func (d *Recovery) discardAtRestart(peer id.DirectoryID, r recovery.PeerReport, why string) {
	err := fmt.Errorf("raftmeta: %s: restart this node to set its metadata aside and rejoin. To keep its metadata instead, "+
		"first stop all nodes and repeat `cluster recover` here", why)
	peerErr := d.n.stores.Peers.Record(peer, r.Sender)
	stateErr := d.n.stores.State.Update(func(r *storage.Record) { r.Discard = true })
	d.n.fail(errors.Join(err, peerErr, stateErr))
}

func (d *Recovery) errOvertaken(by string) error {
	return fmt.Errorf("raftmeta: `cluster recover` was run twice: node %s uses the later recovery, which lacks this node's changes since the "+
		"earlier one. Nothing has been discarded yet. Choose the node whose metadata to keep: stop all nodes, repeat `cluster "+
		"recover` on that node, and start it. Then run %s here and restart this node to set its metadata aside and rejoin",
		by, d.acceptLossCommand())
}
