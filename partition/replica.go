package partition

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// role is what a replica does.
type role uint8

const (
	// idle: no leader is known, or this incarnation may not lead the row's epoch. Everything is answered ErrNotLeader.
	idle role = iota
	// following: a fetcher pulls from the leader.
	following
	// leading: appends and answers, within the right to serve.
	leading
	// failed: the disk failed; nothing is written or served until the replica is opened again.
	failed
	// gone: closed for good (deleted, or the manager stopped).
	gone
)

func (r role) String() string {
	return [...]string{"idle", "following", "leading", "failed", "gone"}[r]
}

// replica is this broker's copy of one partition.
type replica struct {
	m       *Manager
	tp      id.TopicPartition
	topicID id.TopicID
	disk    *disk
	dir     string
	logger  *slog.Logger
	traffic *traffic

	// row is the newest applied row; role decisions follow it, but what it fences is fenced at once.
	row  atomic.Pointer[state.Partition]
	conf atomic.Pointer[topicConfig]

	// appendMu is held by whoever writes the log or changes the role. The log pointer changes only under it and mu.
	appendMu  sync.Mutex
	repairing repair // under appendMu: the one that runs

	mu sync.Mutex
	s  replicaState
}

// replicaState is guarded by replica.mu.
type replicaState struct {
	log      *log.Log
	role     role
	epoch    id.LeaderEpoch    // of the role
	rowEpoch id.PartitionEpoch // of the row that isr is from
	leader   id.BrokerID
	replicas []id.BrokerID
	isr      []id.BrokerID
	eligible []id.BrokerID
	hw       id.Offset
	followed lease.Following
	// startAgreed: the log of each replica that may lead begins here or above, as far as this run has heard (retention.go).
	startAgreed id.Offset
	// startRefused: this follower's disk has not taken the leader's log start.
	startRefused bool
	hwWatch      watchers     // consumers: the high watermark, the right to serve or the role changed
	endWatch     replicaItems // followers: the log end or the role changed
	// startWatch: the log start of a follower has risen, or the role changed.
	startWatch watchers
	failure    error
	refusal    error          // why the disk refused the last append or log start (not for want of room); nil once one succeeded
	overEpoch  id.LeaderEpoch // this process may not lead at or below it: what followers have of that epoch may not be here
	damagedAt  id.Offset      // bytes from here on are damaged; -1: none
	soundFrom  id.Offset      // behind the last damage that it has met as the leader; 0: not known
	retryAt    time.Duration  // Boot time at which a failed replica is opened again, or a refusing disk is told of again
	whole      bool           // the log has every committed record, as far as this run can know (compare.go)
	compared   bool           // the leader of this epoch has found the last batch here to be its own (log.Tail)
	marked     bool           // this follower has heard what its leader takes for committed, and has it
	lostBelow  id.Offset      // records up to here were durable and are gone; 0: none known
	cutting    bool           // the log is being shortened: how far it reaches is noted by whoever does it
	renewal    *renewal       // asked for, and not yet looked at (renew.go)
	refused    id.LeaderEpoch // the last leadership refused, so that it is logged once

	lead leadState // meaningful while leading
}

// leadState is what only a leader has.
type leadState struct {
	newest     id.BrokerEpoch // of the other replicas' brokers at the takeover: one above it has registered since
	epochStart id.Offset      // log end at the takeover: the high watermark is not shown below it
	tookStart  id.Offset      // log start at the takeover: nothing is shown before it is agreed
	start      id.Offset      // where the log is to begin, once the whole ISR does (retention.go)
	why        string         // what is below is to go
	followers  map[id.BrokerID]*replication.Follower
	pending    *isrChange
	right      *lease.Leading
	severed    time.Duration // since when there is no right to serve; 0: there is
	acks       []*ackWait    // ascending offsets
	// acked is the end of what this leader or an earlier one may have acknowledged with acks=1. acksOneEnd includes the writes that still wait.
	acked, acksOneEnd id.Offset
	// superseded: the next leader has made its final fetch (takeover.go), possibly before the election is applied here.
	superseded bool
	// resigning: leadership is being handed over, nothing is served any more.
	resigning bool
	// compare, unless nil: nobody knows yet whether this log is whole, and nothing is appended, shown or replicated.
	compare *comparison
	// proposeAfter is the Boot time before which no change of the ISR is proposed, after a refusal.
	proposeAfter time.Duration
}

