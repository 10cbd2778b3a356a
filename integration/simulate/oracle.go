package main

import (
	"slices"
	"time"
)

// This file decides what the cluster must be able to do. It knows where replicas and voters were
// when the episode began, and which faults were injected since. It also learns of the probes'
// acknowledged writes and of reassignments (moves.go), but never asks the cluster what works.

// condition says what a fault leaves of a node or of one of its log directories. Higher is worse.
type condition int

const (
	working condition = iota
	// slow works, but the cluster may stop waiting for it if enough other replicas work.
	slow
	// bridged cannot reach one peer. The cluster may give up either of the two.
	bridged
	// suspect may or may not work.
	suspect
	// stopped certainly stores nothing.
	stopped
)

// conditions returns the condition of a log directory. Directories count from 1, and the first one
// holds the metadata log.
type conditions func(node, dir int) condition

// catchUpTime is how long a working replica of an available partition may take to be in sync.
const catchUpTime = 45 * time.Second

// detectionTime is how long a cluster with a quorum may take a stopped replica for a working one.
const detectionTime = 15 * time.Second

type partitionID struct {
	topic  string
	number int32
}

// replica is the oracle's knowledge of one replica.
type replica struct {
	node, dir int
	// behind says why it may not be electable; none if it is.
	behind exemption
	// impairedSince is when it became worse than slow; zero if it is not.
	impairedSince time.Time
	// detectableSince is impairedSince, or the end of a loss of the quorum that came before detectionTime had passed.
	detectableSince time.Time
	// catchingUpSince is when it last began to work in an available partition; zero if it does not.
	catchingUpSince time.Time
}

// partition is the oracle's knowledge of one partition. update derives unavailable and availableSince, and
// after it exactly one of the two is set.
type partition struct {
	replicas []*replica
	minISR   int
	acksOne  bool // its leader acknowledges records alone
	unclean  bool // any replica may be elected

	// moving means that replicas may be outdated. assigned then has the nodes that the metadata names.
	moving   bool
	assigned []int

	unavailable exemption // why it may be unable to accept writes; none if it is able
	grace       grace
	// mayHaveLost is set once an unclean election was possible.
	mayHaveLost bool
	// availableSince is when the partition last became able to accept writes; zero if it is not.
	availableSince time.Time
}

// oracle is a pure state machine. Call update after each change of conditions, and as time passes. Each
// recovery replaces the oracle with a new one (run.survey), so it covers one episode. run.mu guards it.
type oracle struct {
	nodes      []int
	voters     []int
	partitions map[partitionID]*partition

	slack      time.Duration // see config.slack
	noEligible bool          // only ISR members can be elected
	// quorumAdaptedBy is when the voters must have adapted to the events that reached them.
	quorumAdaptedBy time.Time
	// quorumLostAt is when the quorum became uncertain; zero if the last update found one.
	quorumLostAt time.Time

	// Once votes may have moved, any node may hold them.
	votesMoved   bool
	everImpaired map[int]bool
}

// update decides for each partition whether it must be able to accept writes now. That takes a Raft quorum,
// min.insync.replicas usable replicas and, unless elections may be unclean, one that has all acknowledged
// records. A partition that becomes available gets time to elect a leader. dirs is the number of log
// directories per node.
func (o *oracle) update(now time.Time, of conditions, dirs int) {
	var impaired []int
	for _, node := range o.nodes {
		for dir := 1; dir <= dirs; dir++ {
			if of(node, dir) != working {
				o.everImpaired[node] = true
			}
			if of(node, dir) > slow {
				impaired = append(impaired, node)
			}
		}
	}
	quorum := o.hasQuorum(of)
	for _, p := range o.partitions {
		o.trackReplicas(p, now, of)
		stale := p.lacksCompleteReplica(of)
		p.unavailable = none
		switch {
		case !quorum:
			p.unavailable = noQuorum
		case p.moving:
			if o.mayLackReplicas(p, impaired) {
				p.unavailable = unknownPlacement
			}
		case usable(p.conditions(of)) < p.minISR:
			p.unavailable = tooFewReplicas
		case !p.unclean:
			p.unavailable = stale
		}
		if p.unclean && (stale != none || p.unavailable == noQuorum || p.unavailable == unknownPlacement) {
			p.mayHaveLost = true
		}
		if p.unavailable != none {
			p.availableSince = time.Time{}
		} else if p.availableSince.IsZero() {
			p.availableSince = now
			p.grace.grant(now, now.Add(crashBound+o.slack))
		}
	}
	if quorum {
		o.quorumLostAt = time.Time{}
	} else if o.quorumLostAt.IsZero() {
		o.quorumLostAt = now
	}
}

// mayBeUndetected reports whether the cluster may take an impaired replica for a working one at some time.
func (o *oracle) mayBeUndetected(r *replica, at time.Time) bool {
	return at.Sub(r.detectableSince) < detectionTime+o.slack
}

// usable counts the members that certainly work. A bridge costs one of its two nodes.
func usable(members []condition) (n int) {
	bridge := 0
	for _, c := range members {
		if c <= bridged {
			n++
		}
		if c == bridged {
			bridge = 1
		}
	}
	return n - bridge
}

