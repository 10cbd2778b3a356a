package replica

import (
	"fmt"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Update applies new metadata and configuration, and reopens a failed replica once its backoff has passed.
func (r *Replica) Update(v *state.View, row *state.Partition, conf *TopicConfig, rolledBack bool) {
	r.fence(row) // Fence may not have reached it yet, and a leader does nothing while its row is of another epoch
	r.reopenIfDue(conf, rolledBack)
	if r.s.log != nil {
		r.Configure(conf)
	}
	r.setRole(v, row)
	r.Touch()
	r.updates.Add(1)
}

// setRole gives the replica the role that row assigns.
func (r *Replica) setRole(v *state.View, row *state.Partition) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	self, selfEpoch := r.env.Self()
	r.mu.Lock()
	role, epoch := r.s.role, r.s.epoch
	r.mu.Unlock()
	if role == Closed || row.LeaderEpoch < epoch {
		return
	}
	_, restoring := v.RestoreTarget(r.TopicID, r.ID.Partition)
	mayLead := !restoring && r.mayLead(v, row, self, selfEpoch)
	if role == Failed {
		r.requestISRRemoval()
		return
	}
	switch {
	case restoring, row.Leader == self && !mayLead:
		r.becomeIdle(row)
	case row.LeaderEpoch == epoch && (role == Leading) == (row.Leader == self) && role != Idle:
		r.mu.Lock()
		r.adoptLocked(row)
		r.mu.Unlock()
		r.beginRepair()
	case row.Leader == self:
		r.becomeLeader(v, row, self)
	case row.Leader == id.NoBroker:
		r.becomeIdle(row)
	default:
		r.becomeFollower(row)
	}
}