// leaderLocked is what this leader decides on. now is a Boot time that was just read; where all replicas are in sync nobody is measured by it.
func (r *replica) leaderLocked(now time.Duration) replication.Leader {
	self, epoch := r.m.deps.Self()
	l := replication.Leader{
		Self: lease.Member{Broker: self, Epoch: epoch}, Replicas: r.s.replicas, ISR: r.s.isr, Eligible: r.s.eligible, Followers: r.s.lead.followers,
		Start: r.s.log.LogStart(), DeletesFrom: r.s.log.DeletesFrom(), End: r.s.log.LogEnd(), Synced: r.syncedEnd(r.s.log), Took: r.s.lead.epochStart,
		Named: r.s.lead.start, Unagreed: r.unagreedLocked(),
		MinISR: r.minISRLocked(), Lag: r.m.lag.at(now), LagMax: r.m.lagLimit(), View: r.m.view(),
		AcksOneEnd: r.s.lead.acksOneEnd, Stopping: r.m.leaving.Load(), ReadBelowMinISR: r.m.cfg.ReadBelowMinISR,
	}
	if p := r.s.lead.pending; p != nil {
		l.Asked = p.isr
	}
	return l
}

// leaderAt returns the open log if the replica leads and nothing newer is known. epoch is the caller's idea of the leader
// epoch, -1 for none (KIP-320).
func (r *replica) leaderAt(epoch id.LeaderEpoch) (*log.Log, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.s.log, r.leadsLocked(epoch)
}

// leadsLocked checks role and epochs, and that the leader may begin.
func (r *replica) leadsLocked(epoch id.LeaderEpoch) error {
	if err := r.electedLocked(epoch); err != nil {
		return err
	}
	if r.s.lead.compare != nil {
		return fmt.Errorf("%w: %s is comparing its log with the other replicas", ErrNotLeader, r)
	}
	return nil
}

// electedLocked checks role and epochs.
func (r *replica) electedLocked(epoch id.LeaderEpoch) error {
	if err := r.epochLocked(epoch); err != nil {
		return err
	}
	if row := r.row.Load(); r.s.role != leading || row.LeaderEpoch != r.s.epoch {
		return fmt.Errorf("%w: %s (%v at epoch %d, leader %d)", ErrNotLeader, r, r.s.role, row.LeaderEpoch, row.Leader)
	}
	return nil
}

// epochLocked checks that the replica is there, and what a client takes for the leader's epoch; -1: it does not say.
func (r *replica) epochLocked(epoch id.LeaderEpoch) error {
	row := r.row.Load()
	known := max(row.LeaderEpoch, r.s.epoch)
	switch {
	case row == deletedRow || r.s.role == gone:
		return fmt.Errorf("%w: %s is deleted or closed", r.goneLocked(), r)
	case epoch >= 0 && epoch > known:
		return fmt.Errorf("%w: %s is at leader epoch %d, the request has %d", ErrUnknownLeaderEpoch, r, known, epoch)
	case epoch >= 0 && epoch < known:
		return fmt.Errorf("%w: %s is at leader epoch %d, the request has %d", ErrFencedLeaderEpoch, r, known, epoch)
	}
	return nil
}

func (r *replica) goneLocked() error {
	if r.row.Load() == deletedRow {
		return ErrUnknownTopicOrPartition
	}
	return ErrNotLeader
}

