package raftmeta

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/idle"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
)

// Nodes exchange reports (recovery.PeerReport) for two purposes. A starting node learns from the responses
// whether it may take part in Raft. And each node durably records its peers' progress, which exposes a
// rollback: a node whose directory was replaced by an older copy is behind its peers' record of it.
//
// Request and response have the same form. Each carries the sender's own progress, and its record of the
// receiver.

const (
	recoveryPollInterval = 20 * time.Millisecond // per peer, until this node is active
	reportInterval       = time.Second           // afterwards, if it has made progress
	reportTimeout        = 2 * time.Second
)

// poll is the state of the report exchange with one peer.
type poll struct {
	running  bool // a goroutine is in pollPeer
	started  time.Time
	recorded recovery.Progress // of this node, by the peer
}

// pause returns the time until pollPeers is due again.
func (d *Recovery) pause() time.Duration {
	if d.active() {
		return clock.UntilBeat(d.n.cfg.Clock, reportInterval)
	}
	return recoveryPollInterval
}

// report describes this node, without its record of the receiver.
func (d *Recovery) report() recovery.PeerReport {
	applied := recovery.EntryID{Index: d.n.applied()}
	applied.Term = d.n.stores.Log.Term(applied.Index)
	if applied.Term == 0 {
		applied.Index = 0 // a peer could not compare an entry without its term
	}
	term := d.n.leaderTerm()
	r := d.local().Report(applied)
	if term == d.n.leaderTerm() { // the log end was read during that term
		r.LeaderTerm = term
	}
	return r
}

// pollPeers starts the exchanges that are due.
func (d *Recovery) pollPeers() {
	l := d.local()
	progress := d.report().Sender
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, peer := range d.machine.Peers(l) {
		p := d.polls[peer]
		switch {
		case p.running:
			continue
		case time.Since(p.started) < recoveryPollInterval:
			continue // each response wakes the caller, which would otherwise spin
		case d.active() && p.recorded == progress:
			continue // this node needs no report, and the peer's record of it is current
		}
		p.running = true
		p.started = time.Now()
		d.polls[peer] = p
		first := !d.machine.HasReport(peer)
		d.n.wg.Go(func() {
			sent, r, err := d.pollPeer(peer, first)
			d.mu.Lock()
			defer d.mu.Unlock()
			d.polls[peer] = poll{started: p.started, recorded: sent}
			if err != nil {
				d.machine.Unreachable(peer, err.Error())
				return
			}
			d.machine.Reported(peer, r)
			d.wake()
		})
	}
}

// pollPeer exchanges and checks reports. The first request to a peer only reads its record of this
// node: overwriting it would destroy the evidence of a rollback if the response were lost.
func (d *Recovery) pollPeer(peer id.DirectoryID, first bool) (sent recovery.Progress, r recovery.PeerReport, err error) {
	// The snapshot is read first. A later one may rightly end beyond the log that the response describes.
	snapshot := d.n.stores.Log.Snapshot()
	sent, r, err = d.exchange(peer, !first)
	if err != nil {
		return recovery.Progress{}, r, err
	}
	d.resolveConflict(peer, r)
	// If this node's metadata conflicts with the peer's after a `cluster recover`, resolveConflict or
	// discardAtRestart may stop the node. Its log is set aside no sooner than at the next start (conflicts.go).
	if d.local().DivergesFromLeader(snapshot, r) {
		d.discardAtRestart(peer, r, fmt.Sprintf("the metadata of leader %s diverged from this node's at a `cluster recover`",
			peer))
	}
	err = d.checkRollback(peer, r.Receiver)
	if err != nil {
		return recovery.Progress{}, r, err
	}
	if first {
		return d.pollPeer(peer, false)
	}
	err = d.n.stores.Peers.Record(peer, r.Sender)
	if err != nil {
		d.n.cfg.Logger.Warn("failed to record another node's Raft progress", "node", peer, "error", err)
	}
	return sent, r, nil
}

// exchange sends this node's report to a peer, and returns the progress that it sent and the peer's report.
// record asks the peer to store that progress. The caller must not hold d.mu.
func (d *Recovery) exchange(
	peer id.DirectoryID, record bool,
) (sent recovery.Progress, response recovery.PeerReport, err error) {
	request := d.report()
	request.Receiver = d.n.stores.Peers.Progress(peer)
	request.Record = record
	d.mu.Lock()
	request.Campaign = d.machine.NeedsCampaignBy(peer)
	d.mu.Unlock()
	ctx, cancel := idle.WithTimeout(d.n.ctx, reportTimeout)
	defer cancel()
	b, err := json.Marshal(request)
	if err == nil {
		b, err = d.n.cfg.Peers.Call(ctx, peer, MethodRecall, b)
	}
	if err == nil {
		err = json.Unmarshal(b, &response)
	}
	return request.Sender, response, err
}

// handleReport serves MethodRecall.
func (d *Recovery) handleReport(_ context.Context, peer id.DirectoryID, payload []byte) ([]byte, error) {
	if !d.n.opened.Load() {
		return nil, fmt.Errorf("%w: it is starting", recovery.ErrNotActive)
	}
	var request recovery.PeerReport
	if err := json.Unmarshal(payload, &request); err != nil {
		return nil, fmt.Errorf("%w: %w", errBadRequest, err)
	}
	d.resolveConflict(peer, request)
	if l := d.local(); l.DivergesFromLeader(l.Snapshot, request) { // the request may be old, so poll the peer
		d.mu.Lock()
		d.polls[peer] = poll{running: d.polls[peer].running}
		d.mu.Unlock()
	}
	err := d.checkRollback(peer, request.Receiver)
	if err != nil {
		return nil, err
	}
	// The peer is catching up, and can vote only for former voters such as this one, which Raft's timers never
	// make a candidate (recovery.Machine.NeedsCampaignBy).
	if request.Campaign {
		d.n.campaignAsFormerVoter()
	}
	response := d.report()
	response.Receiver = d.n.stores.Peers.Progress(peer) // as it was before this request
	if request.Record {
		err = d.n.stores.Peers.Record(peer, request.Sender)
		if err != nil {
			return nil, err
		}
	}
	return json.Marshal(response)
}

// checkRollback records a loss if a peer's record of this node is ahead of the local state.
func (d *Recovery) checkRollback(peer id.DirectoryID, recorded recovery.Progress) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.n
	l := d.local()
	forgotten := l.Forgotten(recorded, n.stores.Log.Term(recorded.Index))
	if forgotten == "" {
		return nil
	}
	why := fmt.Sprintf("the data directory was rolled back: node %s has a record of %s", peer, forgotten)
	n.cfg.Logger.Error("this node's data directory was rolled back", "why", why)
	err := n.stores.State.Update(func(r *storage.Record) {
		r.Lost = cmp.Or(r.Lost, why)
		r.RolledBack = true
		// The node continues from beyond the peer's record, so that this rollback is detected only once.
		r.Term = max(r.Term, recorded.Term)
		r.Generation = recorded.Generation
		r.Starts = max(r.Starts, recorded.Starts+1)
	})
	// Permissions cannot be revoked, so a node that got them as an intact one must restart.
	followsAsIntact := l.Lost == "" && d.machine.Permissions().MayFollow()
	if err != nil {
		n.fail(err)
	} else if followsAsIntact {
		n.fail(fmt.Errorf("raftmeta: %s: restart this node to recover the lost state from the other nodes", why))
	}
	return err
}
