package zookeeper

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file follows the claims of the published generation, and completes it.
//
// A generation (state.ZooKeeperGroup, or "row") is the member list and the topics from which consumers compute their
// partitions. After its publication, each consumer releases its partitions and claims its new ones, by
// deleting and creating owner znodes. The generation is complete when every partition has been claimed since,
// or when no more claims are expected. The next one normally waits for that, so that it interrupts nobody.
//
// A claim does not say which generation its consumer has read. One that is outdated, because it follows the
// previous generation, looks like any other. Two conclusions therefore need care: that the claims are final,
// and that the members' assignors disagree (a dispute).
//
// Placeholders are fake consumers in the member list, whose partitions go to the group's Kafka-protocol members.
//
// If the coordinator assigns (row.Coordinated), each consumer reads its own member view, and reconciler.go decides
// on completion instead.

// isInForce reports whether consumers read a generation instead of the actual znodes. row may be nil, or have no
// number if it only stores reservations.
func isInForce(row *state.ZooKeeperGroup) bool { return row.Generation() > 0 && !row.Withdrawn }

// isBeingClaimed reports whether a generation is in force and not yet complete.
func isBeingClaimed(row *state.ZooKeeperGroup) bool { return isInForce(row) && !row.Complete }

// generation tracks the published generation and its claims. A generation is a numbered, frozen copy of the
// registrations and topics, which consumers read instead of the actual znodes. Its publication gives each consumer one
// watch event. It is complete once every partition is claimed, or nobody will claim the rest. A withdrawn one only
// records that consumers read the actual znodes again. A claim was made after the publication if its Czxid is above
// the generation's Zxid.
//
// Invariants: the fields describe generation number, and begin resets them. missing is nil unless the
// members share a view.
type generation struct {
	scope             // the group's name, the metadata (View), and the members that use Kafka's protocol (kafkaMembers)
	sched *schedule   // the group's next evaluation, and its proposal in flight
	live  *membership // the current registrations; live.want is the generation that they call for

	row       *state.ZooKeeperGroup // as stored, at the last refresh; nil if there is none
	number    int32                 // of row
	began     time.Duration         // when it was published, or seen first in this term
	published map[string]parsed     // its registrations by member ID
	digest    string                // comparable with wanted.digest

	subscribed       map[string]bool // the topics of its consumers, not counting placeholders
	missing          predict.Set     // their unclaimed partitions
	mayStayUnclaimed bool            // nobody may claim some of those, so a pause in the claims completes it
	granted          int             // number of claims granted in this term
	claimedBy        string          // who claimed last
	claimedAt        time.Duration   // time of the last claim; initially began

	overlaps      bool                // the previous generation was incomplete, or is not known
	mayBeOutdated bool                // a member may have been rebalancing when it was published
	disputed      bool                // two members computed the same partition from it
	lostClaims    map[strayClaim]bool // the partitions that each session has lost to a claim of this generation

	blockedClaims map[claimKey]predict.Claim // the latest refusals of partitions that their owner has not released
	blockedTimes  map[strayClaim]int         // how often each session got such a refusal
}

// update takes a later version of the same generation's row.
func (gn *generation) update(row *state.ZooKeeperGroup) { gn.row = row }

// updateDigest must follow a change of the topics that are hidden from the members.
func (gn *generation) updateDigest() { gn.digest = gn.publishedDigest() }

func (gn *generation) endDispute() { gn.disputed = false }

func (gn *generation) noteClaimant(memberID string) { gn.claimedBy = state.Clip(memberID) }

// memberRegisteredAgain notes that others may await a member's partitions while it awaits the next generation.
func (gn *generation) memberRegisteredAgain() { gn.mayStayUnclaimed = !gn.row.Complete }

// expectNoClaims notes that a member has left, possibly before it claimed its share.
func (gn *generation) expectNoClaims(memberID string) {
	row, _ := gn.View.ZooKeeperGroup(gn.name)
	hadShare := row.Shows(memberID) != nil
	if hadShare && !row.Complete {
		gn.mayStayUnclaimed = true
	}
}

