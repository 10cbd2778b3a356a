package replica

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// noteFetch records that a follower has synced everything below offset. The caller has
// checked the leader epoch, that the follower is a replica, and that its broker epoch is not stale.
func (ld *leadership) noteFetch(from lease.Member, offset id.Offset, stamp time.Duration, stamped bool, now time.Duration) {
	f := ld.followers.progress[from.Broker]
	ld.followers.lease.Fetched(from, stamp, stamped, now)
	leader := ld.input(now)
	// Took is the log end at election. While this follower was below it, another that asked to
	// leave may have been kept in the ISR for its copy of those records, and may now be removable.
	lackedInherited := f.End < leader.Took
	leader.Fetched(from, offset)
	ld.advance()
	if len(ld.isr.members) < len(ld.isr.replicas) || f.Leaving || lackedInherited || ld.meta.Row().GraceNeeded { // otherwise Tick detects lagging followers
		ld.considerISR(now)
	}
}

// considerISR proposes an AlterPartition if the ISR or the row's flags must change and no
// proposal is pending.
func (ld *leadership) considerISR(now time.Duration) {
	if ld.role != Leading || ld.isr.busy(now) || ld.term.compare != nil && (ld.repair.lostBelow > 0 || ld.term.compare.unsure) {
		return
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
	clearEligible := ld.term.compare == nil && leader.GoesAlone(isr, ld.store.hw, ld.retention.target)
	leaderEstablished := (row.Unclean || row.Unsure) && ld.term.compare == nil && ld.env.View().Level() >= state.BegunLevel &&
		ld.store.hw >= ld.term.epochStart // or a successor from the ISR could lack records and skip the comparison
	if slices.Equal(isr, ld.isr.members) && !leasesExpired && !leaderEstablished && !clearEligible {
		return
	}
	change := ld.isr.begin(isrChange{isr: isr, epochs: leader.Epochs(isr), leasesExpired: leasesExpired, leaderEstablished: leaderEstablished,
		clearEligible: clearEligible || len(isr) >= leader.MinISR})
	ld.watch.touch()
	ld.tasks.propose(ld.epoch, change)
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
		TopicId: p.meta.topicID[:], Partition: p.meta.tp.Partition, Broker: int32(self), BrokerEpoch: uint64(selfEpoch),
		LeaderEpoch: int32(epoch), PartitionEpoch: int32(c.base), Waited: c.leasesExpired, Begun: c.leaderEstablished, Alone: c.clearEligible,
	}
	for i, b := range c.isr {
		cmd.Isr = append(cmd.Isr, int32(b))
		cmd.IsrEpochs = append(cmd.IsrEpochs, uint64(c.epochs[i]))
	}
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	res, err := p.env.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion, Level: state.MinLevel, Body: &statepb.Command_AlterPartition{AlterPartition: cmd},
	})
	if err != nil {
		return true
	}
	if res.Code == statepb.Code_OK {
		p.meta.logger().Info("ISR changed", slog.Any("from", was), slog.Any("to", c.isr), slog.Uint64("partitionEpoch", res.Epoch))
	} else {
		p.meta.logger().Info("ISR change rejected", slog.Any("from", was), slog.Any("to", c.isr), slog.String("code", res.Code.String()), slog.String("reason", res.Text))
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
	ld.track()
	ld.compare()
	ld.advance()
	ld.considerISR(ld.env.Clock.Boot())
	ld.startsChanged()
	ld.watch.hw.wake() // the lease may be held now
}

// track makes the follower states match the replica set.
func (ld *leadership) track() {
	leader := ld.input(ld.env.Clock.Boot())
	leader.Track()
}
