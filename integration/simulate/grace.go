package main

import (
	"slices"
	"time"
)

// grace is the time that a partition gets to adapt to events. Writes may fail until the later of its two
// deadlines, although the oracle considers the partition available. A fault is latent if writes may still
// succeed before it causes an outage, so no success shortens latentUntil.
type grace struct {
	since       time.Time // of the latest event
	until       time.Time // unless a write that was sent after since succeeds earlier
	latentUntil time.Time // whatever succeeds
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func (g *grace) grant(now, until time.Time) { g.since, g.until = now, later(g.until, until) }

// wrote takes an acknowledged write. If it was sent after the latest event, the partition has adapted.
// With acks=all it also proves that its leader has all committed records.
func (p *partition) wrote(leader int, sent time.Time) {
	if !sent.After(p.grace.since) {
		return
	}
	p.grace.until = time.Time{}
	for _, r := range p.replicas {
		if r.node == leader && !p.acksOne && r.impairedSince.IsZero() {
			r.behind = none
		}
	}
}

// exemption returns why the partition need not accept writes now, or none.
func (p *partition) exemption(now time.Time) exemption {
	switch {
	case p.unavailable != none:
		return p.unavailable
	case now.Before(p.grace.until):
		return adapting
	case now.Before(p.grace.latentUntil):
		return latentFault
	}
	return none
}

// disturbance is the beginning or the end of an event.
type disturbance struct {
	// reaches selects the log directories that it can affect, and bound is how long their partitions may take
	// to adapt.
	reaches func(node, dir int) bool
	bound   time.Duration
	latent  bool
	moves   bool // it begins a reassignment
	// latentForAcksOne is set when the disks of all nodes hang. A leader then accepts acks=1 writes into the journal's
	// write cache until one needs the disk, and keeps its partitions for three stall timeouts (docs/guide/disks.md).
	latentForAcksOne bool
}

func (d disturbance) isLatentFor(p *partition) bool {
	if d.latentForAcksOne {
		return p.acksOne
	}
	return d.latent
}

// disturbanceOf describes the beginning of a fault or, once it has ended, its end.
func disturbanceOf(f *fault) disturbance {
	d := disturbance{reaches: f.reaches, bound: f.kind.bound}
	if f.ended.IsZero() {
		d.latent = f.kind.latent
		d.latentForAcksOne = f.kind.detection == byStall && f.All
	}
	return d
}

// disturb gives grace to the partitions that an event can affect. Call it before update. A partition
// whose replicas all work needs no controller, so it gets none for a fault of a mere voter.
func (o *oracle) disturb(now time.Time, d disturbance) {
	until := now.Add(d.bound + o.slack)
	reachesVoter := slices.ContainsFunc(o.possibleVoters(), func(node int) bool { return d.reaches(node, 1) })
	if reachesVoter {
		o.quorumAdaptedBy = later(o.quorumAdaptedBy, until)
	}
	for _, p := range o.partitions {
		reachesAssigned := slices.ContainsFunc(p.assigned, func(node int) bool { return d.reaches(node, 1) || d.reaches(node, 2) })
		reachesMovingReplica := p.moving && reachesAssigned
		reached := d.moves || reachesMovingReplica
		needsController := p.moving || p.exemption(now) != none
		for _, r := range p.replicas {
			reached = reached || d.reaches(r.node, r.dir)
			needsController = needsController || !r.impairedSince.IsZero() || r.behind != none
		}
		if !reached && !(reachesVoter && needsController) {
			continue
		}
		// A change of leader or ISR needs a controller, so the grace lasts at least as long as that of the
		// voters.
		p.grace.grant(now, later(until, o.quorumAdaptedBy))
		if d.isLatentFor(p) {
			p.grace.latentUntil = later(p.grace.latentUntil, until)
		}
	}
}