// begin resets claim tracking for a newly published generation. claimsWait means that claims are parked.
func (gn *generation) begin(row *state.ZooKeeperGroup, claimsWait bool) {
	// The fields still describe the previous generation. Outdated claims may have completed that, although a
	// member has since released partitions or is waiting for some.
	gn.overlaps = gn.row == nil || !gn.row.Complete
	stillRebalancing := len(gn.missing) > 0 || claimsWait
	completedEarly := gn.mayBeOutdated && stillRebalancing
	interrupts := gn.overlaps || completedEarly
	gn.mayBeOutdated = row.Generation() > 1 && interrupts

	gn.row = row
	gn.number = row.Generation()
	gn.began = gn.Now
	gn.readPublished(row)
	gn.digest = gn.publishedDigest()

	gn.subscribed = nil
	gn.missing = nil
	gn.mayStayUnclaimed = false
	gn.granted = 0
	gn.claimedBy = ""
	gn.claimedAt = gn.Now
	gn.disputed = false
	gn.lostClaims = nil
	gn.blockedClaims = nil
	gn.blockedTimes = nil
	if isInForce(row) && !row.Coordinated {
		gn.expectClaims()
	}
}

// expectClaims works out which partitions the consumers will claim from a shared generation.
func (gn *generation) expectClaims() {
	var consumers []state.Registration
	for _, m := range gn.row.Members {
		if p := gn.published[m.ID]; p.ok && !m.Placeholder {
			consumers = append(consumers, p.reg)
		}
	}
	gn.subscribed = readBy(consumers, gn.row.Topics)
	gn.mayStayUnclaimed = slices.ContainsFunc(consumers, gn.mayMatchLess) || gn.mayCauseNoRebalance()
	gn.missing = predict.Set{}
	gn.countMissing()
}

// mayMatchLess reports whether a consumer's filter may select fewer topics than the coordinator expects,
// because of ACLs or a syntax that only Java supports.
func (gn *generation) mayMatchLess(reg state.Registration) bool {
	if !hasFilter(reg) {
		return false
	}
	return gn.cfg.Sees != nil || !filterSupported(reg)
}

// mayCauseNoRebalance reports whether the generation may only announce the deletion of a topic, which JVM
// consumers ignore.
func (gn *generation) mayCauseNoRebalance() bool {
	memberListUnchanged := gn.row.IDs.Pzxid != gn.row.Zxid
	isAbsent := func(t state.ShownTopic) bool { return t.Partitions == 0 }
	return memberListUnchanged && slices.ContainsFunc(gn.row.Topics, isAbsent)
}

// expectsClaimsOf reports whether a consumer subscribes to a topic that ACLs do not hide.
func (gn *generation) expectsClaimsOf(topic string) bool {
	return gn.subscribed[topic] && !gn.live.want.isHidden(topic)
}

