package zookeeper

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// generation tracks the published generation and its claims.
//
// Invariants: the fields describe generation number, and begin resets them. missing is nil unless the
// members share a view.
type generation struct {
	scope
	sched *schedule
	live  *membership

	row              *state.Legacy       // as of the last refresh; nil if there is none
	number           int32               // of row
	began            time.Duration       // when it was published, or seen first in this term
	published        map[string]parsed   // its registrations by member ID
	digest           string              // comparable with wanted.digest
	read             map[string]bool     // topics that non-placeholder members subscribe to
	missing          predict.Set         // unclaimed partitions
	claimedBy        string              // who claimed last
	claimedAt        time.Duration       // time of the last claim; initially began
	overlaps         bool                // the previous generation was incomplete, so some claims may still follow that one
	disputed         bool                // two members claimed the same partition from it
	mayBeOutdated    bool                // a member was still rebalancing when it was published
	lostClaims       map[strayClaim]bool // see noteDispute
	granted          int                 // number of claims granted in this term
	mayStayUnclaimed bool                // a member expired, left, re-registered or has an unsupported pattern
}

// update takes a later version of the same generation's row.
func (gn *generation) update(row *state.Legacy) { gn.row = row }

// updateDigest must follow a change of the topics that are hidden from the members.
func (gn *generation) updateDigest() { gn.digest = gn.shownDigest() }

func (gn *generation) endDispute() { gn.disputed = false }

func (gn *generation) noteClaimant(memberID string) { gn.claimedBy = state.Clip(memberID) }

// memberRegisteredAgain notes that others may await a member's partitions while it awaits the next generation.
func (gn *generation) memberRegisteredAgain() { gn.mayStayUnclaimed = !gn.row.Complete }

// expectNoClaims notes that a member has left, possibly before it claimed its share.
func (gn *generation) expectNoClaims(memberID string) {
	if row, ok := gn.View.Legacy(gn.name); ok && !row.Complete && row.Shows(memberID) != nil {
		gn.mayStayUnclaimed = true
	}
}

// begin resets claim tracking for a newly published generation.
func (gn *generation) begin(row *state.Legacy, claimsWait bool) {
	gn.overlaps = gn.row == nil || !gn.row.Complete
	completedEarly := gn.mayBeOutdated && (len(gn.missing) > 0 || claimsWait)
	gn.mayBeOutdated = row.Generation() > 1 && (gn.overlaps || completedEarly)
	gn.disputed, gn.lostClaims = false, nil
	gn.row, gn.number = row, row.Generation()
	gn.missing, gn.mayStayUnclaimed, gn.began, gn.claimedAt, gn.claimedBy, gn.granted = nil, false, gn.Now, gn.Now, "", 0
	gn.readPublished(row)
	gn.digest, gn.read = gn.shownDigest(), nil
	if gn.number == 0 || row.Withdrawn || row.Coordinated {
		return
	}
	var shown []state.Registration
	for _, m := range row.Members {
		if p := gn.published[m.ID]; p.ok && !m.Placeholder {
			shown = append(shown, p.reg)
		}
	}
	gn.read = readBy(shown, row.Topics)
	gn.mayStayUnclaimed = slices.ContainsFunc(shown, func(reg state.Registration) bool {
		return reg.Pattern != "static" && (gn.cfg.Sees != nil || !patternSupported(reg))
	})
	// JVM consumers do not rebalance when a topic is deleted.
	gn.mayStayUnclaimed = gn.mayStayUnclaimed || row.IDs.Pzxid != row.Zxid && slices.ContainsFunc(row.Topics, func(t state.ShownTopic) bool { return t.Partitions == 0 })
	gn.missing = predict.Set{}
	gn.countMissing()
}

// countMissing recomputes the generation's unclaimed partitions.
func (gn *generation) countMissing() {
	if gn.missing == nil {
		return
	}
	clear(gn.missing)
	for _, t := range gn.row.Topics {
		if !gn.read[t.Name] || gn.live.want.isHidden(t.Name) {
			continue
		}
		for _, p := range gn.row.PartitionsOf(t) {
			if !gn.isClaimed(id.TopicPartition{Topic: t.Name, Partition: p}) {
				gn.missing.Add(t.Name, p)
			}
		}
	}
}

// isClaimed reports whether a partition has its owner for this generation. Most libraries release
// everything and claim again, so the znode must be newer than the generation. pykafka keeps
// partitions that do not move, so its expected owner is computed instead.
func (gn *generation) isClaimed(tp id.TopicPartition) bool {
	if gn.others.FallsToPlaceholder(gn.name, tp.Topic, tp.Partition) {
		return true
	}
	z := gn.View.Holding(gn.name, tp.Topic, tp.Partition).Owner
	if z == nil {
		return false
	}
	if z.Dialect == state.DialectPykafka {
		return string(z.Data) == gn.pykafkaOwner(tp)
	}
	return z.Stat.Czxid > gn.row.Zxid
}

