package replica

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// An ISR member should have every committed record, but its directory may have been lost or restored
// from an older copy while the broker was down. A reopened log is therefore untrusted until it has
// caught up with a leader. If it is elected earlier, or uncleanly, its tenure begins with a comparison:
//
//  1. The leader collects reports, which are the log ends in its followers' fetches.
//  2. comparedLogs.decide gives a verdict on them (verdict.go): wait, begin to serve, or yield the
//     leadership to an heir, which is a replica with a longer log.
//  3. Before it acts on the verdict, the leader commits its prerequisites: a record of any loss
//     (loss.go), and before it begins, lower offsets for the groups that are ahead of its log (offsets.go).
//
// compare is called again after every event that could change the verdict, and by the periodic checks.
// Replica.mu is held throughout.
//
// Invariant: until the comparison ends, nothing is appended, served or truncated.

// comparison collects the other replicas' log ends for a leader whose log may be incomplete.
type comparison struct {
	logEnds        map[id.BrokerID]logReport
	unclean        bool          // elected uncleanly; the longest surviving log leads
	unsure         bool          // the replica with the longest log is unknown
	lossLogged     bool          // the data loss has been logged
	waitLogged     bool          // the awaited brokers have been logged
	recordsMissing bool          // metadata was lost, and no replica that it knows has records
	since          time.Duration // Boot time from which the wait for live replicas is limited
	recordLoss     prerequisite  // loss.go
	lowerOffsets   prerequisite  // offsets.go
}

// prerequisite is a metadata change that must be committed before a comparison ends. The proposer attempts it in the
// background, and the comparison runs again once it has succeeded.
type prerequisite struct{ running, done bool }

// start reports whether the caller must make an attempt now.
func (p *prerequisite) start() bool {
	if p.done || p.running {
		return false
	}
	p.running = true
	return true
}

func (p *prerequisite) finish(succeeded bool) (done bool) {
	p.running = false
	p.done = succeeded
	return p.done
}

// awaited lists the replicas that the partition waits for indefinitely: after a metadata
// loss, an offline one may have the longest log.
func (ld *leadership) awaited(v *state.View) (brokers []id.BrokerID) {
	row := ld.meta.Row()
	c := ld.tenure.compare
	comparing := c != nil
	var reports map[id.BrokerID]logReport
	if comparing {
		reports = c.logEnds
	}
	notServing := comparing || row.Leader == id.NoBroker
	if !row.MetadataLost || !notServing {
		return nil
	}
	for _, b := range row.Replicas {
		if _, reported := reports[b]; !reported && v.Away(b) {
			brokers = append(brokers, b)
		}
	}
	return brokers
}

// recordLogEnd adds a follower's log end to a running comparison.
func (ld *leadership) recordLogEnd(from id.BrokerID, theirs logReport) {
	if ld.tenure.compare != nil {
		ld.tenure.compare.logEnds[from] = theirs
		ld.compare()
	}
}

// compare carries out the verdict on the log ends reported so far (verdict.go).
func (ld *leadership) compare() {
	c := ld.tenure.compare
	switch {
	case ld.role != Leading || c == nil:
		return // no comparison is running
	case ld.tenure.resigning:
		return // it has yielded; compareWithout resumes it if the heir dies
	}
	awaited := ld.awaited(ld.env.View())
	if len(awaited) > 0 {
		c.since = ld.env.Clock.Boot() // the timeout starts when they return
	}
	v := ld.comparedLogs(awaited).decide()
	if v.loss && !ld.tenure.mirrored { // a mirror fetches the records again
		recorded := ld.lossRecorded(v.end)
		if !recorded {
			return
		}
	}
	switch v.action {
	case yield:
		ld.yield(v.heir, v.end)
	case begin:
		ld.endComparison()
	case awaitReports:
		ld.logWait(awaited)
	case awaitOperator:
		if !c.recordsMissing {
			ld.meta.logger().Error("partition is offline after metadata recovery: no replica has the records. " +
				"If it was reassigned, reassign it to the brokers that have them. " +
				"If the topic was deleted, delete it again. " +
				"To continue with an empty log, run `barnabas topic elect TOPIC:PARTITION --unclean`")
		}
	}
	c.recordsMissing = v.action == awaitOperator
}

