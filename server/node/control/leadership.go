package control

import (
	"context"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

// These functions decide from a survey (survey.go) when the Raft leader hands over, and to which voter.
// A member coordinates if it is a broker whose client ports are open, and is Whole if it has lost no
// committed entries. It is slow while the cluster has demoted it for its disk.

// yieldForSlowDisk transfers this node's partitions, and then Raft leadership. A new term costs the node
// about six syncs, in which it applies no entry. It would not fetch from partition leaders that were
// elected meanwhile, and their producers would wait for it.
func (q *Quorum) yieldForSlowDisk(ctx context.Context, next raftmeta.Server) error {
	if q.cfg.YieldPartitions != nil {
		q.cfg.YieldPartitions(ctx, q.view())
	}
	q.cfg.Log.Warn("transferring Raft leadership because this node's disk is slow", "next", next.ID)
	return q.cfg.Raft.TransferTo(ctx, next)
}

// betterConnectedLeader decides whether the leader, self, should step down. stays is false if self
// is unreachable from a majority or at its advertised address (!found), while another voter is
// reached by more voters and itself reaches a majority.
//
// next is the best-connected such voter, with ties going to one that serves clients. While a
// majority still reaches self, next is nil until one serves, because any other would transfer
// leadership back (readySuccessor).
func betterConnectedLeader(self id.DirectoryID, found bool, surveyed []*memberStatus) (next *memberStatus, stays bool) {
	vs := voters(surveyed)
	reachingSelf := reaching(vs, self)
	reached := reachingSelf > len(vs)/2
	switch {
	case found && reached:
		return nil, true
	case !found:
		reachingSelf = 1 // itself
	}
	stays = true
	for _, v := range vs {
		n := reaching(vs, v.ID)
		if v.ID == self || n <= reachingSelf || !v.reachesMajority(vs) {
			continue
		}
		stays = false
		if reached && !v.Serves {
			continue
		}
		switch {
		case next == nil, n > reaching(vs, next.ID):
			next = v
		case n == reaching(vs, next.ID) && v.Serves && !next.Serves:
			next = v
		}
	}
	return next, stays
}

// readySuccessor returns a voter that could take over immediately if clients cannot reach the
// coordinators on the leader, self, or if its disk is slow and the other voters can commit without it.
// Otherwise it returns nil.
func readySuccessor(self id.DirectoryID, surveyed []*memberStatus) *memberStatus {
	vs := voters(surveyed)
	// Without its own survey result, the leader has no evidence against itself.
	keepsLeadership := func(v *memberStatus) bool {
		yieldsForDisk := v.slow && canSpareSlowVoter(v.ID, vs)
		isSuitable := v.coordinates() && !yieldsForDisk
		return v.ID == self && (isSuitable || !v.answers)
	}
	if slices.ContainsFunc(vs, keepsLeadership) {
		return nil
	}
	isOnlySlow := slices.ContainsFunc(vs, func(v *memberStatus) bool { return v.ID == self && v.coordinates() })
	for _, v := range vs {
		if isOnlySlow && v.isCutOffFromABroker(surveyed) {
			continue // slow commits do less harm
		}
		connected := reaching(vs, v.ID) > len(vs)/2 && v.reachesMajority(vs)
		if v.ID != self && v.coordinates() && v.Whole && connected {
			return v
		}
	}
	return nil
}

// canSpareSlowVoter reports whether a majority of the voters, vs, works without the slow one. If not, a
// transfer gains nothing, because every commit still waits for the slow disk. The election would wait
// for it too, and all leases would expire meanwhile.
func canSpareSlowVoter(slow id.DirectoryID, vs []*memberStatus) bool {
	s := stepaside.Situation{Fault: stepaside.SlowDisk, Action: stepaside.Withdraw, Voters: len(vs)}
	for _, v := range vs {
		switch {
		case v.ID == slow:
		case v.live && v.answers:
			s.Others.Add(stepaside.Working)
		default:
			s.Others.Add(stepaside.Unknown)
		}
	}
	return stepaside.Decide(s) == stepaside.Go
}
