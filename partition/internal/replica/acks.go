package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
)

// Acks waits for the appends of one request to be replicated.
type Acks struct {
	env          *env.Env
	waits        []*ackWait // by request item; nil if the item does not wait
	left         atomic.Int32
	done         chan struct{}
	begun        time.Time
	hasTentative bool  // some results are tentativeErrors
	stale        error // why the metadata could not confirm them
	all          bool  // acks=all
	one          bool  // acks=1, which waits only during a shutdown or election, for up to MinAckWait even if the timeout is shorter

	written, settled time.Duration // time from NewAcks to Seal, and to the last result
}

// NewAcks prepares for a number of appends. The caller calls Seal after the last one.
func NewAcks(e *env.Env, items int, acks int16) *Acks {
	a := &Acks{env: e, waits: make([]*ackWait, items), done: make(chan struct{}), begun: time.Now(), one: acks == 1, all: acks != 0 && acks != 1}
	a.left.Store(1) // so that done cannot close before Seal
	return a
}

// Seal ends the appends.
func (a *Acks) Seal() {
	a.written = time.Since(a.begun)
	a.countDown()
}

// Wait blocks until all appends are acknowledged or have failed. The timeout counts from NewAcks.
func (a *Acks) Wait(ctx context.Context, timeout time.Duration) {
	select {
	case <-a.done:
	default:
		a.wait(ctx, timeout)
	}
	if a.hasTentative { // catching up reveals any election that has deposed this leader
		ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
		defer cancel()
		a.stale = a.env.CatchUp(ctx)
	}
}

// Result returns the outcome of an item after Wait. appendErr is what Append returned for it.
func (a *Acks) Result(i int, appendErr error) error {
	if w := a.waits[i]; w != nil {
		w.r.mu.Lock()
		defer w.r.mu.Unlock()
		return w.err
	}
	v, ok := appendErr.(*tentativeError)
	if !ok {
		return appendErr
	}
	v.r.mu.Lock()
	defer v.r.mu.Unlock()
	why := cmp.Or(a.stale, v.r.leadsLocked(-1))
	if why == nil && v.r.s.epoch != v.epoch {
		why = errors.New("leader epoch changed")
	}
	if why != nil {
		return v.r.unconfirmedError(why, v.error)
	}
	return v.error
}

func (a *Acks) wait(ctx context.Context, timeout time.Duration) {
	if a.one {
		timeout = max(timeout, MinAckWait)
	}
	timer := time.NewTimer(max(timeout-time.Since(a.begun), 0))
	defer timer.Stop()
	var late func(r *Replica) error
	select {
	case <-a.done:
		return
	case <-timer.C:
		late = func(r *Replica) error {
			if !a.one && len(r.s.isr) < r.minISRLocked() && r.s.role == Leading {
				return fmt.Errorf("%w: %s has %d in sync, %d required", errcode.ErrNotEnoughReplicasAfterAppend, r, len(r.s.isr), r.minISRLocked())
			}
			return fmt.Errorf("%w: %s was not replicated within %v", errcode.ErrRequestTimedOut, r, timeout)
		}
	case <-ctx.Done():
		late = func(r *Replica) error { return fmt.Errorf("append to %s: %w", r, context.Cause(ctx)) }
	}
	for _, w := range a.waits {
		if w == nil {
			continue
		}
		w.r.mu.Lock()
		if !w.settled {
			acks := &w.r.s.lead.acks
			if at := slices.Index(*acks, w); at >= 0 {
				*acks = slices.Delete(*acks, at, at+1)
			}
			w.settle(late(w.r))
		}
		w.r.mu.Unlock()
	}
}

// ackWait is an append that waits for replication.
type ackWait struct {
	of      *Acks
	r       *Replica
	need    id.Offset // the high watermark that settles it
	settled bool      // guarded by r.mu, as err
	err     error
	synced  time.Duration // from of.begun until this broker had it on disk; 0: not yet. Guarded by r.mu
}

// settle completes the wait with err. r.mu is held. A second call does nothing.
func (a *ackWait) settle(err error) {
	if a.settled {
		return
	}
	a.settled, a.err = true, err
	a.of.countDown()
}

// countDown closes done when the last append has settled.
func (a *Acks) countDown() {
	if a.left.Add(-1) == 0 {
		a.settled = time.Since(a.begun)
		close(a.done)
	}
}

// awaitLocked makes item i of a wait until the high watermark reaches need.
func (r *Replica) awaitLocked(epoch id.LeaderEpoch, need id.Offset, a *Acks, i int) {
	w := &ackWait{of: a, r: r, need: need}
	r.touchLocked()
	a.waits[i] = w
	a.left.Add(1)
	switch {
	case r.s.role != Leading || r.s.epoch != epoch: // failed since the append
		w.settle(fmt.Errorf("%w: %s lost its leadership after the append", errcode.ErrNotLeader, r))
	case r.s.hw >= need && new(r.leaderLocked(0)).Acknowledges():
		w.settle(nil)
	default:
		at, _ := slices.BinarySearchFunc(r.s.lead.acks, need, func(w *ackWait, n id.Offset) int { return int(max(-1, min(1, w.need-n))) })
		if at == len(r.s.lead.acks) {
			r.s.lead.acks = append(r.s.lead.acks, w)
		} else { // a retried batch has an earlier offset
			r.s.lead.acks = slices.Insert(r.s.lead.acks, at, w)
		}
	}
}

// noteSyncedLocked records the local sync time of the waiting appends up to end, for Took.
func (r *Replica) noteSyncedLocked(end id.Offset) {
	for _, w := range r.s.lead.acks {
		if w.need > end {
			return
		}
		if w.synced == 0 {
			w.synced = max(time.Since(w.of.begun), 1)
		}
	}
}

// Took returns, after Wait, the local write and sync time and the additional wait for followers.
func (a *Acks) Took() (disk, followers time.Duration) {
	disk = a.written
	for _, w := range a.waits {
		if w != nil && !a.env.UnsyncedAcks {
			disk = max(disk, cmp.Or(w.synced, a.settled))
		}
	}
	disk = min(disk, a.settled)
	return disk, a.settled - disk
}

// Settled reports whether Wait would return immediately.
func (a *Acks) Settled() bool {
	if a.hasTentative {
		return false
	}
	select {
	case <-a.done:
		return true
	default:
		return false
	}
}
