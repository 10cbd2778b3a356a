// Package replica owns the state of this broker's replicas: roles, ISR, watermarks, log writes and
// repair. A Set holds one Replica per partition. A "row" is a partition's metadata
// (state.Partition). Package partition lists the invariants.
//
// A Replica has two locks, taken in this order: appendMu, to write the log or change the role, then
// mu, for its fields and never across I/O. Neither is visible outside the package. Decisions are
// made by the pure package replication.
//
// Terms:
//   - Electable: in the ISR or an eligible leader replica (KIP-966). row.HasCommitted tests this.
//   - Inherited records: those in a leader's log when it was elected.
//   - Comparison: a new leader whose log may be incomplete collects the other replicas' log ends
//     before it serves, and hands over if one is longer (compare.go).
//   - Lease: the time-limited permission to serve reads, renewed by the controller or by followers'
//     fetches. If a row has GraceNeeded, the new leader first waits for earlier leases to expire.
//   - Metadata recovery: an operator restored the Raft state after losing it, so it may be older
//     than the logs. Leader epochs then jump, which state.Leapt detects. A row is Unsure while the
//     replica with the longest log is unknown.
//   - Set aside: move records or a directory out of the log and keep them for the operator.
//   - Log end checkpoint (dirs.Ends): each log's durable range, stored with the metadata log so
//     that data loss in a log directory is detected.
//   - Agreed log start offset: one that every electable replica has reached.
//   - Touch: schedule a replica for the periodic checks of Set.Tick, which skips idle replicas.
//   - Reconciler: the goroutine of package partition that opens, updates and closes replicas.
//   - Boot time: monotonic time since the machine booted, including suspension.
//   - Level: the cluster's feature level, like Kafka's metadata.version.
package replica

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/internal/recovery"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Role is what a replica does.
type Role uint8

const (
	// Idle: there is no leader, or this process may not lead in the current epoch. Requests get
	// ErrNotLeader.
	Idle Role = iota
	// Following: a fetcher pulls from the leader.
	Following
	// Leading: accepts appends, and serves reads while it holds the lease.
	Leading
	// Failed: the disk failed; nothing is written or served until the replica is opened again.
	Failed
	// Closed: closed for good (deleted, or the manager stopped).
	Closed
)

func (r Role) String() string {
	return [...]string{"idle", "following", "leading", "failed", "gone"}[r]
}

// Replica is this broker's copy of one partition.
type Replica struct {
	*shared
	// The exported fields never change.
	ID      id.TopicPartition
	TopicID id.TopicID
	Dir     *logdir.Dir
	Path    string
	Traffic *Traffic

	// row is the latest applied metadata. It fences requests immediately; the role follows later.
	row  atomic.Pointer[state.Partition]
	conf atomic.Pointer[TopicConfig]

	// appendMu serializes log writes and role changes. Replacing the log also requires mu.
	appendMu  sync.Mutex
	repairing repair      // the repair in progress; guarded by appendMu
	dropping  atomic.Bool // DropCorrupt is running

	countedBytes int64 // its share of Traffic.Stored; only Tick uses it

	mu sync.Mutex
	s  replicaState
}

// replicaState is guarded by replica.mu.
type replicaState struct {
	log        *log.Log
	ticksLeft  uint8  // 0: not in the active list
	generation uint32 // counts how often log was opened
	role       Role
	epoch      id.LeaderEpoch    // of the role
	rowEpoch   id.PartitionEpoch // partition epoch of isr, eligible and replicas
	leader     id.BrokerID
	replicas   []id.BrokerID
	isr        []id.BrokerID
	eligible   []id.BrokerID
	hw         id.Offset
	followed   lease.Following
	// startAgreed is a log start offset that every electable replica has reached (retention.go).
	startAgreed id.Offset
	// startRefused means that this follower failed to persist the leader's log start offset.
	startRefused  bool
	hwWatch       watchers        // consumers: the high watermark, lease or role changed
	subscriptions []*Subscription // followers: the log end or the role changed
	// startWatch: the log start of a follower has risen, or the role changed.
	startWatch          watchers
	failure             error
	writeErr            error          // last write error other than a full disk; cleared by a success
	finishedEpoch       id.LeaderEpoch // may not lead at or below this epoch: followers may have more of it
	corruptFrom         id.Offset      // first corrupt offset, or -1
	intactFrom          id.Offset      // readable offset after the last corruption found as leader, or 0
	retryAt             time.Duration  // Boot time to reopen a failed log, or to log a write error again
	complete            bool           // the log has every committed record, as far as this run can know (compare.go)
	tailVerified        bool           // the current leader has verified the last batch (log.Tail)
	matchedIn           id.LeaderEpoch // the latest epoch in which the log was known to be a prefix of the leader's
	caughtUp            bool           // this follower has reached the current leader's high watermark
	lostBelow           id.Offset      // records up to here were durable and are gone; 0: none known
	checkpointSuspended bool           // see suspendCheckpoint
	rebuild             *rebuild       // requested, but not yet processed (rebuild.go)
	refused             id.LeaderEpoch // the last leadership refused, so that it is logged once
	hold                compactionHold
	// unrecordedLoss takes the place of the row's Loss below Release04Level.
	unrecordedLoss *recovery.Range
	// parked is what a follower still reports after a full disk failed its log (parkLocked), or nil.
	parked *replication.Position

	lead leadState // meaningful while leading
}

