package replica

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// leadership owns a replica's role and, while it leads, the ISR, the lease and the waiting writes.
// Replica.mu guards it. It does no I/O and never blocks: what must reach the controller is handed
// to leaderTasks.
//
// Invariants:
//   - A leader epoch is led at most once: finishedEpoch covers every epoch that was led or refused.
//   - tenure, the followers' progress and the pending ISR change exist only while role is Leading.
//     Leaving the role fails every waiting write.
//   - The high watermark advances only in the row's leader epoch, and after the log comparison.
//   - Nothing is served while resigning, comparing logs or without the lease.
type leadership struct {
	*shared
	leadershipDeps

	role          Role
	epoch         id.LeaderEpoch // of the role
	leader        id.BrokerID
	finishedEpoch id.LeaderEpoch    // may not lead at or below this epoch: followers may have more of it
	refusedEpoch  id.LeaderEpoch    // the last leadership refused, so that it is logged once
	declined      *declinedElection // the last one, or nil
	followed      lease.Following
	caughtUp      bool // this follower has reached the last high watermark that the current leader sent

	isr       isrState
	followers followers
	tenure    tenure
}

// leadershipDeps is all that leadership can reach of its replica.
type leadershipDeps struct {
	meta      *Metadata
	store     *storage
	logStart  *logStart
	integrity *integrity
	watch     *wakeups
	tasks     leaderTasks
	// startDeletion deletes, in the background, the records that the followers have deleted.
	startDeletion func()
}

// leaderTasks commits a leader's decisions in the background. proposer implements it.
type leaderTasks interface {
	propose(epoch id.LeaderEpoch, c *isrChange)
	resign(epoch id.LeaderEpoch, heir id.BrokerID)
	recordLoss(step *prerequisite, epoch id.LeaderEpoch, lost adminapi.OffsetRange)
	lowerOffsets(step *prerequisite, epoch id.LeaderEpoch, end id.Offset)
}

// tenure is what a leader knows while it leads in one leader epoch.
type tenure struct {
	newest      id.BrokerEpoch // highest broker epoch of the other replicas at election
	epochStart  id.Offset      // end of the records inherited at election; a lower high watermark is not exposed
	leaseLostAt time.Duration  // Boot time at which the lease was lost, or 0
	acks        ackQueue
	// superseded: the next leader has made its final fetch (takeover.go), possibly before the election is applied here.
	superseded bool
	// mirrored: in this epoch only a mirror writes (mirror.go).
	mirrored bool
	commits  commitHistory
	// producerScan is shared by the cuts of this epoch (backup.go).
	producerScan *log.ProducerScan
	// resigning: leadership is being handed over, nothing is served any more.
	resigning bool
	// compare is set while the log may be incomplete. Nothing is appended, served or replicated.
	compare *comparison
}

func newLeadership(s *shared, deps leadershipDeps) leadership {
	return leadership{
		shared: s, leadershipDeps: deps, epoch: -1, leader: id.NoBroker, finishedEpoch: -1, refusedEpoch: -1,
		followed: lease.NewFollowing(s.began), isr: isrState{rowEpoch: -1}, followers: followers{watch: deps.watch},
	}
}

// leadsIn reports whether the role is that of the leader of an epoch.
func (ld *leadership) leadsIn(epoch id.LeaderEpoch) bool {
	return ld.role == Leading && ld.epoch == epoch
}

// leadsAlone reports whether this replica leads, and no other is in sync.
func (ld *leadership) leadsAlone() bool { return ld.role == Leading && len(ld.isr.members) == 1 }

// input combines the log, the ISR and the followers' progress for the decisions of package replication. now is the
// current Boot time, and may be 0 if follower lag is irrelevant.
// It first credits idle followers with their sessions' latest fetches. The result shares the followers'
// progress, which its methods may change.
func (ld *leadership) input(now time.Duration) replication.Leader {
	ld.followers.readHeartbeats()
	self, epoch := ld.env.Self()
	l := replication.Leader{
		Self:      lease.Member{Broker: self, Epoch: epoch},
		Replicas:  ld.isr.replicas,
		ISR:       ld.isr.members,
		Eligible:  ld.isr.eligible,
		Asked:     ld.isr.proposed(),
		Followers: ld.followers.progress,

		Start:       ld.store.log.LogStart(),
		DeletesFrom: ld.store.log.DeletesFrom(),
		End:         ld.store.log.LogEnd(),
		Synced:      ld.syncedEnd(ld.store.log),
		Took:        ld.tenure.epochStart,
		Named:       ld.logStart.target,
		Unagreed:    ld.logStart.unagreed(),

		MinISR: ld.meta.minISR(),
		Lag:    ld.lag.at(now),
		LagMax: ld.store.syncer.lagLimit(),
		View:   ld.env.View(),

		AcksOneEnd:      ld.tenure.acks.acksOneEnd,
		Stopping:        ld.shuttingDown.Load(),
		DiskHung:        ld.store.dir.Hung(),
		ReadBelowMinISR: ld.env.ReadBelowMinISR,
	}
	if row := ld.meta.Row(); row.Reassigned() {
		l.Target = row.Target()
	}
	return l
}