func (r *replica) String() string { return fmt.Sprintf("%s-%d", r.tp.Topic, r.tp.Partition) }

// syncedEnd is the end that counts for replication.
func (r *replica) syncedEnd(l *log.Log) id.Offset {
	//plant:follower-unsynced condition r.s.role == following
	if r.m.cfg.UnsyncedAcks {
		return l.LogEnd()
	}
	return l.SyncedEnd()
}

// advanceLocked raises the high watermark and the agreed log start as far as they may be, and settles the acks that waited for it. Those wait for enough replicas too.
func (r *replica) advanceLocked() {
	if r.s.role != leading || r.s.lead.compare != nil || r.row.Load().LeaderEpoch != r.s.epoch { // the next leader may count on others than this one
		return
	}
	var now time.Duration
	if len(r.s.isr) < len(r.s.replicas) {
		now = r.m.deps.Clock.Boot()
	}
	leader := r.leaderLocked(now)
	if hw := leader.HighWatermark(); hw > r.s.hw {
		r.s.hw = hw
		r.s.hwWatch.wake()
		if r.m.cfg.ReadNearby {
			r.s.endWatch.wake() // followers have readers who wait for this
		}
	}
	if r.s.startAgreed < leader.Start && leader.CommonStart(leader.Start) == leader.Start {
		r.s.startAgreed = leader.Start
		r.s.hwWatch.wake()
		r.s.endWatch.wake()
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

func (r *replica) minISRLocked() int { return r.row.Load().MinISR(r.conf.Load().minISR) }

// shownLocked says whether a high watermark of this epoch may be shown to consumers: it had reached what was taken over when
// it was read, the log start that was taken over is agreed, and the right to serve is held now. hw and data must have been read before. wait is how long until it is worth to ask again; 0 with an
// error: answer it at once.
func (r *replica) shownLocked(hw id.Offset) (wait time.Duration, err error) {
	if wait, err := r.rightLocked(r.m.deps.Clock.Boot()); err != nil {
		return wait, err
	}
	if hw < r.s.lead.epochStart {
		return parkedForEvent, fmt.Errorf("%w: the high watermark of %s is %d, and leader epoch %d starts at offset %d", ErrOffsetNotAvailable, r, hw, r.s.epoch, r.s.lead.epochStart)
	}
	if r.unagreedLocked() > 0 {
		return parkedForEvent, fmt.Errorf("%w: %s is waiting for all electable replicas to reach log start offset %d", ErrOffsetNotAvailable, r, r.s.lead.tookStart)
	}
	return 0, nil
}

// unagreedLocked is the log start that this leader took over, until it is agreed; then 0.
func (r *replica) unagreedLocked() id.Offset {
	if r.s.startAgreed < r.s.lead.tookStart {
		return r.s.lead.tookStart
	}
	return 0
}

// rightLocked is the right to serve (docs/design/leases.md).
func (r *replica) rightLocked(now time.Duration) (wait time.Duration, err error) {
	if r.s.lead.resigning || r.s.lead.compare != nil {
		return 0, fmt.Errorf("%w: a leader change is in progress for %s", ErrNotLeader, r)
	}
	if from := r.s.lead.right.ServesFrom(); now < from {
		return from - now, fmt.Errorf("%w: %s is waiting for the previous leader's lease to expire", ErrOffsetNotAvailable, r)
	}
	if _, may := r.s.lead.right.MayServe(now, r.m.deps.Lease(), r.membersLocked()); !may {
		return 0, fmt.Errorf("%w: %s: the broker lease has expired and followers have not fetched recently", ErrNotLeader, r)
	}
	return 0, nil
}

const (
	// replacedAfter is for how long a leader has had no right to serve when another one surely leads, if any can: the Raft leader has fenced it by then.
	replacedAfter = time.Second
	// waitsAtLeast is how long a producer waits in any case. Old ones try three times in all, which should last for the restart of a cluster.
	waitsAtLeast = 2500 * time.Millisecond
)

// noteRightLocked keeps the time from which this leader has not had the right to serve. Producers that wait here for longer than it takes to be
// replaced are sent to the next leader.
func (r *replica) noteRightLocked(now time.Duration) {
	if r.s.role != leading {
		return
	}
	lead := &r.s.lead
	if _, may := lead.right.MayServe(now, r.m.deps.Lease(), r.membersLocked()); may || now < lead.right.ServesFrom() {
		lead.severed = 0
		return
	}
	if lead.severed == 0 {
		lead.severed = now
	}
	if !r.replacedLocked(now) {
		return
	}
	lead.acks = slices.DeleteFunc(lead.acks, func(w *ackWait) bool {
		if time.Since(w.of.begun) < waitsAtLeast {
			return false
		}
		w.settle(fmt.Errorf("%w: %s cannot reach the controller or its followers", ErrNotLeader, r))
		return true
	})
}

func (r *replica) replacedLocked(now time.Duration) bool {
	return r.s.role == leading && r.s.lead.severed != 0 && now-r.s.lead.severed >= replacedAfter
}

// Replaced says that this node leads the partition by what it knows, but is cut off, and that another one has had time to take over.
func (m *Manager) Replaced(topic string, n int32) bool {
	r := m.find(id.TopicPartition{Topic: topic, Partition: n})
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.replacedLocked(m.deps.Clock.Boot())
}

// parkedForEvent as a wait: only an event changes the answer.
const parkedForEvent = time.Duration(1<<63 - 1)

// membersLocked lists the other members of the ISR as the leader must count it: whoever may lead next.
func (r *replica) membersLocked() []lease.Member {
	leader := r.leaderLocked(0)
	return leader.Members()
}

// fail stops the replica after a disk error: it answers ErrNotLeader and fetches no more until it is opened again. It logs once.
func (r *replica) fail(what string, cause error) {
	r.mu.Lock()
	if r.s.role == failed || r.s.role == gone {
		r.mu.Unlock()
		return
	}
	if !errors.Is(cause, errLost) { // which has a line for all
		r.logger.Error("replica is offline after a disk error", slog.String("operation", what), slog.Any("error", cause),
			slog.String("role", r.s.role.String()), slog.Duration("retry", r.m.cfg.RetryFailed))
	}
	led, epoch := r.s.role == leading, r.s.epoch
	r.failLocked(cause)
	r.mu.Unlock()
	r.askOut()
	if isFull(cause) {
		r.disk.fill(translate(cause))
	}
	if led {
		r.m.resign(r, epoch, id.NoBroker)
	}
}

// refusedByDisk notes an append that the disk refused and the log survived. A full disk concerns all replicas on it (fulldisk.go). After any other
// error this replica alone does as they do, for Config.RetryFailed or until a write succeeds.
func (r *replica) refusedByDisk(err error) {
	if isFull(err) {
		r.disk.fill(err)
		return
	}
	r.disk.check.Store(true)
	r.mu.Lock()
	now := r.m.deps.Clock.Boot()
	known, logged := r.refusesLocked(), now < r.s.retryAt
	if !logged {
		r.s.retryAt = now + r.m.cfg.RetryFailed
	}
	r.s.refusal = err
	role := r.s.role
	r.mu.Unlock()
	if !logged {
		r.logger.Error("disk write failed; existing records are intact", slog.String("role", role.String()), slog.Any("error", err))
	}
	if r.disk.refusesUntil.Store(int64(now + r.m.cfg.RetryFailed)); !known {
		kick(r.m.refused)
	}
}

// refusesLocked says that the disk has refused the last write of this replica, a short while ago.
func (r *replica) refusesLocked() bool {
	return r.s.refusal != nil && r.m.deps.Clock.Boot() < r.s.retryAt
}

// cannotWrite says that its leadership is for another to have.
func (r *replica) cannotWrite() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.disk.Full() != nil || r.refusesLocked()
}

// askOut lets a failed replica tell its leader that it has no log: no write or deletion is to wait for it, nor a leader that compares logs.
func (r *replica) askOut() {
	r.m.detach(r)
	row := r.row.Load()
	if self, _ := r.m.deps.Self(); row.Leader != self && row.Leader != id.NoBroker {
		r.m.attach(r, row.Leader)
	}
}

func (r *replica) failLocked(cause error) {
	r.disk.check.Store(true)
	r.leaveRoleLocked(fmt.Errorf("%w: %s is offline: %w", ErrNotLeader, r, cause))
	r.s.role, r.s.failure = failed, cause
	r.s.retryAt = r.m.deps.Clock.Boot() + r.m.cfg.RetryFailed
}

// leaveRoleLocked answers whoever waits and forgets what belonged to the role. An epoch that was led is over.
func (r *replica) leaveRoleLocked(why error) {
	if r.s.role == leading {
		r.s.overEpoch = max(r.s.overEpoch, r.s.epoch)
	}
	for _, a := range r.s.lead.acks {
		a.settle(why)
	}
	r.s.lead, r.s.marked = leadState{}, false
	r.s.hwWatch.wake()
	r.s.endWatch.wake()
	r.s.startWatch.wake()
}

// checkDisk translates an error of the log, and fails the replica if the log cannot go on. Damage that a read found is noted and
// logged: what is damaged is never served; a leader resigns if another can take over, else the rest goes on; and the replica is
// repaired from its leader once it is out of the ISR.
func (r *replica) checkDisk(what string, l *log.Log, err error) error {
	if err == nil {
		return nil
	}
	if l.Failed() != nil {
		r.fail(what, err)
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	var corrupt *log.CorruptError
	if errors.As(err, &corrupt) {
		r.noteDamage(what, l, corrupt)
	}
	return translate(err)
}

func (r *replica) noteDamage(what string, l *log.Log, corrupt *log.CorruptError) {
	r.mu.Lock()
	first := r.s.damagedAt < 0 || corrupt.Offset < r.s.damagedAt
	if first {
		r.s.damagedAt = corrupt.Offset
	}
	led, epoch, further := r.s.role == leading, r.s.epoch, corrupt.Offset >= r.s.soundFrom
	r.mu.Unlock()
	if first || led && further {
		if err := l.Roll(r.m.logNow()); l.Failed() != nil { // after a kill the newest segment may be cut where it is damaged, and this may be the only copy
			r.fail("roll a corrupt segment", err)
		}
	}
	if led && further { // before it resigns: as a follower it cuts this log
		from := l.SoundFrom(corrupt.Offset)
		r.mu.Lock()
		if r.s.damagedAt >= 0 {
			r.s.soundFrom = max(r.s.soundFrom, from)
		}
		r.mu.Unlock()
	}
	if first {
		if led {
			r.m.resign(r, epoch, id.NoBroker)
		} else { // it may be out of the ISR already
			r.m.work.partition(r.tp)
			r.m.work.wake()
		}
		select {
		case r.m.damaged <- struct{}{}:
		default:
		}
		r.logger.Error("log corruption detected; the affected records are not served", slog.String("operation", what), slog.Any("error", corrupt))
	}
}

// damageLocked tells an operator of damage, and of the way past it where no other replica is in sync.
func (r *replica) damageLocked() string {
	text := fmt.Sprintf("corrupt from offset %d", r.s.damagedAt)
	if r.s.role == leading && len(r.s.isr) == 1 && r.s.soundFrom > max(r.s.damagedAt, r.s.log.LogStart()) {
		text += fmt.Sprintf("; consumers and followers cannot read past it. Start the other brokers that have these records, or delete them and ALL OLDER records: "+
			"barnabas topic trim %s:%d --to %d", r.tp.Topic, r.tp.Partition, r.s.soundFrom)
	}
	return text
}
