package replica

import (
	"context"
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
	logEnds        map[id.BrokerID]logReport
	unclean        bool // elected uncleanly; the longest surviving log leads
	unsure         bool // the replica with the longest log is unknown
	lossLogged     bool // the data loss has been logged
	waitLogged     bool // the awaited brokers have been logged
	recordsMissing bool // metadata was lost, and no replica that it knows has records
	since          time.Duration
	recordLoss     prerequisite // loss.go
	lowerOffsets   prerequisite // offsets.go
}

// prerequisite is a metadata change that must be committed before a comparison ends.
type prerequisite struct{ running, done bool }

// completedLocked reports whether a prerequisite is done, and otherwise runs it in the background.
// Tick repeats a failed attempt.
func (r *Replica) completedLocked(p *prerequisite, what string, run func(context.Context) error) bool {
	if p.done || p.running {
		return p.done
	}
	p.running = true
	r.env.Go(func(ctx context.Context) {
		err := run(ctx)
		if err != nil && ctx.Err() == nil {
			r.Logger().Warn("failed to "+what+"; will retry", slog.Any("error", err))
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if p.running, p.done = false, err == nil; p.done {
			r.compareLocked()
		}
	})
	return false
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
	var reported map[id.BrokerID]logReport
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
func (r *Replica) recordLogEndLocked(from id.BrokerID, theirs logReport) {
	if r.s.lead.compare != nil {
		r.s.lead.compare.logEnds[from] = theirs
		r.compareLocked()
	}
}

// compareLocked carries out the verdict on the log ends reported so far (verdict.go).
func (r *Replica) compareLocked() {
	c := r.s.lead.compare
	if r.s.role != Leading || c == nil || r.s.lead.resigning {
		return
	}
	awaited := r.awaitedLocked(r.env.View())
	if len(awaited) > 0 {
		c.since = r.env.Clock.Boot() // the timeout starts when they return
	}
	v := r.comparedLogsLocked(awaited).decide()
	if v.loss && !r.s.lead.mirrored && !r.lossRecordedLocked(v.end) { // a mirror fetches the records again
		return
	}
	switch v.action {
	case yield:
		r.yieldLocked(v.heir, v.end)
	case begin:
		r.beginLocked()
	case awaitReports:
		r.logWaitLocked(awaited)
	case awaitOperator:
		if !c.recordsMissing {
			r.Logger().Error("partition is offline after metadata recovery: no replica has the records. If it was reassigned, reassign it to the brokers that have them. " +
				"If the topic was deleted, delete it again. To continue with an empty log, run `barnabas topic elect TOPIC:PARTITION --unclean`")
		}
	}
	c.recordsMissing = v.action == awaitOperator
}

func (r *Replica) comparedLogsLocked(awaited []id.BrokerID) comparedLogs {
	self, _ := r.env.Self()
	c, v := r.s.lead.compare, r.env.View()
	logs := comparedLogs{
		own: replication.EndOf(r.s.log), lostBelow: r.s.lostBelow, soleISR: len(r.s.isr) == 1,
		unclean: c.unclean, unsure: c.unsure, uncleanAllowed: r.conf.Load().Unclean, metadataLost: r.row.Load().MetadataLost,
	}
	withinTimeout := r.env.Clock.Boot()-c.since <= r.env.ReplicaLagMax
	for _, b := range r.s.replicas {
		if b == self {
			continue
		}
		p := peerLog{broker: b, electable: slices.Contains(r.s.isr, b) || slices.Contains(r.s.eligible, b)}
		p.logReport, p.reported = c.logEnds[b]
		p.expected = slices.Contains(awaited, b) || withinTimeout && (r.env.IsLive(b) || v.Awaited(b))
		logs.peers = append(logs.peers, p)
	}
	return logs
}

// logWaitLocked explains, once, a wait that may need an operator.
func (r *Replica) logWaitLocked(awaited []id.BrokerID) {
	switch {
	case r.s.lostBelow > 0 && len(awaited) == 0 && !r.s.lead.compare.lossLogged:
		r.s.lead.compare.lossLogged = true
		r.Logger().Error("partition is offline: the last in-sync replica has lost records and is waiting for all other replicas to report their log ends. "+
			"Restore its directory, start the other brokers, or accept the data loss with `barnabas topic elect TOPIC:PARTITION --unclean`",
			slog.Int64("end", int64(r.s.log.LogEnd())), slog.String("lostBelow", lostText(r.s.lostBelow)), slog.Any("replicas", r.s.replicas))
	case len(awaited) > 0 && !r.s.lead.compare.waitLogged:
		r.s.lead.compare.waitLogged = true
		r.Logger().Warn("partition is offline after metadata recovery: brokers that may have a longer log are down. Start them, or accept possible data loss with "+
			"`barnabas topic elect TOPIC:PARTITION --unclean`", slog.Any("brokers", awaited))
	}
}

// yieldLocked hands over to a replica with a longer log.
func (r *Replica) yieldLocked(to id.BrokerID, longest id.Offset) {
	r.Logger().Warn("transferring leadership to a replica with a longer log", slog.Int("broker", int(to)),
		slog.Int64("end", int64(r.s.log.LogEnd())), slog.Int64("longest", int64(longest)))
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
