package replica

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// isrChange is a pending AlterPartition. It is retried until it has a result, because an attempt
// with an unknown outcome may still commit.
type isrChange struct {
	base              id.PartitionEpoch // partition epoch that the change is based on
	isr               []id.BrokerID
	epochs            []id.BrokerEpoch // broker epochs of isr; 0 is not checked
	leasesExpired     bool             // earlier leaders' leases have expired; clears the row's GraceNeeded
	leaderEstablished bool             // the log comparison is over and the ISR has the inherited log
	clearEligible     bool             // clears the eligible leader replicas
}

// lagClock is a replication.LagClock that is safe for concurrent use. It measures follower lag
// without the time during which this broker was paused.
type lagClock struct {
	mu    sync.Mutex
	clock replication.LagClock
}

func newLagClock(boot, maxStep time.Duration) lagClock {
	return lagClock{clock: replication.NewLagClock(boot, maxStep)}
}

func (c *lagClock) at(boot time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clock.At(boot)
}

func (c *lagClock) check(boot time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock.Check(boot)
}

// noteFetchLocked records that a follower has synced everything below offset. The caller has
// checked the leader epoch.
func (r *Replica) noteFetchLocked(from lease.Member, offset id.Offset, stamp time.Duration, stamped bool, now time.Duration) {
	f := r.s.lead.followers[from.Broker]
	if f == nil || from.Epoch < f.Epoch {
		return // not a replica, or a stale broker epoch
	}
	r.s.lead.lease.Fetched(from, stamp, stamped, now)
	leader := r.leaderLocked(now)
	// Took is the log end at election. While this follower was below it, another that asked to
	// leave may have been kept in the ISR for its copy of those records, and may now be removable.
	lackedInherited := f.End < leader.Took
	leader.Fetched(from, offset)
	r.advanceLocked()
	if len(r.s.isr) < len(r.s.replicas) || f.Leaving || lackedInherited || r.row.Load().GraceNeeded { // otherwise Tick detects lagging followers
		r.considerISRLocked(now)
	}
}

// considerISRLocked proposes an AlterPartition if the ISR or the row's flags must change and no
// proposal is pending.
func (r *Replica) considerISRLocked(now time.Duration) {
	if r.s.role != Leading || r.s.lead.pending != nil || now < r.s.lead.proposeAfter || r.s.lead.compare != nil && (r.s.lostBelow > 0 || r.s.lead.compare.unsure) {
		return
	}
	row := r.row.Load()
	if row.Epoch != r.s.rowEpoch { // it would be rejected; adopting the new row calls this again
		return
	}
	mayServe := func() bool {
		_, err := r.leaseLocked(now)
		return err == nil
	}
	leader := r.leaderLocked(now)
	leader.CannotWrite = r.Dir.RejectsWrites()
	isr := leader.NextISR(r.s.hw, mayServe)
	leasesExpired := row.GraceNeeded && mayServe()
	clearEligible := r.s.lead.compare == nil && leader.GoesAlone(isr, r.s.hw, r.s.lead.start)
	leaderEstablished := (row.Unclean || row.Unsure) && r.s.lead.compare == nil && r.env.View().Level() >= state.BegunLevel &&
		r.s.hw >= r.s.lead.epochStart // or a successor from the ISR could lack records and skip the comparison
	if slices.Equal(isr, r.s.isr) && !leasesExpired && !leaderEstablished && !clearEligible {
		return
	}
	r.s.lead.pending = &isrChange{base: r.s.rowEpoch, isr: isr, epochs: leader.Epochs(isr), leasesExpired: leasesExpired, leaderEstablished: leaderEstablished,
		clearEligible: clearEligible || len(isr) >= leader.MinISR}
	r.touchLocked()
	r.propose(r.s.epoch, r.s.lead.pending)
}

// maxProposals bounds the ISR changes in flight. A returning broker causes one per partition, and they must not delay other metadata writes or time out.
const maxProposals = 1024