// leads returns nil if the replica leads and has finished its log comparison. epoch is the leader epoch that a
// request names, or -1 to accept any.
func (ld *leadership) leads(epoch id.LeaderEpoch) error {
	if err := ld.elected(epoch); err != nil {
		return err
	}
	if ld.tenure.compare != nil {
		return fmt.Errorf("%w: %s is comparing its log with the other replicas", errcode.ErrNotLeader, ld.meta)
	}
	return nil
}

// elected returns nil if the replica leads in the row's leader epoch, and epoch is that one or -1.
func (ld *leadership) elected(epoch id.LeaderEpoch) error {
	if err := ld.checkEpoch(epoch); err != nil {
		return err
	}
	if row := ld.meta.Row(); ld.role != Leading || row.LeaderEpoch != ld.epoch {
		return fmt.Errorf("%w: %s (%v at epoch %d, leader %d)",
			errcode.ErrNotLeader, ld.meta, ld.role, row.LeaderEpoch, row.Leader)
	}
	return nil
}

// checkEpoch checks that the replica is open and that the request's leader epoch, unless -1, is
// current.
func (ld *leadership) checkEpoch(epoch id.LeaderEpoch) error {
	row := ld.meta.Row()
	known := max(row.LeaderEpoch, ld.epoch)
	switch {
	case row == deletedRow || ld.role == Closed:
		return fmt.Errorf("%w: %s is deleted or closed", ld.meta.goneError(), ld.meta)
	case epoch >= 0 && epoch > known:
		return fmt.Errorf("%w: %s is at leader epoch %d, the request has %d",
			errcode.ErrUnknownLeaderEpoch, ld.meta, known, epoch)
	case epoch >= 0 && epoch < known:
		return fmt.Errorf("%w: %s is at leader epoch %d, the request has %d",
			errcode.ErrFencedLeaderEpoch, ld.meta, known, epoch)
	}
	return nil
}

// syncedEnd returns the offset up to which this replica may acknowledge records.
func (ld *leadership) syncedEnd(l *log.Log) id.Offset {
	//plant:follower-unsynced condition ld.role == Following
	if ld.env.UnsyncedAcks {
		return l.LogEnd()
	}
	return l.SyncedEnd()
}

// advance advances the high watermark and the agreed log start offset. It acknowledges the
// writes below the high watermark if enough replicas are in sync. It does nothing unless the replica leads.
func (ld *leadership) advance() {
	ld.watch.touch()
	switch {
	case ld.role != Leading:
		return
	case ld.tenure.compare != nil:
		return // this log may not be the one that will lead
	case ld.meta.Row().LeaderEpoch != ld.epoch:
		return // the next leader may have another ISR
	}
	var now time.Duration
	if len(ld.isr.members) < len(ld.isr.replicas) { // only followers that may join the ISR need the clock
		now = ld.env.Clock.Boot()
	}
	leader := ld.input(now)
	raised := ld.store.raiseHighWatermark(leader.HighWatermark())
	if raised && ld.env.ReadNearby {
		ld.followers.wake() // followers have readers who wait for this
	}
	if ld.logStart.agreed < leader.Start && leader.CommonStart(leader.Start) == leader.Start {
		// Every electable follower has reached the leader's log start offset, so clients may see it.
		ld.logStart.agree(leader.Start)
		ld.watch.hw.wake()
		ld.followers.wake()
	}
	ld.tenure.acks.noteSynced(leader.Synced)
	if ld.tenure.acks.needsLease() {
		safe := ld.safeBelow(&leader)
		ld.tenure.acks.releaseFlushes(min(ld.store.log.SyncedEnd(), safe))
		ld.tenure.acks.releaseOnes(min(leader.AckLimit(ld.store.hw), safe))
	}
	ld.tenure.acks.release(&leader, ld.store.hw)
}
