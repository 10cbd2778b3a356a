package main

import (
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// A needless fence or change of the controller costs an outage or a loss only if more faults follow at the
// right time. Each one is therefore checked against the faults that can cause it.

const (
	// causeWindow is how long after its end a fault may still get a node replaced. recoveredWindow applies
	// instead once the cluster has been healthy again.
	causeWindow     = partialBound
	recoveredWindow = 10 * time.Second
	// sharedStallSpread is the most by which the disks of a shared stall begin to hang one after another.
	sharedStallSpread = 2 * time.Second
)

// possibleCausesLocked returns the recent faults that have lasted at some time since then.
func (r *run) possibleCausesLocked(since time.Time) (recent []*fault) {
	now := time.Now()
	for i, f := range r.past {
		window := causeWindow
		// The fault belongs to an earlier episode.
		if i < r.recoveredFrom {
			window = recoveredWindow
		}
		from := later(since, now.Add(-window)).Add(-f.packetDelay())
		if f.overlaps(from, now) {
			recent = append(recent, f)
		}
	}
	return recent
}

// isChecking is false while the cluster is set up or audited, which stops nodes without a fault.
func (r *run) isChecking() bool {
	checking := r.checking.Load()
	return checking != nil && (*checking).Err() == nil
}

// checkFenceProposal checks that a fault explains a controller's decision to fence a broker. Only faults that
// have lasted since the broker last registered count.
func (r *run) checkFenceProposal(p fenceProposal, registered time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	faults := r.possibleCausesLocked(registered)
	switch {
	case !r.isChecking() || p.hasCause(faults, r.members):
	case p.followsStaleWin(faults):
		r.count(slowBroker)
	default:
		r.violate("needless fence", "node %d fences node %d, which no fault has stopped or cut off: %s", p.controller, p.broker, p.reason)
	}
}

// hasCause reports whether one of the faults may get the broker fenced.
func (p fenceProposal) hasCause(faults []*fault, members []int) bool {
	return slices.ContainsFunc(faults, func(f *fault) bool {
		switch {
		case f.kind.Links != plan.NoLinks:
			isBetween := f.affects(p.broker) || f.affects(p.controller)
			fitsReason := p.reason != refusedReason || f.kind.Effect == plan.Reject
			return isBetween && fitsReason
		case !f.affects(p.broker):
			return false
		case f.leaves == slow: // heartbeats need no disk, but applying metadata does
			return strings.HasPrefix(p.reason, stalledReason)
		}
		return f.leaves != working && !isSharedStall(f, faults, members)
	})
}

// isSharedStall reports whether the first disks of all members hang, from about the beginning of f until now.
func isSharedStall(f *fault, faults []*fault, members []int) bool {
	var hung []int
	for _, other := range faults {
		isSimultaneous := other.began.Sub(f.began).Abs() <= sharedStallSpread
		if other.hangsFirstDisk() && isSimultaneous {
			hung = append(hung, other.node)
		}
	}
	isSpared := func(node int) bool { return !slices.Contains(hung, node) }
	return f.hangsFirstDisk() && !slices.ContainsFunc(members, isSpared)
}

// hangsFirstDisk reports whether the fault keeps the metadata log from being written now.
func (f *fault) hangsFirstDisk() bool {
	return f.kind.detection == byStall && f.Dir <= 1 && f.ended.IsZero()
}

// checkElection checks that a fault explains the Raft election that has just replaced the controller former.
func (r *run) checkElection(former int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isChecking() || r.oracle.votesMoved { // a controller that gives up its vote resigns
		return
	}
	faults := r.possibleCausesLocked(r.began)
	if !mayLoseOffice(former, r.oracle.voters, faults) {
		r.violate("needless election", "the controller, node %d, was replaced, although it worked and had a majority", former)
	}
}

// mayLoseOffice reports whether the faults may get a controller replaced. Its slow disk may only if the
// other voters have a majority without it (docs/dev/design/partial-failures.md).
func mayLoseOffice(controller int, voters []int, faults []*fault) bool {
	spare := (len(voters) - 1) / 2
	failed := map[int]bool{} // voters
	for _, f := range faults {
		switch {
		case f.Kind == "delay" && len(faults) == 1: // beside another fault, a majority may have to be dialed first
		case f.kind.Links != plan.NoLinks:
			return true
		case f.leaves == working:
		case f.leaves == slow:
			if f.affects(controller) && stoppedThroughout(f, voters, faults) < spare {
				return true
			}
		case f.affects(controller), f.atController: // the election for the second may not have settled
			return true
		case slices.Contains(voters, f.node):
			failed[f.node] = true
		}
	}
	return len(failed) > spare
}

// stoppedThroughout counts the voters whose processes have been stopped since before f began.
func stoppedThroughout(f *fault, voters []int, faults []*fault) (n int) {
	for _, other := range faults {
		isDown := other.kind.Uses == plan.Process && other.ended.IsZero()
		if isDown && other.began.Before(f.began) && slices.Contains(voters, other.node) {
			n++
		}
	}
	return n
}
