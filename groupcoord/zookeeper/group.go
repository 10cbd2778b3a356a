package zookeeper

import (
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// group connects the components of one group's state, and calls them in order. Its fields never change.
//
// Consumers read a generation, a numbered snapshot of the group's members and topics, instead of the actual znodes.
// In a shared generation they all read the same and assign for themselves. An interim one omits the partitions that
// Kafka-protocol members have yet to release (interim.go).
type group struct {
	scope
	sched      *schedule      // the next evaluation, and the proposal in flight
	live       *membership    // the current registrations; live.want is the generation that they call for
	gen        *generation    // the published generation, stored as gen.row
	batch      *batch         // the unpublished changes; batch.since is core.Never if there are none
	mode       *mode          // who assigns; mode.coordinated means that the coordinator does
	reconciler *reconciler    // moves partitions between members if the coordinator assigns
	requests   *requests      // the client requests whose responses are deferred
	failures   *failures      // the members that may have given up rebalancing
	starts     *newPartitions // the partitions that need a start offset
}

func newGroup(t *term, name string) *group {
	g := &group{scope: scope{t, name}}
	g.sched = &schedule{scope: g.scope, next: core.Never}
	g.live = &membership{scope: g.scope, stale: true, regs: map[string]parsed{}, fresh: map[string]parsed{}}
	g.gen = &generation{scope: g.scope, sched: g.sched, live: g.live}
	g.mode = &mode{scope: g.scope, sched: g.sched, live: g.live, gen: g.gen}
	g.failures = &failures{scope: g.scope, sched: g.sched, live: g.live, gen: g.gen, mode: g.mode,
		failed: map[id.SessionID]*failedMember{}, backoffs: map[id.SessionID]*backoff{}}
	g.requests = &requests{scope: g.scope, sched: g.sched, live: g.live, gen: g.gen, mode: g.mode,
		failures: g.failures, used: map[state.Gate]gateUse{}}
	g.batch = &batch{scope: g.scope, sched: g.sched, live: g.live, gen: g.gen, mode: g.mode, requests: g.requests,
		since: core.Never, publishedAt: core.Never, rejoinDueSince: core.Never}
	g.reconciler = &reconciler{scope: g.scope, sched: g.sched, live: g.live, gen: g.gen, batch: g.batch, mode: g.mode,
		requests: g.requests, progress: map[string]*progress{}}
	g.starts = &newPartitions{scope: g.scope, sched: g.sched, live: g.live, gen: g.gen}
	return g
}

// load starts from the stored generation.
func (g *group) load() {
	row, _ := g.View.ZooKeeperGroup(g.name)
	g.mode.restore(row)
	g.beginGeneration(row)
}

func (g *group) beginGeneration(row *state.ZooKeeperGroup) {
	g.failures.forgetRefusals()
	g.requests.resetHandover()
	g.gen.begin(row, len(g.requests.claims) > 0)
}

// refresh loads the published generation and, if the membership is stale, compares it with the actual znodes.
func (g *group) refresh() {
	row, _ := g.View.ZooKeeperGroup(g.name)
	if row.Generation() != g.gen.number {
		g.beginGeneration(row)
		g.batch.generationPublished()
	}
	g.gen.update(row)
	modeIsOutdated := g.mode.isOutdated()
	if modeIsOutdated || g.live.isOutdated() {
		g.live.invalidate()
	}
	if !g.live.stale {
		return
	}
	before := g.live.want
	g.live.rebuildWanted(g.batch.memberRegistered)
	g.reconciler.invalidateTargets()
	g.mode.chooseMode(len(g.batch.why) > 0)
	g.live.completeWanted(g.mode.coordinated)
	if before.hides != nil || g.live.want.hides != nil {
		g.gen.updateDigest()
	}
	g.batch.compare(before.digest)
}

// advance evaluates the group: it refreshes the published and the wanted generation, and lets each component decide
// whatever it can decide now. Only one of them can propose, so the order is their priority.
func (g *group) advance() {
	g.sched.beginEvaluation()
	g.refresh()
	g.gen.removeLeftovers()
	g.starts.commitStartOffsets()
	if !g.mode.coordinated {
		g.gen.completeIfDue(g.requests.takeGateUse)
		g.publishIfDue()
		if g.batch.since == core.Never {
			g.mode.storeSharedReason()
		}
	}
	if g.mode.coordinated { // publishIfDue may have chosen the mode again
		g.reconciler.reconcile()
	}
	// This comes after reconcile, which would otherwise visit all members at each claim.
	if g.involvesKafkaMembers() {
		g.sched.recheckAll()
	}
	g.requests.recheckJoins()
	g.requests.recheckClaims()
	g.requests.recheckReads()
	g.requests.expirePendingJoins()
	g.requests.recheckIncompatible()
	g.failures.expireSessions()
	g.requests.updateFilterReservation()
	if g.live.stale { // a refused claim may change the mode
		g.sched.wake(g.Now)
	}
	g.sched.endEvaluation()
}

// isIdle reports whether the group has nothing to answer, propose or publish.
func (g *group) isIdle() bool {
	switch {
	case !g.requests.isEmpty():
		return false
	case len(g.failures.failed) > 0:
		return false // a session may have to be expired
	case g.sched.proposal != 0 || g.sched.retryAt > g.Now:
		return false // a proposal is in flight, or may have to be repeated
	}
	return g.batch.since == core.Never
}

// isVacant reports whether nothing is left of the group that a later evaluation would have to act on.
func (g *group) isVacant() bool {
	switch {
	case len(g.live.want.members) > 0:
		return false
	case g.inFlight.isProposing(g.name):
		return false // a registration or claim has yet to settle
	case g.filters.reserved[g.name]:
		return false // only an evaluation releases that metadata space
	case g.gen.row == nil:
		return true
	case len(g.gen.row.Members) > 0:
		return false // an empty generation must follow
	case len(g.gen.row.Reserved) > 0:
		return false // see removeLeftovers
	}
	return !g.gen.storesOnlyAssignor() // it must be forgotten when the last Kafka-protocol member leaves
}

// publishIfDue publishes the next shared generation once it is due.
func (g *group) publishIfDue() {
	enabled := g.usesGenerations()
	inForce := isInForce(g.gen.row)
	hasChanges := g.batch.since != core.Never
	mayPropose := g.sched.mayPropose()
	switch {
	case !mayPropose:
	case !enabled && !inForce:
		// The members read the actual znodes.
	case hasChanges:
		g.publishChanges(enabled, inForce) // if generations are disabled, a later evaluation withdraws this one
	case !enabled:
		g.batch.publish(true) // withdraws the generation
	case g.gen.storesOnlyAssignor() && g.kafkaMemberCount() == 0:
		g.batch.addReason("members", "the group has no members left, and forgets its assignor")
		g.batch.publish(false)
	default:
		g.batch.awaitBusyReceiver()
	}
}

// publishChanges publishes the pending changes once their batch has ended, and the Kafka-protocol members
// have released what they lose.
func (g *group) publishChanges(enabled, inForce bool) {
	isDue := g.sched.reached(g.batch.dueAt(enabled, inForce))
	if !isDue {
		return
	}
	// A regular generation would leave partitions to a classic member that is not there to take them.
	mayKeepInterim := g.gen.isInterim() && g.mode.fallbackFor() == ""
	keepsInterim := mayKeepInterim && g.assignor.AwaitsRejoin(g.name)
	until := g.batch.since + JoinBound
	if keepsInterim || !g.kafkaMembers.HaveRevoked(g.name, until) {
		if until > g.Now {
			g.sched.wake(until)
		}
		g.batch.updateInterim(g.batch.since)
		return
	}
	// The event that ended the wait may have removed Kafka-protocol members. That can cancel the pending
	// changes, or change the mode.
	g.live.invalidate()
	g.refresh()
	if g.batch.since != core.Never && !g.mode.coordinated {
		g.batch.countLoneJoin()
		g.batch.publish(false)
	}
}

// ownerChanged updates claim tracking after a change to an owner znode.
func (g *group) ownerChanged(p state.Path, kind state.ChangeKind) {
	number := p.Name[strings.LastIndexByte(p.Name, '-')+1:] // pykafka writes <leader>-<partition>
	n, ok := state.ParsePartition(number)
	if !ok {
		return
	}
	tp := id.TopicPartition{Topic: state.OwnersTopic(p.Topic), Partition: n}
	g.requests.markPartitionDue(tp.Topic, n)
	if g.gen.row.HasMemberViews() {
		g.reconciler.ownerChanged(tp, kind)
	}
	g.gen.trackClaim(p, tp, kind)
}

func (g *group) memberLeft(memberID string, session id.SessionID, expired bool) {
	g.failures.registrationDeleted(session, memberID)
	g.batch.recordLeave(memberID, session, expired)
	g.gen.expectNoClaims(memberID)
	if expired {
		g.requests.expectReturn(memberID)
	}
}
