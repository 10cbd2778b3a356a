package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A broker with slow syncs learns of each change several syncs late, and its followers get longer to catch up. Beside
// a second event, that has the four consequences below. The exemption slowBroker accepts each only in its exact
// circumstances (docs/dev/design/partial-failures.md).

// stepDownSyncs is about how many syncs a node performs in series before it follows a new controller.
const stepDownSyncs = 6

// slowsSyncsOf reports whether the fault makes the syncs of this node slower than those of the others.
func (f *fault) slowsSyncsOf(node int) bool { return f.kind.leaves == slow && f.node == node && !f.All }

func (r *run) awaitsSlowReplicaLocked(p partitionID, wrote time.Time) bool {
	return awaitsSlowReplica(wrote, r.monitor.row(p).Replicas, r.monitor.successions(p), r.monitor.wonElections(), r.past)
}

// awaitsSlowReplica reports whether both a partition's leader and the controller have changed since its last write,
// while the syncs of one of its replicas stalled. That replica learns the leader only after it has stored the Raft term.
func awaitsSlowReplica(wrote time.Time, replicas []id.BrokerID, successions []succession, elections []election, faults []*fault) bool {
	return slices.ContainsFunc(faults, func(f *fault) bool {
		stallsReplica := f.Kind == "stall" && f.slowsSyncsOf(f.node) && slices.Contains(replicas, id.BrokerID(f.node))
		meanwhile := func(at time.Time) bool { return at.After(wrote) && f.overlaps(at, at) }
		leaderChanged := slices.ContainsFunc(successions, func(s succession) bool { return meanwhile(s.at) })
		controllerChanged := slices.ContainsFunc(elections, func(e election) bool { return meanwhile(e.at) })
		return stallsReplica && leaderChanged && controllerChanged
	})
}

// followsStaleWin reports whether the broker is fenced because it has won a Raft term that was already over. It sends
// its heartbeats to itself until it has stored the newer term.
func (p fenceProposal) followsStaleWin(faults []*fault) bool {
	return slices.ContainsFunc(faults, func(f *fault) bool {
		isSteppingDown := p.at.Sub(p.staleWin) <= stepDownSyncs*time.Duration(f.Delay)
		return f.slowsSyncsOf(p.broker) && f.overlaps(p.staleWin, p.staleWin) && isSteppingDown
	})
}

// passedToASlowFollower reports whether a leader that had inherited a record failed, and was succeeded by a
// follower whose syncs had been slow ever since the record was written.
func passedToASlowFollower(a ack, successions []succession, faults []*fault) bool {
	for i := 1; i < len(successions); i++ {
		// The heir is the leader that inherited the record, and next is its successor.
		heir, next := successions[i-1], successions[i]
		failsHeir := func(f *fault) bool {
			return f.node == heir.to && f.failsNode() && period{heir.at, next.at}.contains(f.began)
		}
		slowsNext := func(f *fault) bool {
			return f.slowsSyncsOf(next.to) && f.overlaps(a.at, a.at) && f.overlaps(next.at, next.at)
		}
		if heir.follows(a) && slices.ContainsFunc(faults, failsHeir) && slices.ContainsFunc(faults, slowsNext) {
			return true
		}
	}
	return false
}

// wasSlowAndStranded reports whether a leader acknowledged a record while its link dropped records and its syncs were
// slow. The second keeps its followers in the ISR for longer than lossAfter, and gets it demoted.
func wasSlowAndStranded(a ack, faults []*fault) bool {
	current := slices.DeleteFunc(slices.Clone(faults), func(f *fault) bool { return !f.overlaps(a.at, a.at) })
	isSlow := func(f *fault) bool { return f.slowsSyncsOf(a.broker) }
	return isStranded(a.broker, current) && slices.ContainsFunc(current, isSlow)
}
