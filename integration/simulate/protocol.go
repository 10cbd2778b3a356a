package main

import (
	"embed"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"time"
)

// Protocol histories aim short faults at leases, elections and ISR changes. `make simulate MODEL=1` runs them.

//go:embed testdata/protocol-*.json
var protocolFiles embed.FS

// keptProtocolHistories returns the histories with which integration/plants finds faults in those protocols.
func keptProtocolHistories() (all []history) {
	names, _ := fs.Glob(protocolFiles, "testdata/*") // the pattern is valid
	for _, name := range names {
		text, _ := protocolFiles.ReadFile(name) // it is embedded
		h, err := decode(string(text))
		if err != nil {
			panic(fmt.Sprint(name, ": ", err))
		}
		all = append(all, h)
	}
	return all
}

const protocolEpisodes = 8

// handBackEvery is the interval between the seeds that draw hand-backs.
const handBackEvery = 5

// drawProtocol returns the protocol history of a seed. It always has topics with two replicas, whose
// leaders keep their leases through a single follower.
func drawProtocol(seed uint64) history {
	d := &drawer{Rand: rand.New(rand.NewPCG(seed, 3)), Seed: seed}
	if seed%handBackEvery == 0 {
		return d.drawHandBacks()
	}
	d.Config = config{Nodes: pick(d, 3, 3, 4, 5), Voters: 3, Dirs: 1, Shapes: []shape{shapeOf(3, 2), shapeOf(2, 1)}, Partitions: 6, Drift: true}
	for ; d.episode < protocolEpisodes; d.episode++ {
		d.add(event{Episode: d.episode, Kind: "elect", Node: 1}) // so that every node has partitions to lose
		if at := d.between(3*time.Second, 4*time.Second); d.oneIn(3) {
			d.drawLateResponses(at)
		} else {
			d.drawTriggered(at)
		}
	}
	return d.history
}

// drawHandBacks elects a replica with a full disk, which hands the partition back and leaves an ISR that is at its
// minimum. Further faults hit the nodes during that exchange, or before the replica has rejoined.
func (d *drawer) drawHandBacks() history {
	const fills, elected = duration(10 * time.Second), duration(13 * time.Second)
	d.Config = config{Nodes: 3, Voters: 3, Dirs: 1, Shapes: []shape{shapeOf(2, 2), shapeOf(3, 3)}, Drift: true}
	for ; d.episode < protocolEpisodes/2; d.episode++ {
		full := 1 + d.IntN(d.Config.Nodes)
		d.add(event{Episode: d.episode, Kind: "kill", Node: full, Lasts: duration(3 * time.Second)}) // it loses its leadership
		d.add(event{Episode: d.episode, Kind: "full", Node: full, At: fills, Lasts: d.between(4*time.Second, 9*time.Second)})
		d.add(event{Episode: d.episode, Kind: "elect", Node: 1, At: elected})
		for range 1 + d.IntN(2) {
			e := d.newEvent(func(k kind) int { return k.racing })
			e.At, e.Lasts = elected+d.between(0, time.Second), d.between(50*time.Millisecond, 9*time.Second)
			if d.oneIn(2) {
				e.When, e.Node, e.Peer, e.All = leaderChange, pick(d, firstNode, secondNode), 0, false
				e.At = elected - duration(time.Second)
			}
			d.add(e)
		}
	}
	return d.history
}

// drawLateResponses delays what a node receives, and then silences it. Renewals of its leases keep
// arriving after the others have last heard from it.
func (d *drawer) drawLateResponses(at duration) {
	const lead, silence = duration(2 * time.Second), duration(4 * time.Second)
	node := d.IntN(d.Config.Nodes + 1) // or raftLeader
	d.add(event{Episode: d.episode, Kind: "lag-in", Node: node, At: at, Lasts: lead + silence, Delay: d.between(500*time.Millisecond, 2500*time.Millisecond)})
	d.add(event{Episode: d.episode, Kind: "mute", Node: node, At: at + lead, Lasts: silence})
}

// drawTriggered draws a fault that provokes a trigger, and up to three events that wait for it.
func (d *drawer) drawTriggered(at duration) {
	when := pick(d, triggerNames...)
	cause := event{
		Episode: d.episode,
		Kind:    pick(d, "cut", "mute", "freeze", "power"),
		Node:    1 + d.IntN(d.Config.Nodes),
		At:      at,
		Lasts:   d.between(4*time.Second, 9*time.Second),
	}
	switch when {
	case raftElection:
		cause.Node = raftLeader
	case isrShrink: // a follower lags without being fenced
		cause.Kind, cause.Lasts = "mtu", duration(triggerWait)
	}
	d.add(cause)
	if d.oneIn(2) { // prolongs the step
		delay := d.between(100*time.Millisecond, 3*time.Second)
		d.add(event{Episode: d.episode, Kind: "lag-out", When: when, Node: firstNode, At: at, Lasts: delay, Delay: delay})
	}
	for range 1 + d.IntN(2) {
		e := d.newEvent(func(k kind) int { return k.racing })
		e.When, e.Node, e.Peer, e.All = when, pick(d, firstNode, secondNode), 0, false
		e.At, e.Lasts = at, d.between(50*time.Millisecond, pick(d, time.Second, 4*time.Second, 9*time.Second))
		d.add(e)
	}
}
