package replica

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file is the leader's side of ISR changes. replication.Leader computes the desired ISR,
// considerISR proposes it as an AlterPartition command, and adopt applies the new row, which is the
// partition's metadata, once it is committed. The methods of leadership run under Replica.mu, and those
// of proposer in the background.
//
// The same command reports three facts, each of which clears something in the row:
//   - leasesExpired: no earlier leader can be serving any more (GraceNeeded).
//   - leaderEstablished: the ISR has the whole log of a leader that may have lacked records (Unclean, Unsure).
//   - clearEligible: the leader will commit without the eligible replicas (KIP-966).
//
// Invariant: at most one change is pending, and it is conditional on the partition epoch (KIP-497).

// noteFetch records that a follower has synced everything below offset. The caller has
// checked the leader epoch, that the follower is a replica, and that its broker epoch is not stale.
func (ld *leadership) noteFetch(fetch *FollowerFetch, offset id.Offset, now time.Duration) {
	from := fetch.From
	f := ld.followers.progress[from.Broker]
	ld.followers.lease.Fetched(from, fetch.Stamp, fetch.Stamped, now)
	leader := ld.input(now)
	// Took is the log end at election. While this follower was below it, another that asked to
	// leave may have been kept in the ISR for its copy of those records, and may now be removable.
	lackedInherited := f.End < leader.Took
	leader.Fetched(from, offset)
	ld.advance()
	mayExpand := len(ld.isr.members) < len(ld.isr.replicas)
	mayShrink := f.Leaving || lackedInherited // Tick detects lagging followers
	mayEndGrace := ld.meta.Row().GraceNeeded  // the follower may be the previous leader
	if mayExpand || mayShrink || mayEndGrace {
		ld.considerISR(now)
	}
}

// considerISR proposes an AlterPartition if the ISR or the row's flags must change and no
// proposal is pending.
func (ld *leadership) considerISR(now time.Duration) {
	comparing := ld.tenure.compare != nil
	switch {
	case ld.role != Leading || ld.isr.busy(now):
		return
	case comparing && ld.integrity.lostBelow > 0:
		return // a member that this leader removed might have the lost records
	case comparing && ld.tenure.compare.unsure:
		return // or the longest log
	}
	row := ld.meta.Row()
	if row.Epoch != ld.isr.rowEpoch { // it would be rejected; adopting the new row calls this again
		return
	}
	mayServe := func() bool {
		_, err := ld.mayServe(now)
		return err == nil
	}
	leader := ld.input(now)
	leader.CannotWrite = ld.store.dir.RejectsWrites()
	isr := leader.NextISR(ld.store.hw, mayServe)
	leasesExpired := row.GraceNeeded && mayServe()
	// GoesAlone is true if a replica outside isr must lose its eligibility, for example because it blocks reads or
	// a deletion, or because records will be committed without it.
	clearEligible := !comparing && leader.GoesAlone(isr, ld.store.hw, ld.logStart.target)
	leaderEstablished := ld.isNewlyEstablished(row)
	changesRow := !slices.Equal(isr, ld.isr.members) || leasesExpired || leaderEstablished || clearEligible
	if !changesRow {
		return
	}
	change := ld.isr.begin(isrChange{
		isr: isr, epochs: leader.Epochs(isr), leasesExpired: leasesExpired, leaderEstablished: leaderEstablished,
		clearEligible: clearEligible || len(isr) >= leader.MinISR, // such an ISR commits by itself
	})
	ld.watch.touch()
	ld.tasks.propose(ld.epoch, change)
}

// isNewlyEstablished reports whether the row's Unclean and Unsure flags can be cleared. While they are
// set, any new leader first compares its log with the other replicas (compare.go).
func (ld *leadership) isNewlyEstablished(row *state.Partition) bool {
	switch {
	case !row.Unclean && !row.Unsure:
		return false
	case ld.tenure.compare != nil:
		return false // another replica may yet report a longer log
	}
	// Otherwise a successor from the ISR could lack records, and skip the comparison.
	return ld.store.hw >= ld.tenure.epochStart
}

// propose retries an ISR change in the background until it has a result or is superseded.
func (p *proposer) propose(epoch id.LeaderEpoch, c *isrChange) {
	p.env.Go(func(ctx context.Context) {
		for p.proposeOnce(ctx, epoch, c) {
			if !clock.Sleep(ctx, env.RetryBackoff) {
				return
			}
		}
	})
}

// proposeOnce makes one attempt, and reports whether to retry because the outcome is unknown.
func (p *proposer) proposeOnce(ctx context.Context, epoch id.LeaderEpoch, c *isrChange) (again bool) {
	p.proposals <- struct{}{}
	defer func() { <-p.proposals }()
	p.mu.Lock()
	superseded := p.lead.isr.pending != c
	was := p.lead.isr.members
	p.mu.Unlock()
	if superseded {
		return false
	}
	self, selfEpoch := p.env.Self()
	cmd := &statepb.AlterPartition{
		TopicId: p.meta.topicID[:], Partition: p.meta.tp.Partition, Broker: int32(self),
		BrokerEpoch: uint64(selfEpoch), LeaderEpoch: int32(epoch), PartitionEpoch: int32(c.base),
		Waited: c.leasesExpired, Begun: c.leaderEstablished, Alone: c.clearEligible,
	}
	for i, b := range c.isr {
		cmd.Isr = append(cmd.Isr, int32(b))
		cmd.IsrEpochs = append(cmd.IsrEpochs, uint64(c.epochs[i]))
	}
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	res, err := p.env.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion, Level: state.MinLevel,
		Body: &statepb.Command_AlterPartition{AlterPartition: cmd},
	})
	if err != nil {
		return true
	}
	if res.Code == statepb.Code_OK {
		p.meta.logger().Info("ISR changed", slog.Any("from", was), slog.Any("to", c.isr),
			slog.Uint64("partitionEpoch", res.Epoch))
	} else {
		p.meta.logger().Info("ISR change rejected", slog.Any("from", was), slog.Any("to", c.isr),
			slog.String("code", res.Code.String()), slog.String("reason", res.Text))
	}
	// The result settles earlier attempts too: each was deduplicated with this one or precedes the
	// current view.
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lead.settleISR(c, res.Code == statepb.Code_OK)
	return false
}

// settleISR ends a proposal that has a result.
func (ld *leadership) settleISR(c *isrChange, accepted bool) {
	var notBefore time.Duration
	if !accepted {
		notBefore = ld.env.Clock.Boot() + env.RetryBackoff
	}
	ld.isr.settle(c, notBefore)
	if row := ld.meta.Row(); ld.leadsIn(row.LeaderEpoch) {
		ld.adopt(row)
	}
}

// adopt applies newer partition metadata within the current leader epoch.
func (ld *leadership) adopt(row *state.Partition) {
	if row.Epoch <= ld.isr.rowEpoch {
		return
	}
	if ld.role == Leading {
		ld.counts.isrChanged(ld.isr.members, row.ISR)
	}
	if !slices.Equal(ld.isr.replicas, row.Replicas) {
		ld.followers.wake()
	}
	ld.isr.assign(row)
	if ld.role != Leading {
		return
	}
	ld.trackReplicas()
	ld.compare()
	ld.advance()
	ld.considerISR(ld.env.Clock.Boot())
	ld.startsChanged()
	ld.watch.hw.wake() // the lease may be held now
}

// trackReplicas makes the follower states match the replica set.
func (ld *leadership) trackReplicas() {
	leader := ld.input(ld.env.Clock.Boot())
	leader.Track()
}
