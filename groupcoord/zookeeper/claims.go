package zookeeper

import (
	"bytes"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A claim is the creation of an owner znode, by which a consumer takes a partition. ZooKeeper refuses it at
// once if the znode exists. Here it is parked (its response is deferred) until the owner releases the
// partition, because a refusal costs a JVM consumer one of four attempts and all that it has claimed so far.
//
// This file only chooses when to propose a claim. Whether it succeeds is decided when it is applied.
//
// gen.row is the published generation: the snapshot of members and topics from which consumers compute their claims.
// With member views, each consumer sees only the partitions that the coordinator has given it. An offset is staged
// while the transaction that commits it is open.

// claimTries bounds how often a claim that looked free and was refused is proposed again.
const claimTries = 5

// claim proposes a claim, or parks it for recheckClaims.
func (rq *requests) claim(h *parked) (isParked bool) {
	member, _ := rq.View.MemberOf(h.session, rq.name)
	h.reg = rq.live.regs[member]
	h.until = rq.deadline(h, ClaimBound)
	if !rq.mayParkClaim(h) {
		rq.proposeRequest(h)
		return false
	}
	rq.park(&rq.claims, h)
	return true
}

// mayParkClaim reports whether a claim comes from a library that backs off after a refusal.
func (rq *requests) mayParkClaim(h *parked) bool {
	switch {
	case h.partition < 0:
		return false // the znode's name is no partition
	case !h.reg.ok:
		return false // the client is a tool, or its library is not known
	case h.reg.reg.Dialect == state.DialectWvanbergen:
		return false // it retries every second, and a wait would block the other partitions of its session
	}
	return rq.View.GateOn(rq.name, state.GateClaim)
}

// claimSettled parks a claim again, or passes its outcome to observe and answers it. observe is
// reconciler.checkConformance. A retry that finds its own znode counts as granted.
func (rq *requests) claimSettled(h *parked, res *statepb.Result, observe func(h *parked, refused bool)) {
	rq.markPartitionDue(state.OwnersTopic(h.topic), h.partition)
	if res.Code == statepb.Code_NODE_EXISTS && h.req.Repeat { // an earlier coordinator may have granted it
		if path, own := ownClaim(rq.View, h.req.Command); own {
			res = &statepb.Result{Index: res.Index, Zxid: int64(rq.View.ZXID()), Path: path}
		}
	}
	if res.Code == statepb.Code_NODE_EXISTS && h.tries < claimTries { // another member was faster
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
	own = ok && wasCreatedBy(z, id.SessionID(cmd.GetOrigin().GetSession()), c.Data)
	return state.GroupDir(c.Group) + "/owners/" + c.Topic + "/" + c.Name, own
}

// wasCreatedBy reports whether z is an ephemeral znode of a session, and has the given data.
func wasCreatedBy(z *state.Znode, session id.SessionID, data []byte) bool {
	if session == 0 {
		return false // every persistent znode would match
	}
	return id.SessionID(z.Stat.EphemeralOwner) == session && bytes.Equal(z.Data, data)
}

// blocked reports whether a claim must wait, and for which session (0: not for a session).
func (rq *requests) blocked(h *parked) (by id.SessionID, waits bool) {
	if !rq.mayParkClaim(h) {
		return 0, false
	}
	topic := state.OwnersTopic(h.topic)
	if rq.gen.row.HasMemberViews() { // a partition in the member's view is free, and any other will not become so
		_, staged := rq.View.OffsetStaged(rq.name, topic, h.partition)
		return 0, staged
	}
	if has := rq.View.Holding(rq.name, topic, h.partition); has.ByMember() || has.Reserved != nil {
		return 0, true // a Kafka-protocol member or the coordinator has yet to release it
	}
	if owner, ok := rq.View.Owner(rq.name, h.topic, h.req.Command.GetClaimOwner().Name); ok {
		by = owner.Stat.Session()
		byAnotherSession := by != 0 && by != h.session
		return by, byAnotherSession && !rq.followsSameGeneration(owner)
	}
	_, staged := rq.View.OffsetStaged(rq.name, topic, h.partition) // the member would read an undecided offset
	return 0, staged
}

// followsSameGeneration reports whether an owner certainly made its claim from the generation that is being
// claimed. A rival claim then means that their assignors disagree, and no release will come.
func (rq *requests) followsSameGeneration(owner *state.Znode) bool {
	switch {
	case rq.gen.overlaps:
		return false // the owner may still be acting on the previous generation
	case rq.gen.row == nil || rq.gen.row.Complete:
		return false
	}
	return owner.Stat.Czxid > rq.gen.row.Zxid
}

// recheckClaims proposes the claims of free partitions, the oldest first, and refuses those that have waited
// too long.
func (rq *requests) recheckClaims() {
	for _, h := range slices.Clone(rq.claims) {
		if h.until <= rq.Now {
			h.due = true
		}
		isDue := rq.takeDue(h)
		if !isDue {
			rq.wakeForClaim(h)
			continue
		}
		by, waits := rq.blocked(h)
		hasRivalInFlight := rq.inFlight.isTaken(rq.name, h.topic, h.partition)
		if !waits && !hasRivalInFlight {
			rq.dropClaim(h)
			rq.inFlight.stopWaiting(h)
			rq.proposeRequest(h)
			continue
		}
		// All waits for other consumers share one short window per generation, to which limitHandover lowers
		// h.until. It does not limit a wait for a Kafka-protocol member or a transaction.
		if by != 0 {
			rq.limitHandover(h)
		}
		if h.until > rq.Now {
			rq.wakeForClaim(h)
			h.waited = true
			continue
		}
		aborting := rq.abortFor(h, &statepb.OwnedPartition{Topic: state.OwnersTopic(h.topic), Partition: h.partition})
		if !aborting {
			rq.refuseClaim(h, "the partition was not released in time")
		}
	}
}

// abortFor aborts the transactions with pending offsets for the given partitions, at most once per
// timed-out request. If it reports that it did, the request waits a little longer for the result.
func (rq *requests) abortFor(h *parked, of ...*statepb.OwnedPartition) bool {
	if h.hasAborted {
		return false
	}
	aborted := map[string]bool{} // by transactional ID
	for _, p := range of {
		t, staged := rq.View.OffsetStaged(rq.name, p.Topic, p.Partition)
		if !staged || aborted[t.ID] {
			continue
		}
		// Only if nobody has the partition is the producer known to be a member that has lost it.
		has := rq.View.Holding(rq.name, p.Topic, p.Partition)
		byConsumer := has.Owner != nil || has.Reserved != nil
		if byConsumer || has.ByMember() {
			continue
		}
		aborted[t.ID] = true
		rq.Propose(t.Abort())
	}
	if len(aborted) == 0 {
		return false
	}
	h.hasAborted = true
	h.until = rq.Now + abortBound
	rq.sched.wake(h.until)
	return true
}

// wakeForClaim schedules an evaluation for the claim's deadline, and for when it becomes evidence of its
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
	wasParked := rq.dropClaim(h)
	if !wasParked {
		return
	}
	member, isMember := rq.View.MemberOf(h.session, rq.name)
	if isMember && rq.filterMatchesUnsharedTopic(h) {
		rq.ExplainRefusal(rq.name, member, "its topic filter matches a topic of the group's Kafka-protocol members: "+
			"to share that topic, use a filter in RE2 syntax")
	}
	rq.failures.claimFailed(h)
	rq.answer(h, &statepb.Result{Code: statepb.Code_NODE_EXISTS, Text: why})
}

// filterMatchesUnsharedTopic reports whether a consumer's filter has led it to a partition of Kafka-protocol
// members, although the coordinator has found no topic that the two sides have in common.
func (rq *requests) filterMatchesUnsharedTopic(h *parked) bool {
	if !hasFilter(h.reg.reg) || rq.kafkaMembers.SharePartitions(rq.name) {
		return false
	}
	return rq.View.Holding(rq.name, h.topic, h.partition).ByMember()
}
