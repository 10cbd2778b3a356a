package replica

import (
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// This file holds the decision of a log comparison, as a pure function. compare.go carries it out.
// Invariants:
//   - A leader never begins while an electable replica has reported a longer log.
//   - A leader that lost records begins only if an intact electable replica has no more, or every
//     replica has reported, or the election was unclean. Its followers truncate what it lacks.
//   - A known loss is never passed over silently: it is in the verdict, unless an operator chose it
//     with an unclean election.

// logReport is what a follower's fetch says about its log.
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
	expected  bool // it is live, restarting or awaited, so a report is worth waiting for
}

// comparedLogs is the input of the decision.
type comparedLogs struct {
	own       replication.EpochEnd
	lostBelow id.Offset // as in repair
	peers     []peerLog

	soleISR        bool
	unclean        bool // elected uncleanly
	unsure         bool // the replica with the longest log is unknown
	uncleanAllowed bool // unclean.leader.election.enable
	metadataLost   bool
}

type verdictAction uint8

const (
	awaitReports  verdictAction = iota
	awaitOperator               // recovered metadata names only replicas without records
	yield                       // hand over to verdict.heir
	begin
)

type verdict struct {
	action verdictAction
	heir   id.BrokerID
	end    id.Offset // of the log that will lead
	loss   bool      // the records from end to lostBelow are given up
}

func (c comparedLogs) decide() verdict {
	self := peerLog{logReport: logReport{end: c.own}, broker: id.NoBroker}
	longest, longestElectable := self, self
	lost := c.lostBelow > 0
	allReported, expectedReported := len(c.peers) > 0, true
	vouched := false // an electable replica's report bounds the committed records
	for _, p := range c.peers {
		if !p.reported {
			allReported = false
			expectedReported = expectedReported && !p.expected
			continue
		}
		if longest.end.Before(p.end) {
			longest = p
		}
		if p.electable && p.end.End >= 0 {
			vouched = vouched || p.intact || !lost // two damaged logs prove nothing about a third
			if longestElectable.end.Before(p.end) {
				longestElectable = p
			}
		}
	}

	ordinary := !c.unclean && !c.unsure
	trusted := ordinary && (vouched || c.soleISR && !lost)
	liveSuffice := c.unclean || c.unsure && !lost
	heardEnough := liveSuffice && expectedReported || lost && allReported
	// The setting never lets the incomplete replica itself lead: its disk may still be restored.
	mayYieldEarly := lost && expectedReported && c.uncleanAllowed
	nothingLeft := lost && expectedReported && longest.end.End <= 0
	provablyShort := c.lostBelow != lostAll && longest.end.End < c.lostBelow
	loss := provablyShort && !vouched && !c.unclean

	switch {
	case nothingLeft && c.metadataLost:
		return verdict{action: awaitOperator}
	case longestElectable != self: // it compares again, unless its log is known to be complete
		return verdict{action: yield, heir: longestElectable.broker, end: longestElectable.end.End}
	case trusted:
		return verdict{action: begin, end: c.own.End}
	case longest != self && (heardEnough || mayYieldEarly):
		return verdict{action: yield, heir: longest.broker, end: longest.end.End, loss: loss}
	case heardEnough:
		return verdict{action: begin, end: c.own.End, loss: loss}
	}
	return verdict{action: awaitReports}
}
