package replica

import (
	"context"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A leader resigns when its log has failed, is corrupt or has lost records, or when it may not lead in
// the epoch for which it was elected. It chooses a successor and asks the controller to elect it. A
// successor that a log comparison has chosen for its longer log is called the heir (compare.go).
//
// The row is the partition's metadata. A replica is electable if the row has it in the ISR or as an
// eligible leader replica (row.HasCommitted). The methods of proposer run in the background, and those
// of leadership under Replica.mu.
//
// Invariants:
//   - The replica does not serve while its proposal to elect another may be in flight (tenure.resigning).
//   - It stays electable only if it still has every record that it acknowledged.
//   - A replica that is not electable succeeds it only as the heir, or if unclean elections are allowed.

// resign transfers the leadership of an epoch. heir may be NoBroker. If it is this broker, only the
// epoch changes.
//
// Without a successor it keeps trying. A corrupt leader meanwhile serves its intact records. A
// failed one starts a new epoch once its log, which has all synced records, is reopened.
func (p *proposer) resign(epoch id.LeaderEpoch, heir id.BrokerID) {
	p.env.Go(func(ctx context.Context) {
		for p.resignOnce(ctx, epoch, heir) {
			if !clock.Sleep(ctx, env.RetryBackoff) {
				return
			}
		}
	})
}

// resignOnce makes one attempt, and reports whether to retry.
func (p *proposer) resignOnce(ctx context.Context, epoch id.LeaderEpoch, heir id.BrokerID) (again bool) {
	self, _ := p.env.Self()
	row := p.meta.Row()
	p.mu.Lock()
	wanted := p.lead.reviewResignation(row, epoch, heir)
	p.mu.Unlock()
	if !wanted {
		return false
	}
	to, isr := p.successor(ctx, row, self, heir)
	if to == id.NoBroker {
		return true
	}
	p.mu.Lock()
	stopped := p.lead.stoppedAt(epoch)
	p.mu.Unlock()
	e := &statepb.Election{
		TopicId: p.meta.topicID[:], Partition: p.meta.tp.Partition, PartitionEpoch: int32(row.Epoch), Leader: int32(to),
		Unclean:  !row.HasCommitted(to),
		Resigned: stopped, // the successor then need not wait for this leader's lease
	}
	for _, b := range isr {
		e.Isr = append(e.Isr, int32(b))
	}
	accepted := p.elector.elect(ctx, e)
	if accepted == 0 {
		return true
	}
	p.meta.logger().Info("resigned as leader",
		slog.Int("epoch", int(epoch)), slog.Int("to", int(to)), slog.Bool("staysElectable", isr == nil))
	return false
}

// successor returns the next leader, or NoBroker. isr replaces the ISR unless it is nil.
//
// A replica that still has what it acknowledged leaves the ISR as it is, and so remains electable
// until the next leader does without it, unless it hands the partition back. Any other can be repaired
// only outside the ISR.
func (p *proposer) successor(
	ctx context.Context, row *state.Partition, self, heir id.BrokerID,
) (to id.BrokerID, isr []id.BrokerID) {
	p.mu.Lock()
	role := p.lead.role
	intact := p.lead.keepsAcknowledged()
	openAndIntact := role == Idle && intact
	// A log with a later epoch than the row's could not begin the next epoch either.
	canLeadAgain := openAndIntact && p.lead.store.log.LatestEpoch() <= row.LeaderEpoch
	declined := p.lead.declined
	p.mu.Unlock()
	handsBack := declined.is(row.LeaderEpoch) && p.canTakeBack(ctx, row, declined.source)
	switch {
	case handsBack:
		to = declined.source // it has records that this replica could not store (takeover.go)
	case heir != id.NoBroker:
		to = heir
	case canLeadAgain:
		to = self // it may have acks=1 records that the others lack
	default:
		to = p.chooseSuccessor(ctx, row, self, role)
	}
	hasAllCommitted := intact && heir == id.NoBroker // an heir has records that this log lacks
	// A replica that hands back leaves the ISR, even at its minimum, or a reassignment would elect it again at once.
	// The next leader could commit nothing with it, and would remove it and end its eligibility after the lag limit.
	switch {
	case to == self:
		return self, nil
	case to == id.NoBroker: // the caller tries again
	case hasAllCommitted && row.HasCommitted(to) && !handsBack: // a clean election, after which this replica is still electable
	case slices.Contains(row.ISR, to):
		isr = slices.DeleteFunc(slices.Clone(row.ISR), func(b id.BrokerID) bool { return b == self })
	default: // the successor is outside the ISR, and becomes its only member
		isr = []id.BrokerID{to}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lead.successorChosen(row.LeaderEpoch, to)
	return to, isr
}

// canTakeBack reports whether the source of a final fetch is in sync, and able to lead.
func (p *proposer) canTakeBack(ctx context.Context, row *state.Partition, source id.BrokerID) bool {
	return slices.Contains(row.ISR, source) &&
		p.elector.condition(ctx, source, p.meta.key()) == stepaside.Working
}

// chooseSuccessor prefers an ISR member that can take over. If it is known that none can, it chooses:
//   - this replica, if its log is open;
//   - an eligible replica, if this one can no longer lead;
//   - any replica, if this log has failed and an unclean election is allowed. That replica compares
//     logs with all live ones before it leads.
func (p *proposer) chooseSuccessor(ctx context.Context, row *state.Partition, self id.BrokerID, role Role) id.BrokerID {
	probe := func(b id.BrokerID) stepaside.Condition { return p.elector.condition(ctx, b, p.meta.key()) }
	search := func(among []id.BrokerID) (id.BrokerID, stepaside.Verdict) {
		excluded := func(b id.BrokerID) bool { return b == self || !slices.Contains(among, b) }
		candidates := slices.DeleteFunc(slices.Clone(row.Replicas), excluded) // in order of preference
		return firstSuccessor(stepaside.FailedDisk, candidates, probe)
	}
	to, verdict := search(row.ISR)
	switch {
	case verdict != stepaside.Stay:
		return to // a member can take over, or one that has not responded may
	case role == Leading:
		return id.NoBroker // a corrupt leader may still have more than those outside the ISR
	case role == Idle:
		return self
	}
	to, _ = search(row.Eligible)
	uncleanAllowed := row.Unclean || p.meta.Config().Unclean
	mayElectAny := role == Failed && uncleanAllowed
	if to == id.NoBroker && mayElectAny {
		to, _ = search(row.Replicas)
	}
	return to
}

// keepsAcknowledged reports whether the log, even if it is closed, has every record that this replica
// acknowledged, as far as is known. A failure can lose those that were acknowledged without a sync.
func (ld *leadership) keepsAcknowledged() bool {
	return !ld.env.UnsyncedAcks && !ld.integrity.corruptOrLost()
}

// stoppedAt reports whether this replica has permanently stopped serving in epoch.
func (ld *leadership) stoppedAt(epoch id.LeaderEpoch) bool {
	return ld.role != Leading && ld.finishedEpoch >= epoch
}

// reviewResignation reports whether a resignation from epoch is still needed, and otherwise undoes it.
func (ld *leadership) reviewResignation(row *state.Partition, epoch id.LeaderEpoch, heir id.BrokerID) (needed bool) {
	self, _ := ld.env.Self()
	servesWithSoundLog := ld.leadsIn(epoch) && !ld.integrity.corrupt()
	switch {
	case row.Leader != self || row.LeaderEpoch != epoch:
		return false // the epoch is over
	case ld.role == Closed:
		return false // it gets no metadata updates, and would retry for ever
	case heir == id.NoBroker && servesWithSoundLog:
		// The corruption disappeared before a successor took over. If an earlier proposal still
		// commits, the next leader waits for this one's lease to expire.
		ld.tenure.resigning = false
		return false
	case heir != id.NoBroker && !ld.env.IsLive(heir):
		ld.compareWithout(epoch, heir)
		return false
	}
	return true
}

// successorChosen stops serving before an election is proposed. If there is no successor, serving
// resumes: an earlier successor's death changed the row, which voids the proposals that named it.
func (ld *leadership) successorChosen(epoch id.LeaderEpoch, to id.BrokerID) {
	if ld.leadsIn(epoch) {
		ld.tenure.resigning = to != id.NoBroker
	}
}
