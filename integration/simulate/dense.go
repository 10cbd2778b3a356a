package main

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A dense history has a small cluster and little quiet time. Its first episode has a single fault, to which
// the tightest limits apply (single.go). Routine episodes (routine.go) or a burst follow. A burst has many
// events of a few kinds, because a mixture of all kinds rarely repeats a pair.

const (
	denseEvents = 20
	// untilSettled is the length of a fault that a dense history ends once the cluster has adapted to it.
	untilSettled = duration(90 * time.Second)
)

// drawDense returns the dense history of a seed.
func drawDense(seed uint64) history {
	d := &drawer{Rand: rand.New(rand.NewPCG(seed, 4)), Seed: seed}
	d.Config = config{Nodes: pick(d, 3, 3, 3, 3, 3, 4), Voters: 3, Dirs: pick(d, 1, 1, 2), Dense: true, OnlyProbes: !d.oneIn(8),
		Shapes: []shape{pick(d, shapeOf(3, 2), shapeOf(3, 2), shapeOf(3, 1), shapeOf(2, 1))}}
	if d.oneIn(2) {
		d.drawMigration()
		d.Config.Shapes[0] = pick(d, shapeOf(3, 1), shapeOf(2, 1), shapeOf(3, 2))
	}
	d.drawSingleFault()
	if d.oneIn(3) {
		d.Config.Shapes[0] = pick(d, d.Config.Shapes[0], shapeOf(2, 2)) // its ISR can spare no replica
		for range routineEpisodes {
			d.episode++
			d.drawRoutine()
		}
	} else {
		d.episode++
		d.drawBurst()
	}
	rejoins := d.has("wipe") || d.has("forget")
	d.Config.Plaintext = d.Config.Nodes == 3 && !rejoins
	return d.history
}

// drawSingleFault favors the controller, an unreadable block, and the faults for which the manual gives a failover time.
func (d *drawer) drawSingleFault() {
	e := d.newEvent(func(k kind) int {
		if k.detection != undocumented {
			return 4
		}
		if k.name == "unreadable" {
			return 3
		}
		return min(k.lasting, 1)
	})
	e.Lasts = untilSettled
	e.All = false
	if !kinds[e.Kind].Destructive && d.oneIn(3) {
		e.Node = raftLeader
	}
	d.add(e)
}

// drawBurst draws short events of one operation and up to three other kinds, and one lasting fault.
func (d *drawer) drawBurst() {
	var urn []string
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		urn = append(urn, slices.Repeat([]string{name}, kinds[name].racing)...)
	}
	chosen := []string{pick(d, "restart", "elect", "move")}
	for range 1 + d.IntN(3) {
		chosen = append(chosen, pick(d, urn...))
	}
	victim := pick(d, 0, 1+d.IntN(d.Config.Nodes)) // if only one node fails, the oracle can demand the most
	add := func(e event) {
		if victim > 0 && !kinds[e.Kind].orderly {
			e.Node = victim
			e.All = false
			e.Peer = 0
		}
		d.add(e)
	}
	var at duration
	gap := pick(d, time.Second, 3*time.Second, 6*time.Second)
	for range denseEvents {
		e := d.newEventOf(pick(d, chosen...))
		e.At = at
		e.Lasts = d.between(50*time.Millisecond, pick(d, gap/2, gap, 3*gap))
		add(e)
		at += d.between(0, gap)
	}
	e := d.newEvent(func(k kind) int {
		if k.Destructive {
			return 0
		}
		return k.lasting
	})
	e.At = pick(d, 0, at)
	e.Lasts = untilSettled
	e.All = false
	add(e)
}

// hold blocks until a fault is to end, which is at until unless the fault lasts untilSettled in a dense
// history. That one outlasts the beginning of the episode's last event and a ZooKeeper session, and then ends
// as soon as the cluster has settled.
func (r *run) hold(f *fault, until time.Time) {
	if !r.Config.Dense || f.Lasts != untilSettled {
		r.sleep(time.Until(until))
		return
	}
	episode := r.keeping(func(e event) bool { return e.Episode == f.Episode }).Events
	lastEvent := slices.MaxFunc(episode, func(a, b event) int { return cmp.Compare(a.At, b.At) })
	r.sleep(max(time.Duration(lastEvent.At-f.At)+probeInterval, lockSession+lockInterval))
	for time.Now().Before(until) && !r.settled() && r.sleep(time.Second) {
	}
}

// settled reports whether one fault remains, and each available partition has adapted and accepts writes.
func (r *run) settled() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.active) == 1 && !slices.ContainsFunc(r.probes, func(p *probe) bool {
		expected := r.oracle.partitions[p.partitionID]
		succeeded, _ := p.outage()
		adapted := expected.exemption(time.Now()) == none && time.Since(succeeded) <= probeInterval
		return expected.unavailable == none && !adapted
	})
}

// retryPause is the wait before the next attempt at something that was first tried at began.
func (r *run) retryPause(began time.Time) time.Duration {
	const longest = 3 * time.Second
	if r.Config.Dense {
		return min(500*time.Millisecond+time.Since(began), longest)
	}
	return longest
}

// probeHandover writes with acks=1 to the leaders of a change in quick succession. A handover takes
// milliseconds, which one write in probeInterval would almost always miss. It does not block.
func (r *run) probeHandover(changed partitionID, leaders ...id.BrokerID) {
	checking := r.checking.Load()
	if !r.Config.Dense || checking == nil || changed.topic != acksOneTopic {
		return
	}
	p := r.probes[slices.IndexFunc(r.probes, func(p *probe) bool { return p.partitionID == changed })]
	for _, leader := range leaders {
		if leader != id.NoBroker {
			go p.writeRapidly(*checking, int(leader))
		}
	}
}

// writeRapidly records its acknowledgements only for the check of losses.
func (p *probe) writeRapidly(ctx context.Context, node int) {
	n := p.run.cluster.Node(node)
	c := &connection{addr: n.Kafka}
	defer c.close()
	for pause := time.Millisecond; pause < probeInterval && ctx.Err() == nil; pause *= 4 {
		a, err := p.produce(ctx, n, c)
		if err == nil {
			p.mu.Lock()
			p.acked = append(p.acked, a)
			p.mu.Unlock()
		}
		clock.Sleep(ctx, pause)
	}
}
