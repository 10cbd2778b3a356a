package replication

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
)

// This file decides who leaves the ISR. A member that could stay, because it has all committed records,
// leaves only with the consent of stepaside.Decide.
// That weighs the fault against a tally of the other members, each Working, Impaired or Unknown. Its verdict is
// Go if enough of them work, Wait if the unknown ones might make up the number, and otherwise Stay.
//
// A demoted broker (state.View.Demoted) keeps replicating, but is in the ISR only while the partition
// needs it. Leaving takes more evidence than staying out, so a new leader that has not seen its
// followers yet changes nothing.

// remaining returns the ISR without the members that leave it.
//
// A leader whose own disk is hung removes nobody: it could not commit without them either, and
// one of them may have to replace it.
func (l *Leader) remaining(hw id.Offset) []id.BrokerID {
	isr := slices.Clone(l.ISR)
	if l.DiskHung {
		return isr
	}
	// The three passes go from the strongest reason to the weakest. Each decision sees the ISR that the
	// earlier ones have left.
	remove := func(leaves func(id.BrokerID, *Follower) bool) {
		for _, b := range l.Replicas {
			f := l.Followers[b]
			i := slices.Index(isr, b)
			isMember := f != nil && i >= 0
			if isMember && leaves(b, f) {
				isr = slices.Delete(isr, i, i+1)
			}
		}
	}
	// These leave even if the ISR falls below its minimum.
	remove(func(b id.BrokerID, f *Follower) bool { return l.lagging(b, f) || l.wouldLoseTooMuch(f, hw) })
	remove(func(b id.BrokerID, f *Follower) bool {
		if f.Unfit && max(f.Start, 0) < l.Unagreed {
			return true // reads wait for it to reach the inherited log start offset
		}
		// A member with an incomplete log leaves only if the ISR can spare it.
		lacksInherited := f.Leaving && f.HasFetched() && f.End < l.Took
		incomplete := f.Unfit || l.Lacks(b) || lacksInherited
		return incomplete && len(isr) > l.MinISR
	})
	// These have all committed records, and leave only if the others can do their work.
	remove(func(b id.BrokerID, f *Follower) bool {
		fault, found := l.faultOf(b, f)
		return found && l.mayLeave(b, fault, isr, hw) == stepaside.Go
	})
	return isr
}

// faultOf returns the fault for which a follower would leave the ISR. The log of a demoted one must
// have matched the leader's, or it might be longer.
func (l *Leader) faultOf(b id.BrokerID, f *Follower) (_ stepaside.Fault, found bool) {
	switch {
	case f.failed:
		return stepaside.FailedDisk, true
	case f.cannotWrite():
		return stepaside.FullDisk, true
	}
	return stepaside.SlowDisk, f.HasFetched() && l.demoted(b)
}

// demoted reports whether b is demoted, and no reassignment waits for it.
func (l *Leader) demoted(b id.BrokerID) bool {
	return l.View.Demoted(b) && !slices.Contains(l.Target, b)
}

// keepsOut reports whether b is demoted, and isr is not known to need it.
func (l *Leader) keepsOut(b id.BrokerID, isr []id.BrokerID) bool {
	return l.demoted(b) && l.mayLeave(b, stepaside.SlowDisk, isr, l.Took) != stepaside.Stay
}

// mayLeave decides whether the other members of isr can do without b.
func (l *Leader) mayLeave(b id.BrokerID, fault stepaside.Fault, isr []id.BrokerID, hw id.Offset) stepaside.Verdict {
	others := l.othersThan(b, fault, isr, hw)
	return stepaside.Decide(stepaside.Situation{
		Fault: fault, Action: stepaside.LeaveISR, MinISR: l.MinISR, Others: others})
}

// othersThan counts the members of isr that would remain without b. A follower works if it can write,
// is not shutting down, and is known to have all committed and inherited records.
func (l *Leader) othersThan(b id.BrokerID, fault stepaside.Fault, isr []id.BrokerID, hw id.Offset) stepaside.Tally {
	takesWrites := !l.Stopping && !l.CannotWrite
	// The reads and deletions that a failed replica would block need no free space.
	readsSuffice := fault == stepaside.FailedDisk
	leaderWorks := !l.DiskHung && (readsSuffice || takesWrites)
	var others stepaside.Tally
	for _, member := range isr {
		switch f := l.Followers[member]; {
		case member == b: // not counted
		case member == l.Self.Broker && leaderWorks:
			others.Add(stepaside.Working)
		case f == nil || f.Leaving || f.Stopping: // nil is a leader that does not work
			others.Add(stepaside.Impaired)
		case f.HasFetched() && f.End >= max(hw, l.Took):
			others.Add(stepaside.Working)
		default:
			others.Add(stepaside.Unknown)
		}
	}
	return others
}

// AwaitsDemoted reports whether b, which is shutting down, should wait for a demoted follower to take its
// place in the ISR. It should if the partition would otherwise have no leader, or too few replicas in sync.
func (l *Leader) AwaitsDemoted(b id.BrokerID) bool {
	canJoin := func(replica id.BrokerID) bool {
		f := l.Followers[replica]
		works := f != nil && !f.Leaving && !f.Stopping
		keptOut := l.View.Demoted(replica) && !slices.Contains(l.ISR, replica)
		return works && keptOut
	}
	if !slices.Contains(l.ISR, b) || !slices.ContainsFunc(l.Replicas, canJoin) {
		return false
	}
	members := l.othersThan(b, stepaside.Shutdown, l.ISR, 0)
	// Members that the leader has not seen yet will work soon, or be fenced. Only the follower is awaited.
	others := stepaside.Tally{Working: members.Working + members.Unknown, Unknown: 1}
	dependsOnFollower := func(action stepaside.Action) bool {
		s := stepaside.Situation{Fault: stepaside.Shutdown, Action: action, MinISR: l.MinISR, Others: others}
		return stepaside.Decide(s) == stepaside.Wait
	}
	return dependsOnFollower(stepaside.Transfer) || dependsOnFollower(stepaside.LeaveISR)
}