// comparedLogs returns the input of the verdict.
func (ld *leadership) comparedLogs(awaited []id.BrokerID) comparedLogs {
	self, _ := ld.env.Self()
	c := ld.tenure.compare
	v := ld.env.View()
	logs := comparedLogs{
		own:            replication.EndOf(ld.store.log),
		lostBelow:      ld.integrity.lostBelow,
		soleISR:        len(ld.isr.members) == 1,
		unclean:        c.unclean,
		unsure:         c.unsure,
		uncleanAllowed: ld.meta.Config().Unclean,
		metadataLost:   ld.meta.Row().MetadataLost,
	}
	withinTimeout := ld.env.Clock.Boot()-c.since <= ld.env.ReplicaLagMax
	for _, b := range ld.isr.replicas {
		if b == self {
			continue
		}
		p := peerLog{broker: b, electable: ld.isr.electable(b)}
		p.logReport, p.reported = c.logEnds[b]
		switch {
		case slices.Contains(awaited, b):
			p.expected = true
		case withinTimeout: // it runs, or has yet to register after a metadata recovery
			p.expected = ld.env.IsLive(b) || v.Awaited(b)
		}
		logs.peers = append(logs.peers, p)
	}
	return logs
}

// logWait explains, once, a wait that may need an operator.
func (ld *leadership) logWait(awaited []id.BrokerID) {
	c := ld.tenure.compare
	waitsAfterRecovery := len(awaited) > 0
	waitsAfterLoss := ld.integrity.lostBelow > 0 && !waitsAfterRecovery
	switch {
	case waitsAfterLoss && !c.lossLogged:
		c.lossLogged = true
		ld.meta.logger().Error("partition is offline: the last in-sync replica has lost records and is waiting "+
			"for all other replicas to report their log ends. Restore its directory, start the other brokers, "+
			"or accept the data loss with `barnabas topic elect TOPIC:PARTITION --unclean`",
			slog.Int64("end", int64(ld.store.log.LogEnd())), slog.String("lostBelow", lostText(ld.integrity.lostBelow)),
			slog.Any("replicas", ld.isr.replicas))
	case waitsAfterRecovery && !c.waitLogged:
		c.waitLogged = true
		ld.meta.logger().Warn("partition is offline after metadata recovery: brokers that may have a longer log "+
			"are down. Start them, or accept possible data loss with `barnabas topic elect TOPIC:PARTITION --unclean`",
			slog.Any("brokers", awaited))
	}
}

// yield hands over to a replica with a longer log.
func (ld *leadership) yield(to id.BrokerID, longest id.Offset) {
	ld.meta.logger().Warn("transferring leadership to a replica with a longer log", slog.Int("broker", int(to)),
		slog.Int64("end", int64(ld.store.log.LogEnd())), slog.Int64("longest", int64(longest)))
	ld.tenure.resigning = true
	ld.tasks.resign(ld.epoch, to)
}

// endComparison ends the comparison and starts serving as leader.
func (ld *leadership) endComparison() {
	lowered := ld.offsetsLowered()
	if !lowered {
		return
	}
	ld.integrity.matched(ld.epoch)
	if ld.integrity.lostBelow > 0 {
		ld.meta.logger().Warn("becoming leader with an incomplete log",
			slog.Int64("end", int64(ld.store.log.LogEnd())), slog.String("lostBelow", lostText(ld.integrity.lostBelow)))
	}
	ld.tenure.compare = nil
	ld.integrity.markComplete()
	ld.advance()
	ld.watch.hw.wake()
	ld.followers.wake()
	ld.host.AbortHanging(ld.meta.tp)
	ld.considerISR(ld.env.Clock.Boot())
}

// compareWithout resumes the comparison after the heir has died.
func (ld *leadership) compareWithout(epoch id.LeaderEpoch, dead id.BrokerID) {
	if ld.leadsIn(epoch) && ld.tenure.compare != nil {
		delete(ld.tenure.compare.logEnds, dead)
		ld.tenure.resigning = false
		ld.compare()
	}
}

// lostAll is the value of lostBelow when the extent of the loss is unknown.
const lostAll = log.All

func lostText(below id.Offset) string {
	if below == lostAll {
		return "unknown"
	}
	return fmt.Sprint(below)
}
