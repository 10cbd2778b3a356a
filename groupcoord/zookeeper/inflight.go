package zookeeper

import (
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// inFlight indexes the unanswered requests and proposals of all groups.
//
// Invariant: taken counts exactly the claims in proposing.
type inFlight struct {
	proposing    map[core.RequestID]*parked // requests whose command is being proposed
	taken        map[claimKey]int           // number of claims being proposed per partition
	waiting      map[id.SessionID]*parked   // the parked request of each session; at most one
	ownProposals map[core.RequestID]string  // the group of each of the coordinator's own proposals
	arrivals     int                        // requests received in this term
}

func newInFlight() inFlight {
	return inFlight{
		proposing:    map[core.RequestID]*parked{},
		taken:        map[claimKey]int{},
		waiting:      map[id.SessionID]*parked{},
		ownProposals: map[core.RequestID]string{},
	}
}

// nextOrder numbers an arriving request.
func (f *inFlight) nextOrder() int {
	f.arrivals++
	return f.arrivals
}

func (f *inFlight) beginOwnProposal(r core.RequestID, group string) { f.ownProposals[r] = group }

func (f *inFlight) endOwnProposal(r core.RequestID) (group string, ok bool) {
	group, ok = f.ownProposals[r]
	delete(f.ownProposals, r)
	return group, ok
}

func (f *inFlight) beginProposal(h *parked) {
	f.proposing[h.req.ID] = h
	if h.gate == state.GateClaim {
		f.taken[h.claimKey()]++
	}
}

func (f *inFlight) endProposal(h *parked) {
	delete(f.proposing, h.req.ID)
	if h.gate != state.GateClaim {
		return
	}
	k := h.claimKey()
	f.taken[k]--
	if f.taken[k] <= 0 {
		delete(f.taken, k)
	}
}

func (f *inFlight) isProposing(group string) bool {
	for _, h := range f.proposing {
		if h.group == group {
			return true
		}
	}
	return false
}

// isTaken reports whether another claim of a partition is under way.
func (f *inFlight) isTaken(group, topic string, partition int32) bool {
	return f.taken[claimKey{group, topic, partition}] > 0
}

// startWaiting records a session's parked request. An OffsetFetch has no session, and is not recorded.
func (f *inFlight) startWaiting(h *parked) {
	if h.session != 0 {
		f.waiting[h.session] = h
	}
}

func (f *inFlight) stopWaiting(h *parked) {
	if f.waiting[h.session] == h {
		delete(f.waiting, h.session)
	}
}
