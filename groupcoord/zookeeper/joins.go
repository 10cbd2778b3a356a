package zookeeper

import (
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A join is the write of a consumer's registration. It can be parked (its response deferred) twice: before
// the write, while it is incompatible with the group, and after it, until a generation includes the member.
// The consumer reads the member list next, and must find itself there.
//
// A generation (gen) is the published snapshot of members and topics that consumers read, and live has the current
// registrations. A dialect is a client library, and a family is a set of dialects whose assignments are compatible.
// A request's gate names what it waits for: GateDialect is the first wait, and GateBarrier the second.

// join admits a registration, or parks it if it is incompatible.
func (rq *requests) join(h *parked) (isParked bool) {
	if rq.rejectionReason(h) != "" {
		h.gate = state.GateDialect
		rq.park(&rq.incompatible, h)
		return true
	}
	rq.admit(h)
	return false
}

// joinSettled answers a failed registration, and parks a stored one for recheckJoins.
func (rq *requests) joinSettled(h *parked, res *statepb.Result) {
	if res.Code == statepb.Code_NODE_EXISTS {
		// The client has had no response to its own znode if its node repeats the request, or if the first
		// request still waits for its generation.
		own, isOwn := rq.alreadyRegistered(h)
		if isOwn && (h.req.Repeat || rq.awaitsGeneration(h)) {
			res = own
		}
	}
	if res.Code != statepb.Code_OK {
		rq.Do(core.Action{Request: h.req.ID, Reply: res})
		return
	}
	inMulti := h.proposal.GetTick() != nil // see Groups.Request
	if inMulti && h.reg.ok {
		pending := pendingJoin{h.memberID, h.reg.reg.Dialect.Family(), rq.Now + pendingJoinTimeout}
		rq.pendingJoins = append(rq.pendingJoins, pending)
	}
	h.result = res
	h.gate = state.GateBarrier
	rq.park(&rq.joins, h)
}

// pendingJoin is an admitted registration whose multi may still be in flight. It times out, because
// the coordinator is not notified if the multi fails.
type pendingJoin struct {
	memberID, family string
	until            time.Duration
}

// pendingJoinTimeout covers a multi that still waits for a claim, yet ends before the registrations
// that it blocks are rejected.
const pendingJoinTimeout = ClaimBound + time.Second

// expirePendingJoins drops the pending joins that have timed out. The list is in the order of their deadlines.
func (rq *requests) expirePendingJoins() {
	rq.pendingJoins = slices.DeleteFunc(rq.pendingJoins, func(x pendingJoin) bool { return x.until <= rq.Now })
	if len(rq.pendingJoins) > 0 {
		rq.sched.wake(rq.pendingJoins[0].until)
	}
}

// alreadyRegistered returns a successful result if the create was already applied, through an
// earlier coordinator or an earlier connection of the session.
func (rq *requests) alreadyRegistered(h *parked) (*statepb.Result, bool) {
	b := h.req.Command.GetCreateZnode()
	if b == nil {
		return nil, false
	}
	z, ok := rq.View.Znode(b.Path)
	if !ok || !wasCreatedBy(z, h.session, b.Data) {
		return nil, false
	}
	return &statepb.Result{Path: b.Path, Zxid: int64(rq.View.ZXID()), Index: uint64(rq.View.Index())}, true
}

// awaitsGeneration reports whether a generation has yet to include the member's current registration,
// and will do so.
func (rq *requests) awaitsGeneration(h *parked) bool {
	z, ok := rq.registrationZnode(h.memberID)
	switch {
	case !ok:
		return false // it was deleted, or its multi has yet to be proposed
	case id.SessionID(z.Stat.EphemeralOwner) != h.session:
		return false // another session has the member ID
	case !rq.usesGenerations():
		return false
	}
	p := rq.live.registration(h.memberID, z)
	if !p.ok {
		return false // invalid registrations are never published
	}
	return rq.gen.publishedKey(h.memberID) != p.subscriptionKey
}

// expectReturn remembers a member whose session has expired. Only the latest ones are kept; see
// mustStopFetching for their use.
func (rq *requests) expectReturn(memberID string) {
	const maxExpired = 100
	rq.expired = append(rq.expired[max(0, len(rq.expired)+1-maxExpired):], memberID)
}

// recheckJoins answers the stored registrations that need not or cannot wait any longer.
func (rq *requests) recheckJoins() {
	rq.joins = slices.DeleteFunc(rq.joins, func(h *parked) bool {
		keepsWaiting := rq.recheckJoin(h)
		if keepsWaiting {
			h.waited = !rq.mode.coordinated // a first member view takes only one more log entry
			return false
		}
		rq.expired = slices.DeleteFunc(rq.expired, func(memberID string) bool { return memberID == h.memberID })
		rq.answer(h, h.result)
		return true
	})
}

// recheckJoin reports whether a stored registration stays parked, and if so schedules its next check.
func (rq *requests) recheckJoin(h *parked) (keepsWaiting bool) {
	isDue := rq.takeDue(h)
	switch {
	case isDue && !rq.awaitsGeneration(h):
		return false
	case h.until <= rq.Now && rq.mustStopFetching(h):
		return false
	}
	return rq.mayStayParked(h)
}

// mustStopFetching reports whether a join cannot wait for Kafka-protocol members. A JVM or kafka-node consumer that
// returns after an expiry fetches its former partitions until it gets the response. Its node delays its read of the
// partitions instead.
func (rq *requests) mustStopFetching(h *parked) bool {
	isReturning := h.reg.jvmFormat && slices.Contains(rq.expired, h.memberID)
	return isReturning && rq.kafkaMemberCount() > 0
}

// rejectionReason returns why a registration cannot be admitted, or "". Either its assignor is
// incompatible with the current members' or the metadata is full.
func (rq *requests) rejectionReason(h *parked) string {
	if !h.reg.ok {
		return ""
	}
	if why := cmp.Or(rq.checkFilterSpace(h), rq.kafkaMembers.ConsumerRefusal(rq.name, h.memberID, h.reg.reg)); why != "" {
		return why
	}
	if rq.View.GateOn(rq.name, state.GateDialect) && rq.meetsOtherFamily(h) {
		return "the group has members from another library with an incompatible assignment algorithm"
	}
	return ""
}

// meetsOtherFamily reports whether another member, registered or about to be, uses a library that computes
// a different assignment.
func (rq *requests) meetsOtherFamily(h *parked) bool {
	family := h.reg.reg.Dialect.Family()
	registered := len(rq.live.want.members) - rq.live.families[family]
	if own := rq.live.regs[h.memberID]; own.ok && own.reg.Dialect.Family() != family {
		registered-- // this join replaces that registration
	}
	if registered > 0 {
		return true
	}
	conflicts := func(memberID, itsFamily string) bool { return memberID != h.memberID && itsFamily != family }
	for _, pending := range rq.pendingJoins {
		if conflicts(pending.memberID, pending.family) {
			return true
		}
	}
	for _, other := range rq.inFlight.proposing {
		isJoinOfGroup := other.group == rq.name && other.gate == "" // a join has no gate while it is proposed
		if isJoinOfGroup && other.reg.ok && conflicts(other.memberID, other.reg.reg.Dialect.Family()) {
			return true
		}
	}
	return false
}

// recheckIncompatible admits parked registrations once the conflict is gone, and rejects them when the
// wait ends. Old clients retry a rejection immediately and forever, so the wait keeps them from
// spinning.
func (rq *requests) recheckIncompatible() {
	for _, h := range slices.Clone(rq.incompatible) {
		why := rq.rejectionReason(h)
		wouldWait := why != "" && rq.Now < h.since+CompleteWithin
		keepsWaiting := wouldWait && rq.mayStayParked(h)
		if keepsWaiting {
			h.waited = true
			rq.sched.wake(h.since + CompleteWithin)
			continue
		}
		i := slices.Index(rq.incompatible, h)
		rq.incompatible = slices.Delete(rq.incompatible, i, i+1)
		if why == "" {
			rq.inFlight.stopWaiting(h)
			h.gate = ""
			rq.admit(h)
			continue
		}
		rq.ExplainRefusal(rq.name, h.memberID, why)
		rq.answer(h, &statepb.Result{Code: statepb.Code_NODE_EXISTS, Text: why})
	}
}
