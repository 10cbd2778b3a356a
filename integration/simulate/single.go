package main

import (
	"time"
)

// While a dense history's episode has had one fault and no operation, the limits are the manual's own
// figures plus singleFaultMargin.

// detection is how a cluster notices a kind of fault, if the manual says how long that takes.
type detection int

const (
	undocumented detection = iota
	byRefusal              // the process has gone, and its host says so
	bySilence
	byStall // of a disk, after which the node falls silent
)

const (
	// singleFaultMargin includes up to 1 s between a client's attempts.
	singleFaultMargin = 2 * time.Second
	// refusalFailover is from docs/RELIABILITY.md.
	refusalFailover = 100 * time.Millisecond
	// stallFailover is disk.stall.timeout.ms, and what docs/dev/design/raft.md adds to the session timeout for a withdrawal.
	stallFailover = 7*time.Second + 2*time.Second
	// silenceTimeouts and splitVoteTimeouts are the most heartbeat timeouts that the voters need to notice a
	// silent controller, and to repeat a split vote (docs/dev/design/raft.md).
	silenceTimeouts   = 3
	splitVoteTimeouts = 2
)

// controllerFailover is the manual's time until the cluster has a controller again.
func (c config) controllerFailover(f *fault) time.Duration {
	if !f.atController {
		return 0
	}
	elected := (silenceTimeouts + splitVoteTimeouts) * c.timeout(heartbeatTimeoutKey)
	if f.kind.detection == byStall {
		return stallFailover + elected
	}
	return elected
}

// partitionFailover is the manual's time until the partitions of the faulty node accept writes again.
func (c config) partitionFailover(f *fault) time.Duration {
	switch {
	case f.kind.detection == byRefusal:
		return c.controllerFailover(f) + refusalFailover
	case f.kind.detection == byStall && !f.atController:
		return stallFailover + c.timeout(sessionTimeoutKey)
	}
	return c.controllerFailover(f) + c.timeout(sessionTimeoutKey)
}

func (r *run) singleFault() *fault {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.singleFaultLocked()
}

// singleFaultLocked returns the active fault to which the manual's figures apply, or nil.
func (r *run) singleFaultLocked() *fault {
	episode := r.past[r.recoveredFrom:]
	if !r.Config.Dense || r.operated || len(episode) != 1 {
		return nil
	}
	f := episode[0]
	if f.kind.detection == undocumented || !f.ended.IsZero() {
		return nil
	}
	return f
}

// checkFailoverLocked checks that a single fault has not interrupted the writes to an available partition for
// longer than the manual allows. The wait counts from the fault or, if that is later, from when the next write
// was due.
func (r *run) checkFailoverLocked(p *probe, succeeded time.Time, responses string) {
	f := r.singleFaultLocked()
	if f == nil {
		return
	}
	waited := time.Since(later(f.began, succeeded.Add(probeInterval)))
	promised := r.Config.partitionFailover(f)
	if waited > promised+singleFaultMargin {
		r.violate("failover", "%v has rejected writes for %v after the single fault %q, and the manual promises %v; responses:%s",
			p.partitionID, waited.Round(time.Millisecond), f.event, promised, responses)
	}
}
