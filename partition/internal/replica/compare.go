package replica

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// An ISR member should have every committed record, but its directory may have been lost or
// restored from an older copy while the broker was down. A reopened log is therefore untrusted
// until it has caught up with a leader. If elected earlier, the replica first learns its followers'
// log ends from their fetches, and hands over to one with a longer log. Until then nothing is
// appended, served or truncated.

// comparison collects the other replicas' log ends for a leader whose log may be incomplete.
type comparison struct {
	logEnds        map[id.BrokerID]replication.EpochEnd
	unclean        bool // elected uncleanly; the longest surviving log leads
	unsure         bool // the replica with the longest log is unknown
	lossLogged     bool // the data loss has been logged
	waitLogged     bool // the awaited brokers have been logged
	recordsMissing bool // metadata was lost, and no replica that it knows has records
	since          time.Duration
	// lowering and lowered track the reset of committed offsets beyond the log end (offsets.go).
	lowering, lowered bool
}

// unsure reports whether the replica with the longest log is unknown, as after a metadata
// recovery. An operator's unclean election clears this.
func (r *Replica) unsure(v *state.View, row *state.Partition) bool {
	if v.Level() >= state.UnsureLevel {
		return row.Unsure
	}
	return !row.Unclean && state.Leapt(r.s.log.LatestEpoch(), row.LeaderEpoch)
}

// awaitedLocked lists the replicas that the partition waits for indefinitely: after a metadata
// loss, an offline one may have the longest log.
func (r *Replica) awaitedLocked(v *state.View) (brokers []id.BrokerID) {
	row, c := r.row.Load(), r.s.lead.compare
	var reported map[id.BrokerID]replication.EpochEnd
	if c != nil {
		reported = c.logEnds
	}
	var awaited func(id.BrokerID) bool
	switch {
	case row.MetadataLost && (c != nil || row.Leader == id.NoBroker):
		awaited = v.Away
	case c != nil && c.unsure && v.Level() < state.UnsureLevel: // whether a leader has begun since is not known
		awaited = v.Awaited
	default:
		return nil
	}
	for _, b := range row.Replicas {
		if _, ok := reported[b]; !ok && awaited(b) {
			brokers = append(brokers, b)
		}
	}
	return brokers
}

// recordLogEndLocked adds a follower's log end to a running comparison.
func (r *Replica) recordLogEndLocked(from id.BrokerID, theirs replication.EpochEnd) {
	if r.s.lead.compare != nil {
		r.s.lead.compare.logEnds[from] = theirs
		r.compareLocked()
	}
}

// compareLocked ends the comparison once enough replicas have reported their log ends.
//   - After an unclean election, or if the longest log is unknown, it needs all live and awaited
//     replicas.
//   - Otherwise one other ISR member or eligible replica suffices, assuming that at most one disk
//     has lost data.
//   - A sole ISR member needs none, unless it is known to have lost records. Then the longest log
//     of all replicas wins, or of the live ones with unclean.leader.election.enable. That setting
//     never lets the incomplete replica itself lead, since the operator may still restore its disk.
func (r *Replica) compareLocked() {
	if r.s.role != Leading || r.s.lead.compare == nil || r.s.lead.resigning {
		return
	}
	self, _ := r.env.Self()
	own, lost, needsAll := replication.EndOf(r.s.log), r.s.lostBelow > 0, r.s.lead.compare.unclean || r.s.lead.compare.unsure
	best, inISR := self, self // brokers with the longest log: overall, and among electable replicas
	longest, longestInISR := own, own
	now, v := r.env.Clock.Boot(), r.env.View()
	awaited := r.awaitedLocked(v)
	if len(awaited) > 0 {
		r.s.lead.compare.since = now // the timeout starts when they return
	}
	withinTimeout := now-r.s.lead.compare.since <= r.env.ReplicaLagMax
	members, missing, silent := 0, 0, 0 // silent: live or restarting, and yet to report
	for _, b := range r.s.replicas {
		theirs, reported := r.s.lead.compare.logEnds[b]
		if b == self {
			continue
		}
		if !reported {
			missing++
			if slices.Contains(awaited, b) || withinTimeout && (r.env.IsLive(b) || v.Awaited(b)) {
				silent++
			}
			continue
		}
		if longest.Before(theirs) {
			best, longest = b, theirs
		}
		if (slices.Contains(r.s.isr, b) || slices.Contains(r.s.eligible, b)) && theirs.End >= 0 {
			members++
			if longestInISR.Before(theirs) {
				inISR, longestInISR = b, theirs
			}
		}
	}
	if r.recordsMissingLocked(lost && silent == 0 && longest.End <= 0) {
		return
	}
	switch all := needsAll && silent == 0 && (r.s.lead.compare.unclean || !lost) || lost && missing == 0 && len(r.s.replicas) > 1; {
	case inISR != self:
		r.yieldLocked(inISR, own, longestInISR)
	case !needsAll && (members > 0 || len(r.s.isr) == 1 && !lost):
		r.beginLocked()
	case (all || lost && silent == 0 && r.conf.Load().Unclean) && best != self:
		r.yieldLocked(best, own, longest)
	case all:
		r.beginLocked()
	case lost && len(awaited) == 0 && !r.s.lead.compare.lossLogged:
		r.s.lead.compare.lossLogged = true
		r.Logger().Error("partition is offline: the last in-sync replica has lost records and is waiting for all other replicas to report their log ends. "+
			"Restore its directory, start the other brokers, or accept the data loss with kafka-leader-election.sh --election-type unclean",
			slog.Int64("end", int64(own.End)), slog.String("lostBelow", lostText(r.s.lostBelow)), slog.Any("replicas", r.s.replicas))
	case len(awaited) > 0 && !r.s.lead.compare.waitLogged:
		r.s.lead.compare.waitLogged = true
		r.Logger().Warn("partition is offline after metadata recovery: brokers that may have a longer log are down. Start them, or accept possible data loss with "+
			"kafka-leader-election.sh --election-type unclean", slog.Any("brokers", awaited))
	}
}

