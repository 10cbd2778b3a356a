package replica

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// A new leader whose log may be incomplete compares it with the other replicas' before it serves. This
// file holds the decision, the verdict, as a pure function. compare.go carries it out.
//
// An electable replica, in the ISR or eligible (KIP-966), has every committed record, unless its disk has lost some
// or the metadata is outdated. Its report can thus vouch that no committed record lies beyond its log end. After a
// metadata recovery, which restores an older state, ISRs and replica lists may be outdated.
//
// Invariants:
//   - A leader never begins while an electable replica has reported a longer log.
//   - A leader that lost records begins only if an intact electable replica has no more, or there are other
//     replicas and all have reported, or the election was unclean. Its followers truncate what it lacks.
//     A partition's only replica thus waits after a loss, until an operator restores it or elects it uncleanly.
//   - A verdict that gives up records below lostBelow reports the loss, with three exceptions: the election was
//     unclean, the extent of the loss is unknown, or a replica vouches and the metadata is current. A yield to an
//     electable replica gives up nothing yet.

// logReport is what a follower's fetch says about its log. A log that ends in a later leader epoch counts as the
// longer one (EpochEnd.Before).
type logReport struct {
	end    replication.EpochEnd // End is -1 if it has no usable log
	intact bool                 // it knows of no lost or corrupt records
}

// peerLog is another replica in a comparison.
type peerLog struct {
	logReport // valid if reported
	broker    id.BrokerID
	reported  bool
	electable bool
	// expected means that a report is worth waiting for: the broker is live or restarting, and the wait has not
	// timed out, or it is down after a metadata recovery and may have the longest log.
	expected bool
}

// comparedLogs is the input of the decision.
type comparedLogs struct {
	own replication.EpochEnd
	// lostBelow is 0 if the leader knows of no loss. Otherwise it has lost records, and once had those below this
	// offset. lostAll, the largest offset, means that the extent of the loss is unknown.
	lostBelow id.Offset
	peers     []peerLog

	soleISR        bool // the leader is the only member of the ISR
	unclean        bool // elected uncleanly
	unsure         bool // any replica may be longest: the last ISR member lost writes, or metadata was lost
	uncleanAllowed bool // unclean.leader.election.enable
	metadataLost   bool // no leader has begun, or been elected uncleanly, since a metadata recovery; implies unsure
}

type verdictAction uint8

const (
	awaitReports  verdictAction = iota // an unreported log may be longer, or the only replica has lost records
	awaitOperator                      // recovered metadata names only replicas without records
	yield                              // hand over to verdict.heir
	begin                              // serve with the leader's own log
)

type verdict struct {
	action verdictAction
	heir   id.BrokerID // the replica to which the leader yields
	end    id.Offset   // of the log that will lead
	loss   bool        // the records from end to lostBelow are given up
}

// reportSummary is what the reports so far add up to.
type reportSummary struct {
	// Each of these is the leader's own log, with NoBroker, unless a strictly longer one was reported.
	longest, longestElectable peerLog

	all         bool // there are other replicas, and each has reported
	allExpected bool // no report that is worth waiting for is missing
	vouched     bool // some replica vouches
}

func (c comparedLogs) summarize() reportSummary {
	own := peerLog{end: c.own, broker: id.NoBroker}
	s := reportSummary{longest: own, longestElectable: own, all: len(c.peers) > 0, allExpected: true}
	for _, p := range c.peers {
		if !p.reported {
			s.all = false
			s.allExpected = s.allExpected && !p.expected
			continue
		}
		if s.longest.end.Before(p.end) {
			s.longest = p
		}
		hasLog := p.end.End >= 0
		if !p.electable || !hasLog {
			continue
		}
		// At most one bad disk is assumed unless more are known. A peer that knows of corruption or loss thus still
		// vouches for a leader that knows of none, but not for one that has lost records too.
		if p.intact || c.lostBelow <= 0 {
			s.vouched = true
		}
		if s.longestElectable.end.Before(p.end) {
			s.longestElectable = p
		}
	}
	return s
}

func (c comparedLogs) decide() verdict {
	reports := c.summarize()
	longest := reports.longest
	anotherIsLonger := longest.broker != id.NoBroker
	lost := c.lostBelow > 0
	lostAndExpectedReported := lost && reports.allExpected
	nothingLeft := lostAndExpectedReported && longest.end.End <= 0

	// Records that a vouching replica lacks were never committed, and so are no loss. After a metadata recovery
	// that does not follow: the replica may have left the ISR before they were written.
	neverCommitted := reports.vouched && !c.metadataLost
	provablyShort := c.lostBelow != lostAll && longest.end.End < c.lostBelow
	committedAreGone := provablyShort && !neverCommitted
	loss := committedAreGone && !c.unclean

	switch {
	case nothingLeft && c.metadataLost:
		// The records may be on brokers that the metadata has forgotten. The operator reassigns the partition to them,
		// deletes the topic, or elects a leader uncleanly. That election clears metadataLost, so if unclean is set
		// here, it predates the recovery and has not accepted this loss.
		return verdict{action: awaitOperator}
	case reports.longestElectable.broker != id.NoBroker:
		heir := reports.longestElectable // it compares again, unless its log is known to be complete
		return verdict{action: yield, heir: heir.broker, end: heir.end.End}
	case c.hasAllCommitted(reports):
		// There is no loss to report. Either the leader knows of none, or neverCommitted holds: a replica vouches,
		// and metadataLost is false because unsure is.
		return verdict{action: begin, end: c.own.End} // whatever the others have beyond this is uncommitted
	}
	// No log is known to be complete, so the longest one leads once enough have reported. After a loss,
	// unclean.leader.election.enable lets the leader yield without the reports of replicas that are down. It does
	// not let the leader begin with its own incomplete log, because an operator may still restore its disk.
	enough := c.enoughHaveReported(reports)
	mayYieldEarly := lostAndExpectedReported && c.uncleanAllowed
	switch {
	case anotherIsLonger && (enough || mayYieldEarly):
		return verdict{action: yield, heir: longest.broker, end: longest.end.End, loss: loss}
	case enough:
		return verdict{action: begin, end: c.own.End, loss: loss}
	}
	return verdict{action: awaitReports}
}

// hasAllCommitted reports whether the leader's log can be trusted, given that no electable replica has
// reported a longer one.
func (c comparedLogs) hasAllCommitted(reports reportSummary) bool {
	switch {
	case c.unclean || c.unsure:
		return false // the ISR does not show who has the committed records
	case reports.vouched:
		return true
	}
	return c.soleISR && c.lostBelow <= 0 // no member could vouch, and nothing suggests a loss
}

// enoughHaveReported reports whether the longest reported log may lead, although it may be incomplete.
func (c comparedLogs) enoughHaveReported(reports reportSummary) bool {
	switch {
	case c.unclean:
		return reports.allExpected // the election has given up on the replicas that are down
	case c.lostBelow > 0:
		return reports.all // any replica, however long it is down, may have the lost records
	case c.unsure:
		return reports.allExpected
	}
	return false // an electable replica will vouch, or leave the ISR
}