// propose retries an ISR change in the background until it has a result or is superseded.
func (r *Replica) propose(epoch id.LeaderEpoch, c *isrChange) {
	r.env.Go(func(ctx context.Context) {
		for r.proposeOnce(ctx, epoch, c) {
			if !clock.Sleep(ctx, env.RetryBackoff) {
				return
			}
		}
	})
}

// proposeOnce makes one attempt, and reports whether to retry because the outcome is unknown.
func (r *Replica) proposeOnce(ctx context.Context, epoch id.LeaderEpoch, c *isrChange) (again bool) {
	r.proposals <- struct{}{}
	defer func() { <-r.proposals }()
	r.mu.Lock()
	superseded := r.s.lead.pending != c
	was := r.s.isr
	r.mu.Unlock()
	if superseded {
		return false
	}
	self, selfEpoch := r.env.Self()
	cmd := &statepb.AlterPartition{
		TopicId: r.TopicID[:], Partition: r.ID.Partition, Broker: int32(self), BrokerEpoch: uint64(selfEpoch),
		LeaderEpoch: int32(epoch), PartitionEpoch: int32(c.base), Waited: c.leasesExpired, Begun: c.leaderEstablished, Alone: c.clearEligible,
	}
	for i, b := range c.isr {
		cmd.Isr = append(cmd.Isr, int32(b))
		cmd.IsrEpochs = append(cmd.IsrEpochs, uint64(c.epochs[i]))
	}
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	res, err := r.env.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion, Level: state.MinLevel, Body: &statepb.Command_AlterPartition{AlterPartition: cmd},
	})
	if err != nil {
		return true
	}
	if res.Code == statepb.Code_OK {
		r.Logger().Info("ISR changed", slog.Any("from", was), slog.Any("to", c.isr), slog.Uint64("partitionEpoch", res.Epoch))
	} else {
		r.Logger().Info("ISR change rejected", slog.Any("from", was), slog.Any("to", c.isr), slog.String("code", res.Code.String()), slog.String("reason", res.Text))
	}
	// The result settles earlier attempts too: each was deduplicated with this one or precedes the
	// current view.
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.s.lead.pending == c {
		r.s.lead.pending = nil
		if res.Code != statepb.Code_OK {
			r.s.lead.proposeAfter = r.env.Clock.Boot() + env.RetryBackoff
		}
	}
	if row := r.row.Load(); r.s.role == Leading && row.LeaderEpoch == r.s.epoch {
		r.adoptLocked(row)
	}
	return false
}

// adoptLocked applies newer partition metadata within the current leader epoch.
func (r *Replica) adoptLocked(row *state.Partition) {
	if row.Epoch <= r.s.rowEpoch {
		return
	}
	if r.s.role == Leading {
		r.counts.isrChanged(r.s.isr, row.ISR)
	}
	if !slices.Equal(r.s.replicas, row.Replicas) {
		r.wakeFollowersLocked()
	}
	r.s.rowEpoch, r.s.isr, r.s.eligible, r.s.replicas = row.Epoch, row.ISR, row.Eligible, row.Replicas
	if r.s.role != Leading {
		return
	}
	if p := r.s.lead.pending; p != nil && p.base < row.Epoch {
		r.s.lead.pending = nil
	}
	r.trackLocked()
	r.compareLocked()
	r.advanceLocked()
	r.considerISRLocked(r.env.Clock.Boot())
	r.startsChangedLocked()
	r.s.hwWatch.wake() // the lease may be held now
}

// trackLocked makes the follower states match the replica set.
func (r *Replica) trackLocked() {
	if r.s.lead.followers == nil {
		r.s.lead.followers = map[id.BrokerID]*replication.Follower{}
	}
	leader := r.leaderLocked(r.env.Clock.Boot())
	leader.Track()
}

// LagLimit is how long a follower may lag.
func (s *shared) LagLimit() time.Duration {
	return replication.LagLimit(s.env.ReplicaLagMax, time.Duration(s.lastSync.Load()))
}