// recordsMissingLocked reports whether an operator must locate the partition's records. empty means
// that this replica lost its log and no other has records, as when recovered metadata predates a
// reassignment.
func (r *Replica) recordsMissingLocked(empty bool) bool {
	c := r.s.lead.compare
	missing := empty && r.row.Load().MetadataLost
	if missing && !c.recordsMissing {
		r.Logger().Error("partition is offline after metadata recovery: no replica has the records. If it was reassigned, reassign it to the brokers that have them. " +
			"If the topic was deleted, delete it again. To continue with an empty log, run kafka-leader-election.sh --election-type unclean")
	}
	c.recordsMissing = missing
	return missing
}

// yieldLocked hands over to a replica with a longer log.
func (r *Replica) yieldLocked(to id.BrokerID, own, longest replication.EpochEnd) {
	r.Logger().Warn("transferring leadership to a replica with a longer log", slog.Int("broker", int(to)),
		slog.Int64("end", int64(own.End)), slog.Int64("longest", int64(longest.End)))
	r.s.lead.resigning = true
	r.resign(r.s.epoch, to)
}

// beginLocked ends the comparison and starts serving as leader.
func (r *Replica) beginLocked() {
	if !r.offsetsLoweredLocked() {
		return
	}
	r.s.matchedIn = r.s.epoch
	if r.s.lostBelow > 0 {
		r.Logger().Warn("becoming leader with an incomplete log", slog.Int64("end", int64(r.s.log.LogEnd())), slog.String("lostBelow", lostText(r.s.lostBelow)))
	}
	r.s.lead.compare = nil
	r.markCompleteLocked()
	r.advanceLocked()
	r.s.hwWatch.wake()
	r.wakeFollowersLocked()
	r.host.AbortHanging(r.ID)
	r.considerISRLocked(r.env.Clock.Boot())
}

// compareWithout resumes the comparison after the chosen successor has died.
func (r *Replica) compareWithout(epoch id.LeaderEpoch, dead id.BrokerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.s.role == Leading && r.s.epoch == epoch && r.s.lead.compare != nil {
		delete(r.s.lead.compare.logEnds, dead)
		r.s.lead.resigning = false
		r.compareLocked()
	}
}

// markCompleteLocked records that the log has every surviving committed record.
func (r *Replica) markCompleteLocked() { r.s.complete, r.s.lostBelow = true, 0 }

// lostAll is the value of lostBelow when the extent of the loss is unknown.
const lostAll = log.All

func lostText(below id.Offset) string {
	if below == lostAll {
		return "unknown"
	}
	return fmt.Sprint(below)
}
