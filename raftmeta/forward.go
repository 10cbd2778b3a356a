package raftmeta

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/transport"
)

// This file carries a node's numbered commands (a sequence) to the Raft leader, and receives them there. A batch
// travels on the leader's replication stream if it may, and otherwise in a call. The leader queues it in its combiner
// (pr.comb), which packs commands into Raft entries. Results do not come back this way: the sender finds them when it
// applies the entry. A rewind makes the sequence resend all commands without a result.

// runSequence forwards the sequence's commands to the leader in order, one batch at a time. It
// resends after a leader change, a sequence gap or a timeout.
func (pr *Proposer) runSequence(l *sequence) {
	resendTimer := time.NewTimer(pr.n.cfg.ResendAfter) // runs while commands wait for results
	defer resendTimer.Stop()
	timerRuns := true
	var last Leader       // the last known leader
	var seenBefore uint64 // the last result when the timer last fired
	wasWaiting := false   // commands were pending then
	for {
		lead, change := pr.n.LeaderChange()
		if lead.ID != "" && lead != last {
			if last.ID != "" {
				l.rewind() // the previous leader may have lost what it had accepted
			}
			last = lead
		}
		var wake <-chan struct{} = l.wake
		var pause <-chan time.Time
		if lead.ID == "" {
			wake = nil
		} else if b, mayStream := l.takeBatch(); len(b.data) > 0 {
			err := pr.forward(lead, change, l, b, mayStream)
			if err == nil {
				continue
			}
			pr.n.cfg.Logger.Debug("failed to forward commands to the Raft leader",
				"leader", lead.ID, "sequence", l.id, "first", b.first, "error", err)
			l.rewind()
			wake = nil // rewind has signalled it, which would end the pause
			pause = time.After(forwardPause)
		}
		if !timerRuns && !l.idle() {
			// Resending a large command that is still being replicated would congest a slow link.
			resendTimer.Reset(pr.n.cfg.ResendAfter + transport.DrainTime(l.oldestSize()))
			timerRuns = true
		}
		select {
		case <-wake:
		case <-pause:
		case <-change:
		case <-resendTimer.C:
			timerRuns = false
			seen := l.progress()
			timedOut := wasWaiting && seen == seenBefore // for a whole period of the timer
			if timedOut && !l.idle() {
				l.rewind()
			}
			wasWaiting = !l.idle()
			seenBefore = seen
		case <-l.ended:
			return
		case <-pr.n.stopped:
			return
		}
	}
}

// forward hands a batch to the leader: on its stream if possible, and otherwise by a call that waits for room.
func (pr *Proposer) forward(lead Leader, leaderChanged <-chan struct{}, l *sequence, b batch, mayStream bool) error {
	if lead.ID == pr.n.cfg.ID {
		if pr.n.leaderTerm() == 0 {
			return ErrNotLeader
		}
		return pr.comb.submit(pr.n.ctx, leaderChanged, b.chunkFrom(pr.n.cfg.ID)) // a change of leader ends the wait for room
	}
	request := encodeBatch(b)
	if mayStream {
		if err := pr.n.inst.Load().transport.Forward(lead.Term, request); err == nil {
			l.noteStreamed(b)
			return nil
		}
	}
	r, err := callLeader(pr.n.ctx, pr.n.cfg.Peers, lead, leaderChanged, forwardTimeout, MethodForward, request)
	if err != nil {
		return err
	}
	if len(r) != 1 || r[0] != statusAccepted {
		return ErrNotLeader
	}
	return nil
}

func (pr *Proposer) handleForward(ctx context.Context, from id.DirectoryID, p []byte) ([]byte, error) {
	if pr.n.leaderTerm() == 0 {
		return []byte{statusNotLeader}, nil
	}
	b, err := decodeBatch(p)
	if err != nil {
		return nil, err
	}
	if err := pr.comb.submit(ctx, pr.n.stopped, b.chunkFrom(from)); err != nil {
		return nil, err
	}
	return []byte{statusAccepted}, nil
}

// acceptStreamed is handleForward for a stream, which must not block. Each sender has at most streamWindow bytes
// without a result, so only its resends can reach the limit. It also resends a batch that is dropped.
func (pr *Proposer) acceptStreamed(from id.DirectoryID, p []byte) {
	b, err := decodeBatch(p)
	if err == nil {
		_, err = pr.comb.offer(b.chunkFrom(from), 2*queueMaxBytes)
	}
	if err != nil {
		pr.n.cfg.Logger.Debug("failed to accept forwarded commands", "from", from, "error", err)
	}
}

// resendPending repeats the commands that have no result yet.
func (pr *Proposer) resendPending() {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if pr.sequence != nil {
		pr.sequence.rewind()
	}
}
