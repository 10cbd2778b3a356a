package zookeeper

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file has what all parked requests share: their lists, their response and their statistics. The rules
// for each kind are in joins.go, claims.go and offsets.go. A request is due if something that it waits for has
// changed. An evaluation normally rechecks only those, and the ones whose deadline has passed.

// requests keeps the requests whose responses are deferred ("parked"): a registration until its generation is
// published (joins.go), a claim until the partition is free (claims.go), and an offset read until the previous owner
// has committed (offsets.go). When the wait reaches its limit (limits.go), the client gets ZooKeeper's response, which
// for a claim of another member's partition is NODE_EXISTS. Requests of unknown client libraries are never parked.
// Each kind of wait is a state.Gate, which can be disabled per group.
//
// Invariants: each list is in arrival order, a request is in at most one list or else being proposed
// (inFlight), and every parked request has an evaluation scheduled.
type requests struct {
	scope
	sched    *schedule
	live     *membership
	gen      *generation
	mode     *mode
	failures *failures

	joins              []*parked              // stored registrations that await their generation
	claims             []*parked              // wait for a partition's release
	reads              []*parked              // wait for the previous owner's commit
	incompatible       []*parked              // registrations that have a rejectionReason
	pendingJoins       []pendingJoin          // admitted in a multi, which the client's node proposes
	expired            []string               // the members whose sessions expired last
	filterPendingUntil time.Duration          // a wildcard registration may be in flight until then
	used               map[state.Gate]gateUse // for the generation's history entry
	handoverEnds       time.Duration          // see limitHandover; 0: no request has waited in this generation
}

// parked is a request whose response is deferred.
type parked struct {
	req     core.Request
	gate    state.Gate
	group   string
	session id.SessionID  // 0 if the request has no ZooKeeper session
	since   time.Duration // arrival at the first coordinator
	until   time.Duration // deadline
	order   int           // of arrival

	proposal   *statepb.Command // proposed once the request is unblocked
	memberID   string           // of a join
	reg        parsed           // what a join registers, or the registration of a claim's member
	result     *statepb.Result  // of a stored join
	topic      string           // of a claim, as in its path
	partition  int32
	tries      int  // see claimTries
	due        bool // may be unblocked: recheck in the next evaluation
	waited     bool // it was not answered at once
	hasAborted bool // abortFor has already aborted the blocking transactions
}

// gateUse is the number and total duration of a gate's waits in one generation.
type gateUse struct {
	n     int
	total time.Duration
}

// claimKey is a partition that a claim names.
type claimKey struct {
	group, topic string
	partition    int32
}

func (h *parked) claimKey() claimKey { return claimKey{h.group, h.topic, h.partition} }

// park inserts a request into list in arrival order.
func (rq *requests) park(list *[]*parked, h *parked) {
	i, _ := slices.BinarySearchFunc(*list, h, func(a, b *parked) int { return a.order - b.order })
	*list = slices.Insert(*list, i, h)
	h.due = true
	rq.inFlight.startWaiting(h)
}

// admit proposes a registration, reserving metadata space if it has a filter.
func (rq *requests) admit(h *parked) {
	rq.reserveFilterSpace(&h.reg)
	rq.proposeRequest(h)
}

func (rq *requests) proposeRequest(h *parked) {
	rq.inFlight.beginProposal(h)
	rq.Do(core.Action{Request: h.req.ID, Propose: h.proposal})
}

// answer ends a parked request.
func (rq *requests) answer(h *parked, res *statepb.Result) {
	rq.inFlight.stopWaiting(h)
	rq.failures.answered(h.session)
	rq.recordWait(h)
	res.Index = max(res.Index, uint64(rq.View.Index())) // the client's node must first catch up to this view
	rq.Do(core.Action{Request: h.req.ID, Reply: res})
}

// takeDue reports whether this evaluation must recheck a parked request, and clears its due flag.
func (rq *requests) takeDue(h *parked) bool {
	if !h.due && !rq.sched.rechecksAll {
		return false
	}
	h.due = false
	rq.cost.Looked++
	return true
}

// markMemberDue flags a member's parked requests after its registration changed.
func (rq *requests) markMemberDue(memberID string, session id.SessionID) {
	for _, h := range rq.joins {
		if h.memberID == memberID {
			h.due = true
		}
	}
	for _, list := range [][]*parked{rq.claims, rq.reads} {
		for _, h := range list {
			if h.session == session {
				h.due = true
			}
		}
	}
}

// markPartitionDue flags the claims and offset reads that wait for a partition.
func (rq *requests) markPartitionDue(topic string, partition int32) {
	for _, h := range rq.claims {
		if h.partition == partition && state.OwnersTopic(h.topic) == topic {
			h.due = true
		}
	}
	matches := func(p *statepb.OwnedPartition) bool {
		return p.Partition == partition && state.OwnersTopic(p.Topic) == topic
	}
	for _, h := range rq.reads {
		h.due = h.due || slices.ContainsFunc(h.req.Command.GetAwaitOffsets().GetPartitions(), matches)
	}
}

// recordWait adds a request's time parked to the statistics.
func (rq *requests) recordWait(h *parked) {
	if !h.waited {
		return
	}
	u := rq.used[h.gate]
	held := rq.Now - h.since
	rq.used[h.gate] = gateUse{u.n + 1, u.total + held}
	rq.Do(core.Action{Count: &core.Count{Gate: string(h.gate), Held: held}})
}

// cancel drops a parked request, and reports whether it was one of this group.
func (rq *requests) cancel(r core.RequestID) bool {
	for _, list := range []*[]*parked{&rq.joins, &rq.claims, &rq.reads, &rq.incompatible} {
		i := slices.IndexFunc(*list, func(h *parked) bool { return h.req.ID == r })
		if i < 0 {
			continue
		}
		h := (*list)[i]
		*list = slices.Delete(*list, i, i+1)
		rq.inFlight.stopWaiting(h)
		rq.recordWait(h)
		return true
	}
	return false
}

func (rq *requests) isEmpty() bool {
	return len(rq.joins)+len(rq.claims)+len(rq.reads)+len(rq.incompatible)+len(rq.pendingJoins) == 0
}

// resetHandover gives a new generation its own handover window.
func (rq *requests) resetHandover() { rq.handoverEnds = 0 }

// takeGateUse summarizes and resets the generation's statistics of waits.
func (rq *requests) takeGateUse() []string {
	var out []string
	for gate, u := range rq.used {
		out = append(out, fmt.Sprintf("%s %dx, %d ms", gate, u.n, u.total.Milliseconds()))
	}
	slices.Sort(out)
	clear(rq.used)
	return out
}
