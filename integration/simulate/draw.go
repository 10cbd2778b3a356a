package main

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A seed determines its history through the order of the random draws, so one more draw changes all that follow
// it. The weights by which kinds are drawn are in kinds.go.

// episodesPerHistory does not count the final pause.
const episodesPerHistory = 4

// drawer makes the random choices of one history.
type drawer struct {
	*rand.Rand
	history
	episode int
}

// longEvery gives the long histories a good part of the time, at ten to twenty times the cost of a dense one.
const longEvery = 40

// drawAny returns the history that `make simulate` plays for a seed.
func drawAny(seed uint64) history {
	if seed <= fixedSeeds || seed%longEvery == 0 {
		return draw(seed)
	}
	return drawDense(seed)
}

// draw returns the long history of a seed.
func draw(seed uint64) history {
	d := &drawer{Rand: rand.New(rand.NewPCG(seed, 0)), Seed: seed}
	d.drawConfig()
	d.drawSettings()
	for ; d.episode < episodesPerHistory; d.episode++ {
		if d.oneIn(3) {
			d.drawRaces()
		} else {
			d.drawOverlap()
		}
	}
	d.drawPause()
	d.drawAmbient()
	if seed > fixedSeeds && d.oneIn(4) { // last, so that it changes no event
		d.Config.Device = pick(d, deviceNames...)
	}
	return d.history
}

// fixedSeeds is the last seed that TestHistories runs.
const fixedSeeds = 20

var deviceNames = slices.Sorted(maps.Keys(disktime.Devices))

func (d *drawer) oneIn(n int) bool { return d.IntN(n) == 0 }

func (d *drawer) between(least, most time.Duration) duration {
	return duration((least + time.Duration(d.Int64N(int64(most-least)))).Round(time.Millisecond))
}

func pick[T any](d *drawer, from ...T) T { return from[d.IntN(len(from))] }

func (d *drawer) drawConfig() {
	c := config{Nodes: pick(d, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7), Voters: 3, Racks: pick(d, 0, 0, 2, 3), Dirs: pick(d, 1, 2, 2)}
	if c.Nodes >= 5 && d.oneIn(2) {
		c.Voters = 5
	}
	if d.oneIn(5) {
		c.Level = state.MinServedLevel + uint32(d.IntN(state.MaxLevel-state.MinServedLevel)) // below the highest
	}
	c.Shapes = []shape{pick(d, shapeOf(3, 2), shapeOf(3, 2), shapeOf(3, 2), shapeOf(3, 1), shapeOf(2, 1), shapeOf(2, 1), shapeOf(2, 2), shapeOf(1, 1))}
	for _, s := range []shape{shapeOf(3, 2), shapeOf(2, 1), shapeOf(3, 1)} {
		if s != c.Shapes[0] && !d.oneIn(3) {
			c.Shapes = append(c.Shapes, s)
		}
	}
	if s := pick(d, shapeOf(1, 1), shapeOf(2, 2), shapeOf(3, 3)); s != c.Shapes[0] && d.oneIn(3) { // their outages would excuse a red health check
		c.Shapes = append(c.Shapes, s)
	}
	d.Config = c
}

// drawOverlap draws a lasting fault, and one or two events that begin while it lasts.
func (d *drawer) drawOverlap() {
	first := d.newEvent(func(k kind) int { return k.lasting })
	first.Lasts = d.between(60*time.Second, 100*time.Second)
	window := time.Duration(first.Lasts) / 2
	if first.All { // the cluster may be down, so the overlap is with the node that returns last
		first.Lasts, first.Extra = d.between(2*time.Second, 30*time.Second), d.between(60*time.Second, 90*time.Second)
		window = time.Duration(first.Lasts + first.Extra)
	}
	d.add(first)
	for range 1 + d.IntN(2) {
		e := d.newEvent(func(k kind) int { return k.meanwhile })
		e.At, e.Lasts = d.between(time.Second, window), d.between(time.Second, 45*time.Second)
		d.add(e)
	}
}

// drawPause draws a silence that is too short for the configured timeouts, most often of the controller.
func (d *drawer) drawPause() {
	timeout := d.Config.timeout(sessionTimeoutKey)
	d.add(event{
		Episode: d.episode,
		Kind:    pick(d, "freeze", "cut"),
		Lasts:   d.between(timeout/2, timeout),
		Node:    pick(d, raftLeader, raftLeader, 1+d.IntN(d.Config.Nodes)),
	})
}

// drawRaces draws bursts of two or three short faults of a few kinds. They hit elections, leases
// and ISR changes that are in progress. One more fault outlasts the last burst, so that the cluster must
// recover without that node.
func (d *drawer) drawRaces() {
	at, rarelyUsed := duration(0), map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		rarelyUsed[name] = kinds[name].ambient == 0 && !kinds[name].notInFixedSeeds && d.oneIn(2)
	}
	weight := func(k kind) int {
		if rarelyUsed[k.name] {
			return k.racing
		}
		return 10 * k.racing
	}
	for range 5 {
		for range 2 + d.IntN(2) {
			e := d.newEvent(weight)
			e.At, e.Lasts = at+d.between(0, 3*time.Second), d.between(50*time.Millisecond, pick(d, time.Second, 4*time.Second, 9*time.Second))
			if e.All {
				e.Extra = d.between(0, 5*time.Second)
			}
			d.add(e)
		}
		at += d.between(4*time.Second, 12*time.Second)
	}
	e := d.newEvent(func(k kind) int { return min(k.lasting, k.racing) })
	e.At, e.Lasts, e.All = d.Events[len(d.Events)-1].At, d.between(45*time.Second, 60*time.Second), false
	d.add(e)
}

// newEvent draws a kind by weight, and its target.
func (d *drawer) newEvent(weight func(kind) int) event {
	var urn []string
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		k := kinds[name]
		if k.notInFixedSeeds && d.Seed <= fixedSeeds {
			continue
		}
		if k.fits == nil || k.fits(d.history, d.episode) {
			urn = append(urn, slices.Repeat([]string{name}, weight(k))...)
		}
	}
	return d.newEventOf(pick(d, urn...))
}

// newEventOf draws the target of an event.
func (d *drawer) newEventOf(name string) event {
	e := event{Episode: d.episode, Kind: name, Node: 1 + d.IntN(d.Config.Nodes)}
	k := kinds[e.Kind]
	e.All = k.shared > 0 && d.oneIn(k.shared)
	if k.hasPeer() {
		// The peer is any node but the target.
		e.Peer = 1 + (e.Node+d.IntN(d.Config.Nodes-1))%d.Config.Nodes
	}
	if k.Uses == plan.Disks && d.Config.Dirs > 1 {
		e.Dir = pick(d, 0, 1, 2, 2)
	}
	if k.maxDelay > 0 {
		e.Delay = d.between(10*time.Millisecond, k.maxDelay)
	}
	if !k.Destructive && d.oneIn(4) {
		e.Node = raftLeader
	}
	return e
}

// add appends an event, and keeps the episode in the order of time.
func (d *drawer) add(e event) {
	d.Events = append(d.Events, e)
	slices.SortStableFunc(d.Events, func(a, b event) int { return cmp.Or(a.Episode-b.Episode, cmp.Compare(a.At, b.At)) })
	for i := range d.Events {
		d.Events[i].Number = i
	}
}