// pykafkaOwner is who owns a partition by pykafka's rule: range over the members' ids, with the partitions in the order of the text
// "<topic>-<leader>-<partition>".
func (gn *generation) pykafkaOwner(tp id.TopicPartition) string {
	var ids, parts []string
	for _, m := range gn.row.Members {
		if string(m.Node.Data) == tp.Topic {
			ids = append(ids, m.ID)
		}
	}
	t, _ := gn.row.Topic(tp.Topic)
	mine := ""
	gn.View.Partitions(tp.Topic, func(n int32, p *state.Partition) bool {
		if n >= t.Partitions {
			return false
		}
		text := fmt.Sprintf("%s-%d-%d", tp.Topic, p.Leader, n)
		if parts = append(parts, text); n == tp.Partition {
			mine = text
		}
		return true
	})
	if len(ids) == 0 {
		return ""
	}
	slices.Sort(ids)
	slices.Sort(parts)
	at := slices.Index(parts, mine)
	q, r := len(parts)/len(ids), len(parts)%len(ids)
	for i, memberID := range ids {
		if at < q*(i+1)+min(i+1, r) {
			return memberID
		}
	}
	return ""
}

// trackClaim updates the unclaimed partitions after a change to the owner znode p of tp.
func (gn *generation) trackClaim(p state.Path, tp id.TopicPartition, kind state.ChangeKind) {
	n := tp.Partition
	row, ok := gn.View.Legacy(gn.name)
	if !ok || row.Number != gn.number || gn.missing == nil {
		return
	}
	if t, ok := row.Topic(tp.Topic); !ok || n >= t.Partitions {
		return
	}
	gn.row = row
	switch {
	case !gn.isClaimed(tp):
		if gn.read[tp.Topic] && !gn.live.want.isHidden(tp.Topic) {
			gn.missing.Add(tp.Topic, n)
		}
	default:
		gn.missing.Remove(tp.Topic, n)
		if z, ok := gn.View.Owner(gn.name, p.Topic, p.Name); ok && kind == state.ZnodeCreated {
			gn.claimedBy, gn.claimedAt = state.Clip(z.Data), gn.Now
			gn.granted++
		}
	}
}

// turnCompletion closes a shared generation. takeHolds returns the statistics for its history entry.
func (gn *generation) turnCompletion(takeHolds func() []string) {
	if gn.row == nil || gn.row.Number == 0 || gn.row.Complete || gn.row.Withdrawn || gn.row.Coordinated || !gn.sched.mayPut() {
		return
	}
	waited, why, quietAt := gn.Now-gn.began, gn.claimedBy, gn.claimedAt+claimsQuiet
	switch {
	case len(gn.missing) == 0:
	case gn.mayStayUnclaimed && gn.Now >= quietAt:
		why = "a member that failed, left, re-registered or has an unsupported pattern"
	case waited >= CompleteWithin:
		why = gn.firstMissing()
	default:
		gn.sched.wake(gn.began + CompleteWithin)
		if quietAt > gn.Now && (gn.mayStayUnclaimed || gn.row.Placeholders()) {
			gn.sched.wake(quietAt)
		}
		return
	}
	gn.sched.put(&statepb.Command{Body: &statepb.Command_CompleteGeneration{CompleteGeneration: &statepb.CompleteGeneration{
		Group: gn.name, Generation: gn.row.Number,
		Rebalance: &statepb.Rebalance{WaitedMs: waited.Milliseconds(), WaitedFor: why, Holds: takeHolds()}}}})
}

// firstMissing describes the partitions still unclaimed after CompleteWithin.
func (gn *generation) firstMissing() string {
	if gn.cfg.Sees != nil && gn.row.AllTopics { // do not reveal topic names to those who describe the group
		return "some partitions were not claimed; members may not be authorized for their topics"
	}
	topic, partition, of := gn.missing.First()
	return fmt.Sprintf("%s-%d and %d more partitions were not claimed", topic, partition, of-1)
}

// claimsSettled reports whether the owner znodes are the result of the published, shared generation.
// Outdated claims can complete it early, and their member then claims again.
func (gn *generation) claimsSettled() bool {
	if gn.row == nil || !gn.row.Complete || gn.row.Coordinated {
		return false
	}
	return !gn.mayBeOutdated || gn.sched.reached(gn.claimedAt+GaveUpAfter)
}

// noteDispute records that a claim in the shared view lost against one of the same generation, which
// means that the members' assignors disagree. Such a generation never completes by itself. If either
// claim may be outdated, the member must lose the same partition in a second attempt.
func (gn *generation) noteDispute(h *parked) {
	owner := gn.View.Holding(gn.name, h.topic, h.partition).Owner
	if gn.row == nil || owner == nil || owner.Stat.Session() == h.session || owner.Stat.Czxid <= gn.row.Zxid {
		return
	}
	lost := strayClaim{takenKey: takenKey{h.group, h.topic, h.partition}, session: h.session}
	if !gn.mayBeOutdated || gn.lostClaims[lost] {
		gn.disputed = true
		gn.live.invalidate()
	}
	if gn.lostClaims == nil {
		gn.lostClaims = map[strayClaim]bool{}
	}
	gn.lostClaims[lost] = true
}

// hasPublishedMember reports whether a member of the published generation is still registered.
func (gn *generation) hasPublishedMember() bool {
	return slices.ContainsFunc(gn.live.want.members, func(memberID string) bool { return gn.row.Shows(memberID) != nil })
}

// keepsViewMembers reports whether the next generation has the published members, which must have views.
func (gn *generation) keepsViewMembers() bool {
	return len(gn.live.want.members) == len(gn.row.Members) &&
		!slices.ContainsFunc(gn.live.want.members, func(memberID string) bool { return gn.shownKey(memberID) != gn.live.regs[memberID].key })
}
