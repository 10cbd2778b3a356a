package main

import (
	"slices"
	"time"
)

// This file decides what the cluster must be able to do. It knows where replicas and voters were
// when the episode began, and which faults were injected since. It never asks the cluster what
// works.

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

// detectionTime is how long the cluster may take a stopped replica for a working one.
const detectionTime = 15 * time.Second

type partitionID struct {
	topic  string
	number int32
}

// replica is the oracle's knowledge of one replica.
type replica struct {
	node, dir int
	// behind is set if records may have been committed without it.
	behind bool
	// impairedSince is when it became worse than slow; zero if it is not.
	impairedSince time.Time
	// catchingUpSince is when it last began to work in an available partition; zero if it does not.
	catchingUpSince time.Time
}

type partition struct {
	replicas []*replica
	minISR   int
	// availableSince is when the partition last became able to accept writes; zero if it is not.
	availableSince time.Time
}

// oracle is a pure state machine. Call update after each change of conditions, and as time passes.
type oracle struct {
	nodes      []int
	voters     []int
	partitions map[partitionID]*partition

	// Once replicas or votes may have moved, any node may hold them.
	replicasMoved, votesMoved bool
	everImpaired              map[int]bool
}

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
		p.trackReplicas(now, of)
		available := quorum && p.canCommit(of)
		if o.replicasMoved {
			available = quorum && (len(impaired) == 0 || len(o.everImpaired) <= len(p.replicas)-p.minISR)
		}
		if !available {
			p.availableSince = time.Time{}
		} else if p.availableSince.IsZero() {
			p.availableSince = now
		}
	}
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

func (o *oracle) hasQuorum(of conditions) bool {
	candidates := o.voters
	if o.votesMoved {
		candidates = o.nodes
	}
	var members []condition
	for _, node := range candidates {
		members = append(members, of(node, 1))
	}
	return len(members)-usable(members) <= (len(o.voters)-1)/2
}

// canCommit requires min.insync.replicas working replicas, and one with all committed records.
func (p *partition) canCommit(of conditions) bool {
	var members []condition
	complete := false
	for _, r := range p.replicas {
		c := of(r.node, r.dir)
		members = append(members, c)
		complete = complete || c <= slow && !r.behind
	}
	allWork := slices.Max(members) <= slow
	return allWork || complete && usable(members) >= p.minISR
}

func (p *partition) trackReplicas(now time.Time, of conditions) {
	for _, r := range p.replicas {
		if of(r.node, r.dir) <= slow {
			r.impairedSince = time.Time{}
		} else if r.impairedSince.IsZero() {
			r.impairedSince = now
		}
	}
	for _, r := range p.replicas {
		others := 0 // that may be storing records, as far as the cluster can know
		for _, other := range p.replicas {
			earlier := r.impairedSince.Sub(other.impairedSince)
			undetected := earlier > 0 && earlier < detectionTime
			if other != r && (of(other.node, other.dir) != stopped || undetected) {
				others++
			}
		}
		c := of(r.node, r.dir)
		skippable := c > slow && others >= p.minISR || c == slow && others >= max(2, p.minISR)
		switch {
		case skippable:
			r.behind, r.catchingUpSince = true, time.Time{}
		case c > slow || p.availableSince.IsZero():
			r.catchingUpSince = time.Time{}
		case r.catchingUpSince.IsZero():
			r.catchingUpSince = now
		case now.Sub(r.catchingUpSince) >= catchUpTime:
			r.behind = false
		}
	}
}

// stopsDuringSharedStall records that a node leaves its ISRs while the other members' disks hang too.
// The cluster keeps those, and with min.insync.replicas=1 cannot know that they commit nothing.
func (o *oracle) stopsDuringSharedStall(node int) {
	for _, p := range o.partitions {
		for _, r := range p.replicas {
			if r.node == node && p.minISR == 1 && len(p.replicas) > 1 {
				r.behind, r.catchingUpSince = true, time.Time{}
			}
		}
	}
}

// setBehind records that a node lost records, or that its replicas are in sync.
func (o *oracle) setBehind(node int, behind bool) {
	for _, p := range o.partitions {
		for _, r := range p.replicas {
			if r.node == node {
				r.behind, r.catchingUpSince = behind, time.Time{}
			}
		}
	}
}