func (o *oracle) possibleVoters() []int {
	if o.votesMoved {
		return o.nodes
	}
	return o.voters
}

// hasQuorum reports whether a majority of the voters certainly works. Each possible voter that is not usable
// counts as a lost vote.
func (o *oracle) hasQuorum(of conditions) bool {
	var members []condition
	for _, node := range o.possibleVoters() {
		members = append(members, of(node, 1))
	}
	return len(members)-usable(members) <= (len(o.voters)-1)/2
}

func (p *partition) conditions(of conditions) (all []condition) {
	for _, r := range p.replicas {
		all = append(all, of(r.node, r.dir))
	}
	return all
}

// lacksCompleteReplica returns none if a working replica certainly has all acknowledged records.
// Otherwise it returns why the last working replica may be behind, or tooFewReplicas if none works.
func (p *partition) lacksCompleteReplica(of conditions) exemption {
	if slices.Max(p.conditions(of)) <= slow {
		return none
	}
	why := tooFewReplicas
	for _, r := range p.replicas {
		if of(r.node, r.dir) <= slow && why != none {
			why = r.behind
		}
	}
	return why
}

// fewestToAcknowledge is the number of replicas that can make progress which the others must not undo.
func (o *oracle) fewestToAcknowledge(p *partition) int {
	if p.acksOne || o.noEligible {
		return 1
	}
	return p.minISR
}

// mayFallBehind returns why the cluster may now go on without a replica, or none.
// That depends on the other replicas. Those that are not stopped count as running. A stopped one counts as
// undetected if it became impaired shortly before r, and as together if it did at the same instant.
func (o *oracle) mayFallBehind(p *partition, r *replica, of conditions) exemption {
	var running, undetected, together int // of the others
	for _, other := range p.replicas {
		switch earlier := r.impairedSince.Sub(other.impairedSince); {
		case other == r:
		case of(other.node, other.dir) != stopped:
			running++
		case earlier == 0:
			together++
		case earlier > 0 && o.mayBeUndetected(other, r.impairedSince):
			undetected++
		}
	}
	switch c, needed := of(r.node, r.dir), o.fewestToAcknowledge(p); {
	// Enough others run to acknowledge records without r.
	case c == slow && running >= max(2, p.minISR), c > slow && running >= needed:
		return staleReplicas
	// For all that the cluster knows, the undetected ones have acknowledged records without r.
	case c > slow && running+undetected >= needed:
		return undetectedFailure
	// Only the last ISR member can lead, and that may be another of those that failed together.
	case c > slow && o.noEligible && together > 0:
		return noEligibleReplicas
	}
	return none
}

// trackReplicas updates the state of each replica. One that may have fallen behind stays so until it has worked
// for catchUpTime, plus the slack, in an available partition.
func (o *oracle) trackReplicas(p *partition, now time.Time, of conditions) {
	for _, r := range p.replicas {
		switch {
		case of(r.node, r.dir) <= slow:
			r.impairedSince = time.Time{}
		case r.impairedSince.IsZero():
			r.impairedSince, r.detectableSince = now, now
		case !o.quorumLostAt.IsZero() && o.mayBeUndetected(r, o.quorumLostAt):
			r.detectableSince = now // no failure is recorded without a quorum
		}
	}
	for _, r := range p.replicas {
		switch why := o.mayFallBehind(p, r, of); {
		case why != none:
			r.behind, r.catchingUpSince = why, time.Time{}
		case of(r.node, r.dir) > slow || p.availableSince.IsZero():
			r.catchingUpSince = time.Time{}
		case r.catchingUpSince.IsZero():
			r.catchingUpSince = now
		case now.Sub(r.catchingUpSince) >= catchUpTime+o.slack:
			r.behind = none
		}
	}
}

// stopsDuringSharedStall records that a node leaves its ISRs while the other members' disks hang too.
// The cluster keeps those, and with min.insync.replicas=1 cannot know that they commit nothing.
func (o *oracle) stopsDuringSharedStall(node int) {
	for _, p := range o.partitions {
		for _, r := range p.replicas {
			if r.node == node && o.fewestToAcknowledge(p) == 1 && len(p.replicas) > 1 {
				r.behind, r.catchingUpSince = sharedStall, time.Time{}
			}
		}
	}
}

// leadsWithoutFollowers records that a leader serves while its link drops records. Its followers may leave
// the ISR, and then stay electable only if it cannot go on alone.
func (o *oracle) leadsWithoutFollowers(p *partition, leader int) {
	for _, r := range p.replicas {
		if r.node != leader && o.fewestToAcknowledge(p) == 1 {
			r.behind, r.catchingUpSince = strandedLeader, time.Time{}
		}
	}
}

// setBehind records that a node lost records, or that its replicas are in sync.
func (o *oracle) setBehind(node int, behind exemption) {
	for _, p := range o.partitions {
		for _, r := range p.replicas {
			if r.node == node {
				r.behind, r.catchingUpSince = behind, time.Time{}
			}
		}
	}
}
