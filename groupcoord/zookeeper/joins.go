package zookeeper

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// join admits a registration, or parks it if it is incompatible. joinSettled then holds the
// response until a generation includes the member.
func (rq *requests) join(h *parked) (isParked bool) {
	if rq.rejectionReason(h) != "" {
		h.gate = state.GateDialect
		rq.park(&rq.incompatible, h)
		return true
	}
	rq.admit(h)
	return false
}

func (rq *requests) joinSettled(h *parked, res *statepb.Result) {
	if res.Code == statepb.Code_NODE_EXISTS {
		// A repeated create by the same session joins the pending one.
		if own, ok := rq.alreadyRegistered(h); ok && (h.req.Repeat || !rq.isShown(h)) {
			res = own
		}
	}
	if res.Code != statepb.Code_OK {
		rq.Do(core.Action{Request: h.req.ID, Reply: res})
		return
	}
	if h.proposal.GetTick() != nil && h.reg.ok {
		rq.pendingJoins = append(rq.pendingJoins, pendingJoin{h.memberID, h.reg.reg.Dialect.Family(), rq.Now + pendingJoinTimeout})
	}
	h.result, h.gate = res, state.GateGenerations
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

func (rq *requests) turnPendingJoins() {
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
	if !ok || h.session == 0 || id.SessionID(z.Stat.EphemeralOwner) != h.session || !bytes.Equal(z.Data, b.Data) {
		return nil, false
	}
	return &statepb.Result{Path: b.Path, Zxid: int64(rq.View.ZXID()), Index: uint64(rq.View.Index())}, true
}

// isShown reports whether the published generation includes the member's current registration, or
// waiting for that is pointless.
func (rq *requests) isShown(h *parked) bool {
	z, ok := rq.View.Znode(state.GroupDir(rq.name) + "/ids/" + h.memberID)
	if !ok || id.SessionID(z.Stat.EphemeralOwner) != h.session || !rq.showsGenerations() {
		return true // deleted, owned by another session, or generations are off
	}
	p := rq.live.registration(h.memberID, z)
	if !p.ok {
		return true // invalid registrations are never published
	}
	return rq.gen.shownKey(h.memberID) == p.key
}

// expectReturn remembers a member whose session has expired.
func (rq *requests) expectReturn(memberID string) {
	const maxExpired = 100
	rq.expired = append(rq.expired[max(0, len(rq.expired)+1-maxExpired):], memberID)
}

func (rq *requests) turnJoins() {
	rq.joins = slices.DeleteFunc(rq.joins, func(h *parked) bool {
		// A returning JVM consumer fetches its former partitions until this response. Its node holds its
		// read of the partitions instead.
		mustStopFetching := h.until <= rq.Now && h.reg.jvmFormat && rq.kafkaMembers() > 0 && slices.Contains(rq.expired, h.memberID)
		if (!rq.takeDue(h) || !rq.isShown(h)) && !mustStopFetching && rq.mayHold(h) {
			h.waited = !rq.mode.coordinated // a first view takes only one more log entry
			return false
		}
		rq.expired = slices.DeleteFunc(rq.expired, func(memberID string) bool { return memberID == h.memberID })
		rq.answer(h, h.result)
		return true
	})
}

// rejectionReason returns why a registration cannot be admitted, or "". Either its assignor is
// incompatible with the current members' or the metadata is full.
func (rq *requests) rejectionReason(h *parked) string {
	if !h.reg.ok {
		return ""
	}
	if why := cmp.Or(rq.checkFilterSpace(h), rq.others.Refuse(rq.name, h.memberID, h.reg.reg)); why != "" {
		return why
	}
	if !rq.View.GateOn(rq.name, state.GateDialect) {
		return ""
	}
	mine, others := h.reg.reg.Dialect.Family(), len(rq.live.want.members)
	others -= rq.live.families[mine]
	if own := rq.live.regs[h.memberID]; own.ok && own.reg.Dialect.Family() != mine {
		others--
	}
	other := others > 0 || slices.ContainsFunc(rq.pendingJoins, func(x pendingJoin) bool { return x.memberID != h.memberID && x.family != mine })
	for _, a := range rq.inFlight.proposing {
		if a.group == rq.name && a.gate == "" && a.memberID != h.memberID && a.reg.ok && a.reg.reg.Dialect.Family() != mine {
			other = true
		}
	}
	if other {
		return "the group has members from another library with an incompatible assignment algorithm"
	}
	return ""
}

// turnIncompatible admits parked registrations once the conflict is gone, and rejects them when the
// hold ends. Old clients retry a rejection immediately and forever, so the hold keeps them from
// spinning.
func (rq *requests) turnIncompatible() {
	for _, h := range slices.Clone(rq.incompatible) {
		why := rq.rejectionReason(h)
		if why != "" && rq.Now < h.since+CompleteWithin && rq.mayHold(h) {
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
