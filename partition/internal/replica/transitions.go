package replica

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file has every change of leadership.role. Replica drives them in role.go, open.go, close.go and faults.go.
//
// The row is the partition's metadata, and a tenure is a leader's state for one leader epoch. A new leader whose log
// is not known to be complete, with every committed record, first compares it with the other replicas' (compare.go).
// It also waits out the leases under which earlier leaders may still serve reads (lease.go).

// mayLead reports whether this process may lead in row's epoch. The epoch must have begun under the
// current broker epoch, and be neither in the log nor led before, because followers could have
// records of it that are missing here.
//
// It is not a pure query: the first time that it refuses an epoch meant for this process, it starts to resign.
func (ld *leadership) mayLead(v *state.View, row *state.Partition, self id.BrokerID, selfEpoch id.BrokerEpoch) bool {
	if row.Leader != self {
		return false
	}
	b, ok := v.Broker(self)
	switch {
	case !ok || selfEpoch == 0:
		return false // this process has not registered yet
	case b.Epoch != selfEpoch:
		return false // the election was meant for another process of this broker
	case b.Liveness != state.Live:
		return false // it is fenced
	case ld.leadsIn(row.LeaderEpoch):
		return true
	}
	why := ""
	switch {
	case ld.role == Failed:
		why = "disk failure"
	case ld.declined.is(row.LeaderEpoch):
		why = "the previous leader has records that this disk cannot store"
	case row.LeaderEpoch <= ld.finishedEpoch:
		why = "this process was already leader in this epoch"
	case ld.store.log.LatestEpoch() >= row.LeaderEpoch:
		why = fmt.Sprintf("the log already contains epoch %d", ld.store.log.LatestEpoch())
	default:
		return true
	}
	if ld.refusedEpoch != row.LeaderEpoch { // the partition needs another leader or epoch; ask once
		ld.refusedEpoch = row.LeaderEpoch
		ld.finishedEpoch = max(ld.finishedEpoch, row.LeaderEpoch)
		ld.meta.logger().Error("cannot become leader",
			slog.Int("epoch", int(row.LeaderEpoch)), slog.String("reason", why))
		ld.tasks.resign(row.LeaderEpoch, id.NoBroker)
	}
	return false
}

// leave ends the current role and fails the requests that wait in it.
func (ld *leadership) leave(next Role, why error) {
	if ld.role == Leading {
		ld.finishedEpoch = max(ld.finishedEpoch, ld.epoch)
	}
	ld.tenure.acks.failAll(func(w *ackWait) error {
		if heldForLease := w.of.one && !ld.holdsBrokerLease(); heldForLease {
			return ld.errAfterAppend(w) // the next leader may have the record
		}
		return why
	})
	ld.role = next
	ld.tenure = tenure{}
	ld.caughtUp = false
	ld.isr.endTenure()
	ld.followers.endTenure()
	ld.logStart.endTenure()
	ld.watch.hw.wake()
	ld.followers.wake()
	ld.watch.start.wake()
}

func (ld *leadership) beginIdle(row *state.Partition) {
	ld.leave(Idle, fmt.Errorf("%w: %s has no leader", errcode.ErrNotLeader, ld.meta))
	ld.epoch = row.LeaderEpoch
	ld.leader = id.NoBroker
	ld.isr.assign(row)
}

func (ld *leadership) beginFollowing(row *state.Partition) {
	ld.leave(Following, fmt.Errorf("%w: %s is led by broker %d", errcode.ErrNotLeader, ld.meta, row.Leader))
	ld.epoch = row.LeaderEpoch
	ld.leader = row.Leader
	ld.isr.assign(row)
	ld.integrity.leaderChanged()
}

// beginLeading starts a tenure. The log has registered the epoch. unsure means that the replica with
// the longest log is unknown.
func (ld *leadership) beginLeading(v *state.View, row *state.Partition, unsure bool, now time.Duration) {
	ld.leave(Leading, fmt.Errorf("%w: %s is starting leader epoch %d", errcode.ErrNotLeader, ld.meta, row.LeaderEpoch))
	ld.epoch = row.LeaderEpoch
	ld.leader = row.Leader
	ld.counts.isrChanged(ld.isr.members, row.ISR)
	ld.isr.assign(row)
	from, newest := predecessors(v, row)
	end := ld.store.log.LogEnd()
	ld.tenure = tenure{
		epochStart: end,
		newest:     newest,
		acks:       ackQueue{acked: end}, // an earlier leader may have acknowledged any inherited record
		commits:    commitHistory{since: ld.env.View().Index()},
	}
	if t, ok := v.Topic(ld.meta.tp.Topic); ok {
		ld.tenure.mirrored = t.Mirror != ""
	}
	ld.followers.beginTenure(lease.NewLeading(&ld.followed, from, now))
	ld.forgetExited(ld.env.View())
	ld.logStart.beginTenure(ld.store.log.LogStart())
	ld.trackReplicas()
	switch {
	case row.LeaderEpoch == 0: // nothing was acknowledged before
		ld.integrity.markComplete()
	case row.Unclean, unsure: // it may have fallen behind since it was complete
		ld.integrity.distrust()
	}
	if ld.integrity.complete {
		ld.host.AbortHanging(ld.meta.tp)
	} else {
		ld.tenure.compare = &comparison{
			logEnds: map[id.BrokerID]logReport{}, since: now, unclean: row.Unclean, unsure: unsure,
		}
		ld.compare()
	}
	ld.advance()
	ld.considerISR(now) // eligible replicas that lack inherited records block reads
}

// predecessors returns the brokers that may have led before row's leader, and their highest broker epoch.
func predecessors(v *state.View, row *state.Partition) (from lease.TakeoverFrom, newest id.BrokerEpoch) {
	from.Grace = row.GraceNeeded
	for _, b := range row.Replicas {
		if b == row.Leader {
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
	return from, newest
}

// stoppedFetching records, by leader, the last fetch that may have extended its lease.
func (ld *leadership) stoppedFetching(last map[id.BrokerID]time.Duration) {
	for leader, sent := range last {
		ld.followed.Sent(leader, sent)
	}
}

// fetched records whether a response has brought this follower to its leader's high watermark.
func (ld *leadership) fetched(caughtUp bool) {
	if ld.caughtUp && !caughtUp { // its consumers have to move
		ld.watch.hw.wake()
	}
	ld.caughtUp = caughtUp
	if caughtUp && !ld.integrity.complete {
		ld.integrity.markComplete()
	}
}

// logClosed forgets the epochs of a failed replica, so that the next update assigns its role again.
func (ld *leadership) logClosed() {
	ld.epoch = -1
	ld.isr.forgetRow()
}

// logOpened makes a new or failed replica available for a role.
func (ld *leadership) logOpened() { ld.role = Idle }

// inherit continues the history of the replica as it was before a directory move. A leader requests a new epoch.
func (ld *leadership) inherit(moved *leadership, row *state.Partition) {
	self, _ := ld.env.Self()
	ld.followed = moved.followed
	ld.finishedEpoch = moved.finishedEpoch
	ledPresentEpoch := row.Leader == self && row.LeaderEpoch == ld.finishedEpoch
	if ld.role == Idle && ledPresentEpoch { // if its log has failed instead, mayLead asks for another leader
		ld.refusedEpoch = row.LeaderEpoch
		ld.tasks.resign(row.LeaderEpoch, self)
	}
}
