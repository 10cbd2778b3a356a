package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// A leader acknowledges acks=1 alone only while nobody may replace it (docs/dev/design/acks1.md). Such a record may
// therefore be lost only if the leader fails, or if its successor could not fetch it.

const (
	// A fault excuses the records from lossBefore before its beginning until lossAfter after it. The
	// second covers the time to detect a hung disk or a bad link.
	lossBefore = 5 * time.Second
	lossAfter  = 15 * time.Second
	// isolatedLease is the manual's 1.5 s for which an isolated leader acknowledges records, with a margin.
	isolatedLease = 2 * time.Second
	// aftermath is how long after its end the fault of a disk may still fail a log.
	aftermath = 4 * time.Second
	// fullDiskPause is how long a disk rejects records after space was freed (docs/dev/design/replication.md).
	fullDiskPause = 10 * time.Second
)

// acksOneExemption returns why a record that was acknowledged with acks=1 may be lost, or none.
// checkLosses calls it for each record that the final read lacks. The first exemption that applies is returned.
func (r *run) acksOneExemption(p *probe, a ack) exemption {
	excuse := mayLose(a, r.Config.slack(), r.past)
	successions := r.monitor.successions(p.partitionID)
	switch {
	case excuse != none:
		return excuse
	case passedAcrossABridge(a, r.Config.slack(), successions, r.monitor.wonElections(), r.past):
		return followersImpaired
	case passedToAFaultyBroker(a, successions, r.past):
		return faultySuccessor
	case passedToASlowFollower(a, successions, r.past), wasSlowAndStranded(a, r.past):
		return slowBroker
	}
	return none
}

// mayLose returns how the faults of the leader excuse the loss of a record that it acknowledged.
func mayLose(a ack, slack time.Duration, faults []*fault) exemption {
	copiedBy := copyDeadline(a, faults)
	for _, f := range faults {
		isFailure := func(other *fault) bool {
			return !other.kind.orderly && other.overlaps(f.began.Add(-partialBound), f.ended)
		}
		switch {
		// The fault hit another node, began after the followers had to have the record, or was known to the
		// leader.
		case !f.affects(a.broker) || f.began.After(copiedBy) || !f.mayBeUnnoticed(a, slack):
		case f.failsNode() && !f.began.After(a.at.Add(lossBefore)):
			return leaderFailed
		// A failure later than lossBefore gets here only because copyDeadline has extended the time.
		case f.failsNode() || f.blocksAllFetches():
			return followersImpaired
		case f.Kind == "restart" && slices.ContainsFunc(faults, isFailure):
			return stopBesideFailure
		}
	}
	return none
}

// copyDeadline returns when the followers must have a record. The time during which another node was impaired, or
// the leader's link dropped records, does not count towards lossBefore.
func copyDeadline(a ack, faults []*fault) time.Time {
	impaired := func(f *fault) bool { return f.node != a.broker && f.leaves != working || f.Kind == "mtu" }
	copiedBy := a.at.Add(lossBefore)
	for _, f := range faults { // in the order of their beginning
		copyTime := lossBefore
		if f.Kind == "full" {
			copyTime += fullDiskPause
		}
		if impaired(f) && f.overlaps(a.at, copiedBy) && f.ended.Add(copyTime).After(copiedBy) {
			copiedBy = f.ended.Add(copyTime)
		}
	}
	return copiedBy
}

// failsNode reports whether the fault can stop a process or a log without warning.
func (f *fault) failsNode() bool { return f.kind.leaves == stopped || f.mayCauseExit(f.node) }

// blocksAllFetches reports whether the fault can keep a running leader's records from all its followers.
func (f *fault) blocksAllFetches() bool {
	impairsAllLinks := f.kind.Links != plan.NoLinks && !f.kind.hasPeer() && !f.kind.orderly
	return impairsAllLinks || f.Kind == "hung-reads"
}

// mayBeUnnoticed reports whether a leader can acknowledge a record alone although this fault gets it replaced.
func (f *fault) mayBeUnnoticed(a ack, slack time.Duration) bool {
	lingers := aftermath
	switch {
	case f.kind.Uses == plan.Process && !f.kind.orderly: // a process that resumes or restarts needs a new lease
		return !a.sent.After(f.began)
	case f.Kind == "cut":
		return a.sent.Sub(f.began) <= isolatedLease
	case f.kind.Links != plan.NoLinks: // the old lease may outlast the fault, and delayed packets may renew it
		lingers = isolatedLease + f.packetDelay()
	case f.Kind == "full":
		lingers += fullDiskPause
	}
	isOver := !f.ended.IsZero() && a.sent.Sub(f.ended) > lingers
	return !isOver && a.at.Sub(f.began) <= lossAfter+slack
}

// passedAcrossABridge reports whether the partition passed to a node that a bridge kept from fetching a record. The
// leader cannot know of that for lossAfter after the bridge began, or after that node became the controller. A third
// node relays the final fetch, so the loss needs a second fault in the episode.
func passedAcrossABridge(a ack, slack time.Duration, successions []succession, elections []election, faults []*fault) bool {
	successor, copiedBy := successorOf(a, successions), copyDeadline(a, faults)
	wonRecently := func(e election) bool {
		return e.winner == successor && period{e.at, e.at.Add(lossAfter + slack)}.contains(a.at)
	}
	return slices.ContainsFunc(faults, func(f *fault) bool {
		isBetweenBoth := f.affects(a.broker) && f.affects(successor) // only a bridge affects two nodes
		isUnnoticed := f.mayBeUnnoticed(a, slack) || f.overlaps(a.sent, a.at) && slices.ContainsFunc(elections, wonRecently)
		mayStopRelay := func(other *fault) bool { return other != f && other.Episode == f.Episode }
		return isBetweenBoth && !f.began.After(copiedBy) && isUnnoticed && slices.ContainsFunc(faults, mayStopRelay)
	})
}