// countMissing recomputes the generation's unclaimed partitions.
func (gn *generation) countMissing() {
	if gn.missing == nil {
		return
	}
	clear(gn.missing)
	for _, t := range gn.row.Topics {
		if !gn.expectsClaimsOf(t.Name) {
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
	if gn.kafkaMembers.FallsToPlaceholder(gn.name, tp.Topic, tp.Partition) {
		return true // it is left to the Kafka-protocol members, which create no owner znodes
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

// pykafkaOwner returns the member that pykafka's assignor gives a partition. That is range over the member
// IDs, with the partitions sorted by the text "<topic>-<leader>-<partition>".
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
		parts = append(parts, text)
		if n == tp.Partition {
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
	each := len(parts) / len(ids)
	extra := len(parts) % len(ids) // the first members get one more
	for i, memberID := range ids {
		if at < each*(i+1)+min(i+1, extra) {
			return memberID
		}
	}
	return ""
}

// trackClaim updates the unclaimed partitions after a change to the owner znode p of tp.
func (gn *generation) trackClaim(p state.Path, tp id.TopicPartition, kind state.ChangeKind) {
	row, ok := gn.View.ZooKeeperGroup(gn.name)
	switch {
	case !ok || row.Number != gn.number:
		return // the generation has just changed, and begin will count from scratch
	case gn.missing == nil:
		return // the members share no view
	}
	if t, ok := row.Topic(tp.Topic); !ok || tp.Partition >= t.Partitions {
		return // the generation lacks this partition
	}
	gn.row = row
	if !gn.isClaimed(tp) {
		if gn.expectsClaimsOf(tp.Topic) {
			gn.missing.Add(tp.Topic, tp.Partition)
		}
		return
	}
	gn.missing.Remove(tp.Topic, tp.Partition)
	if z, ok := gn.View.Owner(gn.name, p.Topic, p.Name); ok && kind == state.ZnodeCreated {
		gn.claimedBy = state.Clip(z.Data)
		gn.claimedAt = gn.Now
		gn.granted++
	}
}

// completeIfDue completes a shared generation once no more claims are expected. takeGateUse returns the
// statistics for its history entry.
func (gn *generation) completeIfDue(takeGateUse func() []string) {
	if !isBeingClaimed(gn.row) || gn.row.Coordinated {
		return
	}
	mayPropose := gn.sched.mayPropose()
	if !mayPropose {
		return
	}
	quietAt := gn.claimedAt + claimsQuiet
	switch {
	case len(gn.missing) == 0:
		gn.complete(gn.claimedBy, takeGateUse())
	case gn.mayStayUnclaimed && gn.Now >= quietAt:
		gn.complete("a member that failed, left, re-registered or has an unsupported pattern", takeGateUse())
	case gn.Now-gn.began >= CompleteWithin:
		gn.complete(gn.firstMissing(), takeGateUse())
	default:
		gn.sched.wake(gn.began + CompleteWithin)
		// With placeholders, a pause makes the claims so far evidence of the assignor (see Groups.Claims).
		pauseMatters := gn.mayStayUnclaimed || gn.row.Placeholders()
		if pauseMatters && quietAt > gn.Now {
			gn.sched.wake(quietAt)
		}
	}
}

// complete proposes the generation's completion. Both arguments go into its history entry.
func (gn *generation) complete(waitedFor string, gateUse []string) {
	record := &statepb.Rebalance{WaitedMs: (gn.Now - gn.began).Milliseconds(), WaitedFor: waitedFor, Holds: gateUse}
	cmd := &statepb.CompleteGeneration{Group: gn.name, Generation: gn.row.Number, Rebalance: record}
	gn.sched.propose(&statepb.Command{Body: &statepb.Command_CompleteGeneration{CompleteGeneration: cmd}})
}

// firstMissing describes the partitions still unclaimed after CompleteWithin.
func (gn *generation) firstMissing() string {
	if gn.cfg.Sees != nil && gn.row.AllTopics { // do not reveal topic names to those who describe the group
		return "some partitions were not claimed; members may not be authorized for their topics"
	}
	topic, partition, of := gn.missing.First()
	return fmt.Sprintf("%s-%d and %d more partitions were not claimed", topic, partition, of-1)
}

// claimsAreFinal reports whether the owner znodes are the result of the published, shared generation.
// If that is only a matter of time, the group gets an evaluation then.
func (gn *generation) claimsAreFinal() bool {
	switch {
	case gn.row == nil || gn.row.Coordinated:
		return false
	case !gn.row.Complete:
		return false
	case !gn.mayBeOutdated:
		return true
	}
	// Outdated claims can complete a generation early. Their member then claims again after its back-off.
	return gn.sched.reached(gn.claimedAt + GaveUpAfter)
}

// noteDispute examines a refused claim in the shared view. If it lost against one of the same generation,
// the members' assignors disagree, and the generation never completes by itself. noteDispute then sets disputed,
// and invalidates the membership so that the group chooses again who assigns.
func (gn *generation) noteDispute(h *parked) {
	owner := gn.View.Holding(gn.name, h.topic, h.partition).Owner
	switch {
	case gn.row == nil:
		return // the members read the actual znodes, and may have seen different lists
	case owner == nil:
		return // no consumer has the partition
	case owner.Stat.Session() == h.session:
		return // the member lost against its own earlier claim
	case owner.Stat.Czxid <= gn.row.Zxid:
		gn.noteBlockedClaim(h) // the owner has yet to release what it had in an earlier generation
		return
	}
	// If either claim may be outdated, the member must lose the same partition in a second attempt.
	lost := strayClaim{claimKey: h.claimKey(), session: h.session}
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
	isPublished := func(memberID string) bool { return gn.row.Shows(memberID) != nil }
	return slices.ContainsFunc(gn.live.want.members, isPublished)
}

// isNewcomer reports whether the published generation lacks a registered member, or has it with another
// subscription.
func (gn *generation) isNewcomer(memberID string) bool {
	return gn.publishedKey(memberID) != gn.live.regs[memberID].subscriptionKey
}

// keepsPublishedMembers reports whether the next generation has the published members, which must have member views.
func (gn *generation) keepsPublishedMembers() bool {
	wanted := gn.live.want.members
	return len(wanted) == len(gn.row.Members) && !slices.ContainsFunc(wanted, gn.isNewcomer)
}
