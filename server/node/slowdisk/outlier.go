package slowdisk

import (
	"math/bits"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
)

// This file decides whether a node's disk is persistently much slower than those of its peers.
// It is a pure state machine: slowdisk.go supplies the measurements and the time.

const (
	// SlowSync is the duration below which a sync is never slow, and from which it is never fast.
	SlowSync = 50 * time.Millisecond

	// A disk becomes an outlier at slowFactor times the latency of its peers, and recovers below
	// recoveredFactor times theirs, or below recoveredSync. The gap prevents flapping.
	slowFactor      = 5
	recoveredFactor = 2
	recoveredSync   = SlowSync / 2

	// A condition is persistent if it held in persistentRounds of the last windowRounds.
	windowRounds     = 10
	persistentRounds = 8

	// minProbation is how long a disk must stay recovered before its first demotion ends. A relapse
	// within forgetAfter multiplies it by backoffFactor: the disk may be fast only without its load.
	minProbation  = 10 * time.Second
	backoffFactor = 4
	forgetAfter   = time.Hour
)

// outlierRound is the result of one identical write and sync on all nodes at about the same time.
type outlierRound struct {
	Own        time.Duration   // on this node's slowest disk
	Scheduling time.Duration   // the part of Own that a shortage of CPU can explain
	Peers      []time.Duration // on the slowest disk of each peer that responded
	Silent     int             // peers that did not respond; they never count as fast
}

// muchFasterPeers counts the peers that are fast in absolute terms, and much faster than this node.
func (r outlierRound) muchFasterPeers() (n int) {
	own := r.Own - r.Scheduling
	for _, peer := range r.Peers {
		if own >= SlowSync && peer < SlowSync && own >= slowFactor*peer {
			n++
		}
	}
	return n
}

// recovered reports whether this node is fast, or comparable to most of its peers.
func (r outlierRound) recovered() bool {
	similar := 0
	for _, peer := range r.Peers {
		if r.Own < recoveredFactor*peer {
			similar++
		}
	}
	return r.Own < recoveredSync || r.isMajority(similar)
}

func (r outlierRound) isMajority(peers int) bool { return 2*peers > len(r.Peers)+r.Silent }

// history has a bit for each round of the window.
type history uint

func (h *history) add(held bool) {
	if *h = (*h << 1) % (1 << windowRounds); held {
		*h |= 1
	}
}

func (h history) persistent() bool { return bits.OnesCount(uint(h)) >= persistentRounds }

// outlierDetector evaluates consecutive rounds. It is not safe for concurrent use.
//
// An episode begins, and sets outlier, when the disk is persistently much slower than those of enough peers
// for stepaside.Decide to allow a demotion. It ends once the disk has been persistently recovered for the
// whole probation.
type outlierDetector struct {
	// MaxProbation limits the backoff after relapses.
	MaxProbation time.Duration

	slowerThanAny, slowerThanMost, recovered history

	outlier     bool
	probation   time.Duration // of the current or last episode; 0 before the first
	unrecovered time.Duration // the last time in that episode at which the disk had not recovered
}

// Observe records a round.
func (d *outlierDetector) Observe(r outlierRound, now time.Duration) {
	faster := r.muchFasterPeers()
	d.slowerThanAny.add(faster > 0)
	// stepaside.Decide allows a demotion if a majority of all peers, including the silent ones, is much faster.
	others := stepaside.Tally{Working: faster, Impaired: len(r.Peers) - faster, Unknown: r.Silent}
	situation := stepaside.Situation{Fault: stepaside.SlowDisk, Action: stepaside.Demote, Others: others}
	d.slowerThanMost.add(stepaside.Decide(situation) == stepaside.Go)
	d.recovered.add(r.recovered())
	switch {
	case !d.outlier && d.slowerThanMost.persistent():
		if now-d.unrecovered > d.probation+forgetAfter {
			d.probation = 0
		}
		d.probation = max(minProbation, min(backoffFactor*d.probation, d.MaxProbation))
		d.outlier, d.unrecovered = true, now
	case d.outlier && !d.recovered.persistent():
		d.unrecovered = now
	case d.outlier && now-d.unrecovered >= d.probation:
		d.outlier = false
	}
}

// Outlier reports whether the node should be demoted.
func (d *outlierDetector) Outlier() bool { return d.outlier }

// Slow reports whether the disk is persistently much slower than that of any peer, which the operator
// should know even if a demotion would not help.
func (d *outlierDetector) Slow() bool { return d.slowerThanAny.persistent() }

// Idle reports whether nothing is suspected, so that rounds may pause.
func (d *outlierDetector) Idle() bool { return !d.outlier && d.slowerThanAny == 0 }

// Probation returns how long an outlier must stay recovered.
func (d *outlierDetector) Probation() time.Duration { return d.probation }
