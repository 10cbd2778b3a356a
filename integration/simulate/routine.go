package main

import (
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// A burst has so many faults that one of them excuses most outages and losses, and each ends before the
// cluster has reacted to it. Some dense histories therefore have routine episodes instead: one lasting
// fault, and during it an operation and a second fault that are seconds apart.

const routineEpisodes = 3

// faultClasses are equally likely, because a cluster reacts to each in its own way.
var faultClasses = [][]string{
	{"kill", "power", "freeze"},
	{"cut", "deaf", "mute", "bridge", "reject", "mtu", "delay"},
	{"stall"},
	{"hung", "hung-syncs", "hung-writes"},
	{"full"},
}

// drawRoutine draws one routine episode.
func (d *drawer) drawRoutine() {
	lasting := d.newEventOf(pick(d, pick(d, faultClasses...)...))
	lasting.Node = 1 + d.IntN(d.Config.Nodes) // so that later events can name it
	if lasting.All && kinds[lasting.Kind].detection == byStall {
		d.drawSharedStall(lasting)
		return
	}
	lasting.All = false

	operation := d.newEventOf(pick(d, "elect", "move"))
	operation.At = d.between(2*time.Second, 6*time.Second)
	operation.Lasts = duration(time.Second) // it lasts until it is complete

	second := d.newEventOf(pick(d, "restart", "kill", "freeze", "slow"))
	second.At = operation.At + d.between(time.Second, 6*time.Second)
	second.Lasts = d.timeToNotice(second.Kind) + d.between(50*time.Millisecond, 2*time.Second)
	second.All = false
	second.Node = pick(d, raftLeader, lasting.Node)
	if kinds[second.Kind].Uses == kinds[lasting.Kind].Uses || kinds[lasting.Kind].Uses == plan.Process {
		second.Node = raftLeader // the other would be skipped, or have no effect
	}

	lasting.Lasts = second.At + second.Lasts + d.between(4*time.Second, 8*time.Second)
	d.add(lasting)
	d.add(operation)
	d.add(second)
}

// timeToNotice is how long a fault must last for the cluster to react to it.
func (d *drawer) timeToNotice(kind string) duration {
	switch kind {
	case "freeze":
		return duration(d.Config.timeout(sessionTimeoutKey))
	case "slow":
		return duration(12 * time.Second) // a demotion takes ten rounds of comparisons
	}
	return 0
}

// drawSharedStall draws a stall of shared storage that reaches one node first. A reassignment in between leaves
// the metadata of that node behind.
func (d *drawer) drawSharedStall(all event) {
	all.At = d.between(100*time.Millisecond, sharedStallSpread)
	all.Lasts = d.between(10*time.Second, 30*time.Second)
	first := all
	first.All = false
	first.At = 0
	first.Lasts += all.At
	d.add(first)
	d.add(event{Episode: d.episode, Kind: "move", Node: 1, At: all.At / 2, Lasts: duration(time.Second)})
	d.add(all)
}