// leadState is what only a leader has.
type leadState struct {
	newest         id.BrokerEpoch // highest broker epoch of the other replicas at election
	epochStart     id.Offset      // log end at election; a lower high watermark is not exposed
	inheritedStart id.Offset      // log start at election; reads wait until it is agreed
	start          id.Offset      // target log start offset, applied after the followers (retention.go)
	why            string         // reason for start, for logging
	followers      map[id.BrokerID]*replication.Follower
	pending        *isrChange
	lease          *lease.Leading
	leaseLostAt    time.Duration // Boot time at which the lease was lost, or 0
	acks           []*ackWait    // ascending offsets
	// acked is the end of what this leader or an earlier one may have acknowledged with acks=1. acksOneEnd includes the writes that still wait.
	acked, acksOneEnd id.Offset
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
	// proposeAfter is the Boot time before which no change of the ISR is proposed, after a refusal.
	proposeAfter time.Duration
}

// leaderLocked returns the input for package replication. now is the current Boot time, and may be
// 0 if follower lag is irrelevant.
func (r *Replica) leaderLocked(now time.Duration) replication.Leader {
	r.readHeartbeatsLocked()
	self, epoch := r.env.Self()
	l := replication.Leader{
		Self: lease.Member{Broker: self, Epoch: epoch}, Replicas: r.s.replicas, ISR: r.s.isr, Eligible: r.s.eligible, Followers: r.s.lead.followers,
		Start: r.s.log.LogStart(), DeletesFrom: r.s.log.DeletesFrom(), End: r.s.log.LogEnd(), Synced: r.syncedEnd(r.s.log), Took: r.s.lead.epochStart,
		Named: r.s.lead.start, Unagreed: r.pendingStartLocked(),
		MinISR: r.minISRLocked(), Lag: r.lag.at(now), LagMax: r.LagLimit(), View: r.env.View(),
		AcksOneEnd: r.s.lead.acksOneEnd, Stopping: r.leaving.Load(), ReadBelowMinISR: r.env.ReadBelowMinISR,
	}
	if p := r.s.lead.pending; p != nil {
		l.Asked = p.isr
	}
	if row := r.row.Load(); row.Reassigned() {
		l.Target = row.Target()
	}
	return l
}

// LeaderLog returns the log if the replica leads in the latest known epoch. epoch is the request's
// current leader epoch, or -1 to skip that check (KIP-320).
func (r *Replica) LeaderLog(epoch id.LeaderEpoch) (*log.Log, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.s.log, r.leadsLocked(epoch)
}

// leadsLocked is electedLocked, and also fails until the log comparison has finished.
func (r *Replica) leadsLocked(epoch id.LeaderEpoch) error {
	if err := r.electedLocked(epoch); err != nil {
		return err
	}
	if r.s.lead.compare != nil {
		return fmt.Errorf("%w: %s is comparing its log with the other replicas", errcode.ErrNotLeader, r)
	}
	return nil
}

// electedLocked checks role and epochs.
func (r *Replica) electedLocked(epoch id.LeaderEpoch) error {
	if err := r.epochLocked(epoch); err != nil {
		return err
	}
	if row := r.row.Load(); r.s.role != Leading || row.LeaderEpoch != r.s.epoch {
		return fmt.Errorf("%w: %s (%v at epoch %d, leader %d)", errcode.ErrNotLeader, r, r.s.role, row.LeaderEpoch, row.Leader)
	}
	return nil
}

