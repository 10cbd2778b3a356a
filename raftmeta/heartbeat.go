package raftmeta

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/clock"
)

var errWithdrawn = errors.New("raftmeta: this node has withdrawn from leadership")

// Withdraw sets whether this node is barred from leading. A withdrawn node sends no Raft requests (see trackedLayer) and grants
// no leases, so the other voters elect a leader. It still votes and follows. Unlike TransferLeadership this works while
// Raft's main loop is blocked on the disk.
func (n *Node) Withdraw(withdrawn bool) { n.withdrawn.Store(withdrawn) }

func isHeartbeat(q *raft.AppendEntriesRequest) bool {
	return q.PrevLogEntry == 0 && len(q.Entries) == 0
}

// receiveHeartbeat responds without waiting for Raft's main loop, which may be syncing. The response only keeps the leader from
// stepping down: it acknowledges no entry, and leases rest on Prove. The main loop gets the heartbeat when it is free, and remains
// the only goroutine that changes Raft's state.
func (p *port) receiveHeartbeat(r raft.RPC) {
	if !p.admits(r) {
		return
	}
	q := r.Command.(*raft.AppendEntriesRequest)
	term := p.facts.Load().term()
	if q.Term >= term {
		select {
		case p.heartbeats <- raft.RPC{Command: q, RespChan: make(chan raft.RPCResponse, 1)}:
		default: // one is already waiting
		}
	}
	r.Respond(&raft.AppendEntriesResponse{RPCHeader: p.t.header(), Term: term, Success: q.Term >= term}, nil)
}

// sendHeartbeat sends one heartbeat. While a follower responds to them, other requests to it may exceed rpcTimeout.
func (p *port) sendHeartbeat(to raft.ServerID, a raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	p.t.pace.wait(to, q.Term, p.quit)
	if err := p.NetworkTransport.AppendEntries(to, a, q, r); err != nil {
		return err
	}
	dialed := p.DecodePeer(p.EncodePeer(to, a)) // applies the address provider
	p.t.layer.markAlive(dialed, time.Now().Add(max(rpcTimeout, 2*p.t.pace.every)))
	return nil
}

// pace holds heartbeats, which raft sends at random moments every 0.1 to 0.2 of its HeartbeatTimeout, until the beat that all
// of this node's timers share. The first of a term to a follower is not held; the zero value holds none.
type pace struct {
	clock clock.Clock
	every time.Duration

	mu   sync.Mutex
	last map[raft.ServerID]heartbeat
}

type heartbeat struct {
	term uint64
	at   time.Duration
}

func (p *pace) wait(to raft.ServerID, term uint64, quit <-chan struct{}) {
	if p.every == 0 {
		return
	}
	p.mu.Lock()
	last, now := p.last[to], p.clock.Boot()
	p.mu.Unlock()
	if last.term == term && now-last.at < p.every {
		hold := time.NewTimer(clock.UntilBeat(p.clock, p.every))
		defer hold.Stop()
		select {
		case <-hold.C:
		case <-quit:
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last == nil {
		p.last = map[raft.ServerID]heartbeat{}
	}
	p.last[to] = heartbeat{term, p.clock.Boot()}
}