// mayLead reports whether this process may lead in row's epoch. The epoch must have begun under the
// current broker epoch, and be neither in the log nor led before, because followers could have
// records of it that are missing here.
func (r *Replica) mayLead(v *state.View, row *state.Partition, self id.BrokerID, selfEpoch id.BrokerEpoch) bool {
	if row.Leader != self {
		return false
	}
	b, ok := v.Broker(self)
	if !ok || selfEpoch == 0 || b.Epoch != selfEpoch || b.Liveness != state.Live {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.s.role == Leading && r.s.epoch == row.LeaderEpoch {
		return true
	}
	why := ""
	switch {
	case r.s.role == Failed:
		why = "disk failure"
	case row.LeaderEpoch <= r.s.finishedEpoch:
		why = "this process was already leader in this epoch"
	case r.s.log.LatestEpoch() >= row.LeaderEpoch:
		why = fmt.Sprintf("the log already contains epoch %d", r.s.log.LatestEpoch())
	default:
		return true
	}
	if r.s.refused != row.LeaderEpoch {
		r.s.refused, r.s.finishedEpoch = row.LeaderEpoch, max(r.s.finishedEpoch, row.LeaderEpoch)
		r.Logger().Error("cannot become leader", slog.Int("epoch", int(row.LeaderEpoch)), slog.String("reason", why))
		r.resign(row.LeaderEpoch, id.NoBroker)
	}
	return false
}

func (r *Replica) becomeIdle(row *state.Partition) {
	r.unfollow()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leaveRoleLocked(fmt.Errorf("%w: %s has no leader", errcode.ErrNotLeader, r))
	r.s.role, r.s.epoch, r.s.rowEpoch = Idle, row.LeaderEpoch, row.Epoch
	r.s.leader, r.s.isr, r.s.eligible, r.s.replicas = id.NoBroker, row.ISR, row.Eligible, row.Replicas
}

func (r *Replica) becomeLeader(v *state.View, row *state.Partition, self id.BrokerID) {
	r.unfollow()
	unsure := r.unsure(v, row)
	if err := r.continueTier(v, r.s.log); err != nil {
		r.fail("continue after the tiered records", err)
		r.host.Reconcile(r.ID) // to resign
		return
	}
	if err := r.s.log.BeginEpoch(row.LeaderEpoch); err != nil {
		r.mu.Lock()
		r.leaveRoleLocked(fmt.Errorf("%w: %s", errcode.ErrNotLeader, r))
		r.s.role = Idle
		r.mu.Unlock()
		_ = r.CheckError("begin a leader epoch", r.s.log, err)
		return
	}
	if row.WritableEpoch > 0 {
		r.s.log.ForgetProducersBefore(row.WritableEpoch)
	}
	now := r.env.Clock.Boot()
	from, newest := lease.TakeoverFrom{Grace: row.GraceNeeded}, id.BrokerEpoch(0)
	for _, b := range row.Replicas {
		if b == self {
			continue
		}
		from.Others = append(from.Others, b)
		if other, ok := v.Broker(b); ok {
			newest = max(newest, other.Epoch)
			if other.Liveness == state.Live {
				from.Live = append(from.Live, b)
			}
		}
	}
	r.mu.Lock()
	r.leaveRoleLocked(fmt.Errorf("%w: %s is starting leader epoch %d", errcode.ErrNotLeader, r, row.LeaderEpoch))
	r.s.role, r.s.epoch, r.s.rowEpoch = Leading, row.LeaderEpoch, row.Epoch
	r.counts.isrChanged(r.s.isr, row.ISR)
	r.s.leader, r.s.isr, r.s.eligible, r.s.replicas = self, row.ISR, row.Eligible, row.Replicas
	r.s.lead = leadState{epochStart: r.s.log.LogEnd(), inheritedStart: r.s.log.LogStart(), lease: lease.NewLeading(&r.s.followed, from, now), newest: newest}
	r.s.lead.acked, r.s.lead.commits.since = r.s.lead.epochStart, r.env.View().Index()
	if t, ok := v.Topic(r.ID.Topic); ok {
		r.s.lead.mirrored = t.Mirror != ""
	}
	if r.s.startAgreed < r.s.lead.inheritedStart {
		r.s.lead.start = r.s.lead.inheritedStart // finish the previous leader's deletion
	}
	r.trackLocked()
	switch {
	case row.LeaderEpoch == 0: // nothing was acknowledged before
		r.markCompleteLocked()
	case row.Unclean, unsure: // it may have fallen behind since it was complete
		r.s.complete = false
	}
	if r.s.complete {
		r.host.AbortHanging(r.ID)
	} else {
		r.s.lead.compare = &comparison{logEnds: map[id.BrokerID]logReport{}, since: now, unclean: row.Unclean, unsure: unsure}
		r.compareLocked()
	}
	r.advanceLocked()
	r.considerISRLocked(now) // eligible replicas that lack inherited records block reads
	end := r.s.lead.epochStart
	dirty, damaged := r.syncedEnd(r.s.log) < r.s.log.LogEnd(), r.s.corruptFrom >= 0
	r.mu.Unlock()
	r.host.WriteMarkers(r) // transactions decided before this election may still lack markers
	if damaged {
		r.resign(row.LeaderEpoch, id.NoBroker)
	}
	if dirty {
		r.requestSync()
	}
	r.env.Log.Debug("became leader", slog.String("topic", r.ID.Topic), slog.Int("partition", int(r.ID.Partition)),
		slog.Int("epoch", int(row.LeaderEpoch)), slog.Int64("end", int64(end)), slog.Any("isr", row.ISR))
}

func (r *Replica) becomeFollower(row *state.Partition) {
	r.unfollow()
	r.mu.Lock()
	r.leaveRoleLocked(fmt.Errorf("%w: %s is led by broker %d", errcode.ErrNotLeader, r, row.Leader))
	r.s.role, r.s.epoch, r.s.rowEpoch, r.s.tailVerified = Following, row.LeaderEpoch, row.Epoch, false
	r.s.leader, r.s.isr, r.s.eligible, r.s.replicas = row.Leader, row.ISR, row.Eligible, row.Replicas
	r.mu.Unlock()
	r.beginRepair()
	//plant:cut-at-mark _, _ = r.s.log.TruncateTo(r.s.hw)
	r.host.Fetchers.Follow(r, row.Leader)
	r.env.Log.Debug("became follower", slog.String("topic", r.ID.Topic), slog.Int("partition", int(r.ID.Partition)),
		slog.Int("epoch", int(row.LeaderEpoch)), slog.Int("leader", int(row.Leader)))
}

// unfollow stops fetching. A response that is being applied finds the role changed.
func (r *Replica) unfollow() {
	last := r.host.Fetchers.Unfollow(r)
	r.mu.Lock()
	defer r.mu.Unlock()
	for leader, sent := range last {
		r.s.followed.Sent(leader, sent)
	}
}
