package zookeeper

import (
	"bytes"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A claim is the creation of an owner znode. One that meets another owner waits for the release, because
// a refusal costs a JVM consumer one of four attempts and all that it has claimed so far.

// claimTries bounds how often a claim that looked free and was refused is proposed again.
const claimTries = 5

// claim holds the claims of libraries that back off after a refusal. wvanbergen/kafka retries every
// second instead, and a hold would block the other partitions that share its session.
func (rq *requests) claim(h *parked) (isParked bool) {
	member, _ := rq.View.MemberOf(h.session, rq.name)
	h.reg, h.until = rq.live.regs[member], rq.deadline(h, ClaimBound)
	if !rq.holdsClaim(h) {
		rq.proposeRequest(h)
		return false
	}
	rq.park(&rq.claims, h)
	return true
}

func (rq *requests) holdsClaim(h *parked) bool {
	return h.partition >= 0 && h.reg.ok && h.reg.reg.Dialect != state.DialectWvanbergen && rq.View.GateOn(rq.name, state.GateClaim)
}

// claimSettled parks a claim again, or passes its outcome to observe and answers it.
func (rq *requests) claimSettled(h *parked, res *statepb.Result, observe func(h *parked, refused bool)) {
	rq.markPartitionDue(state.OwnersTopic(h.topic), h.partition)
	if res.Code == statepb.Code_NODE_EXISTS && h.req.Repeat {
		if path, own := ownClaim(rq.View, h.req.Command); own {
			res = &statepb.Result{Index: res.Index, Zxid: int64(rq.View.ZXID()), Path: path}
		}
	}
	if res.Code == statepb.Code_NODE_EXISTS && h.tries < claimTries {
		if _, waits := rq.blocked(h); waits {
			h.tries++
			rq.park(&rq.claims, h)
			return
		}
	}
	observe(h, res.Code == statepb.Code_NODE_EXISTS)
	switch res.Code {
	case statepb.Code_OK:
		rq.failures.claimGranted(h.session)
	case statepb.Code_NODE_EXISTS:
		rq.failures.claimFailed(h)
	}
	rq.answer(h, res)
}

// ownClaim reports whether an earlier attempt of the same claim created the owner znode.
func ownClaim(v *state.View, cmd *statepb.Command) (path string, own bool) {
	c := cmd.GetClaimOwner()
	z, ok := v.Owner(c.Group, c.Topic, c.Name)
	session := cmd.GetOrigin().GetSession()
	own = ok && session != 0 && id.SessionID(z.Stat.EphemeralOwner) == id.SessionID(session) && bytes.Equal(z.Data, c.Data)
	return state.GroupDir(c.Group) + "/owners/" + c.Topic + "/" + c.Name, own
}

// blocked reports whether a claim must wait, and for which session (0: not for a session).
func (rq *requests) blocked(h *parked) (by id.SessionID, waits bool) {
	if !rq.holdsClaim(h) {
		return 0, false
	}
	topic := state.OwnersTopic(h.topic)
	if rq.gen.row.HasViews() { // a partition in the member's view is free, and any other will not become so
		_, staged := rq.View.OffsetStaged(rq.name, topic, h.partition)
		return 0, staged
	}
	if has := rq.View.Holding(rq.name, topic, h.partition); has.ByMember() || has.Reserved != nil {
		return 0, true
	}
	if owner, ok := rq.View.Owner(rq.name, h.topic, h.req.Command.GetClaimOwner().Name); ok {
		by = owner.Stat.Session()
		// If both claims follow the same member list, the assignors disagree and no release will come.
		disputed := !rq.gen.overlaps && rq.gen.row != nil && !rq.gen.row.Complete && owner.Stat.Czxid > rq.gen.row.Zxid
		return by, by != 0 && by != h.session && !disputed
	}
	_, staged := rq.View.OffsetStaged(rq.name, topic, h.partition) // the member would read an undecided offset
	return 0, staged
}

// turnClaims grants what is free, the oldest claim first, and refuses what has waited too long.
func (rq *requests) turnClaims() {
	for _, h := range slices.Clone(rq.claims) {
		if h.until <= rq.Now {
			h.due = true
		}
		if !rq.takeDue(h) {
			rq.wakeForClaim(h)
			continue
		}
		by, waits := rq.blocked(h)
		taken := rq.inFlight.isTaken(rq.name, h.topic, h.partition)
		if !waits && !taken {
			rq.dropClaim(h)
			rq.inFlight.stopWaiting(h)
			rq.proposeRequest(h)
			continue
		}
		if by != 0 {
			rq.limitHandover(h)
		}
		if h.until <= rq.Now && rq.abortFor(h, &statepb.OwnedPartition{Topic: state.OwnersTopic(h.topic), Partition: h.partition}) {
			continue
		}
		if h.until <= rq.Now {
			rq.refuseClaim(h, "the partition was not released in time")
			continue
		}
		rq.wakeForClaim(h)
		h.waited = true
	}
}

// abortFor aborts the transactions with pending offsets for the given partitions, at most once per
// timed-out request, and reports whether it did. Their producers are members that have lost the
// partitions, so partitions that still have an owner are skipped.
func (rq *requests) abortFor(h *parked, of ...*statepb.OwnedPartition) bool {
	if h.aborts {
		return false
	}
	ended := map[string]bool{}
	for _, p := range of {
		has := rq.View.Holding(rq.name, p.Topic, p.Partition)
		t, staged := rq.View.OffsetStaged(rq.name, p.Topic, p.Partition)
		if !staged || ended[t.ID] || has.ByMember() || has.Owner != nil || has.Reserved != nil {
			continue
		}
		ended[t.ID] = true
		rq.Propose(t.Abort())
	}
	if len(ended) == 0 {
		return false
	}
	h.aborts, h.until = true, rq.Now+abortBound
	rq.sched.wake(h.until)
	return true
}

// wakeForClaim schedules a turn for the claim's deadline, and for when it becomes evidence of its
// member's assignor (see Groups.Claims).
func (rq *requests) wakeForClaim(h *parked) {
	rq.sched.wake(h.until)
	if evidenceAt := h.since + claimsQuiet; evidenceAt > rq.Now {
		rq.sched.wake(evidenceAt)
	}
}

func (rq *requests) dropClaim(h *parked) bool {
	i := slices.Index(rq.claims, h)
	if i >= 0 {
		rq.claims = slices.Delete(rq.claims, i, i+1)
	}
	return i >= 0
}

// refuseClaim responds with NODE_EXISTS, as ZooKeeper would have done immediately.
func (rq *requests) refuseClaim(h *parked, why string) {
	if !rq.dropClaim(h) {
		return
	}
	if member, ok := rq.View.MemberOf(h.session, rq.name); ok && h.reg.reg.Pattern != "static" && !rq.others.Share(rq.name) && rq.View.Holding(rq.name, h.topic, h.partition).ByMember() {
		rq.ExplainRefusal(rq.name, member, "its topic filter matches a topic of the group's Kafka-protocol members: to share that topic, use a filter in RE2 syntax")
	}
	rq.failures.claimFailed(h)
	rq.answer(h, &statepb.Result{Code: statepb.Code_NODE_EXISTS, Text: why})
}