// epochLocked checks that the replica is open and that the request's leader epoch, unless -1, is
// current.
func (r *Replica) epochLocked(epoch id.LeaderEpoch) error {
	row := r.row.Load()
	known := max(row.LeaderEpoch, r.s.epoch)
	switch {
	case row == deletedRow || r.s.role == Closed:
		return fmt.Errorf("%w: %s is deleted or closed", r.goneLocked(), r)
	case epoch >= 0 && epoch > known:
		return fmt.Errorf("%w: %s is at leader epoch %d, the request has %d", errcode.ErrUnknownLeaderEpoch, r, known, epoch)
	case epoch >= 0 && epoch < known:
		return fmt.Errorf("%w: %s is at leader epoch %d, the request has %d", errcode.ErrFencedLeaderEpoch, r, known, epoch)
	}
	return nil
}

func (r *Replica) goneLocked() error {
	if r.row.Load() == deletedRow {
		return errcode.ErrUnknownTopicOrPartition
	}
	return errcode.ErrNotLeader
}

func (r *Replica) String() string { return fmt.Sprintf("%s-%d", r.ID.Topic, r.ID.Partition) }

// syncedEnd returns the offset up to which this replica may acknowledge records.
func (r *Replica) syncedEnd(l *log.Log) id.Offset {
	//plant:follower-unsynced condition r.s.role == Following
	if r.env.UnsyncedAcks {
		return l.LogEnd()
	}
	return l.SyncedEnd()
}

// advanceLocked advances the high watermark and the agreed log start offset. It acknowledges the
// writes below the high watermark if enough replicas are in sync.
func (r *Replica) advanceLocked() {
	r.touchLocked()
	if r.s.role != Leading || r.s.lead.compare != nil || r.row.Load().LeaderEpoch != r.s.epoch { // the next leader may have another ISR
		return
	}
	var now time.Duration
	if len(r.s.isr) < len(r.s.replicas) {
		now = r.env.Clock.Boot()
	}
	leader := r.leaderLocked(now)
	if hw := leader.HighWatermark(); hw > r.s.hw {
		r.s.hw = hw
		r.s.hwWatch.wake()
		if r.env.ReadNearby {
			r.wakeFollowersLocked() // followers have readers who wait for this
		}
	}
	if r.s.startAgreed < leader.Start && leader.CommonStart(leader.Start) == leader.Start {
		r.s.startAgreed = leader.Start
		r.s.hwWatch.wake()
		r.wakeFollowersLocked()
	}
	r.noteSyncedLocked(leader.Synced)
	r.releaseOnesLocked(&leader)
	n := 0
	for n < len(r.s.lead.acks) && r.s.lead.acks[n].need <= r.s.hw && (n > 0 || leader.Acknowledges()) {
		r.s.lead.acks[n].settle(nil)
		n++
	}
	r.s.lead.acks = slices.Delete(r.s.lead.acks, 0, n)
}

func (r *Replica) minISRLocked() int { return r.row.Load().MinISR(r.conf.Load().MinISR) }

// leaveRoleLocked fails waiting requests and clears the role's state. An epoch that it led cannot
// be led again.
func (r *Replica) leaveRoleLocked(why error) {
	if r.s.role == Leading {
		r.s.finishedEpoch = max(r.s.finishedEpoch, r.s.epoch)
	}
	for _, a := range r.s.lead.acks {
		a.settle(why)
	}
	r.s.lead, r.s.caughtUp = leadState{}, false
	r.s.hwWatch.wake()
	r.wakeFollowersLocked()
	r.s.startWatch.wake()
}

// Key identifies the partition by topic ID.
func (r *Replica) Key() state.TopicIDPartition {
	return state.TopicIDPartition{Topic: r.TopicID, Partition: r.ID.Partition}
}

// Row returns the partition's latest metadata.
func (r *Replica) Row() *state.Partition { return r.row.Load() }

// Config returns the topic's configuration.
func (r *Replica) Config() *TopicConfig { return r.conf.Load() }

// Logger adds the partition to each message.
func (r *Replica) Logger() *slog.Logger {
	return r.env.Log.With(slog.String("topic", r.ID.Topic), slog.Int("partition", int(r.ID.Partition)))
}
