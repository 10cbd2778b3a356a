package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/audit"
)

// injector implements the begin and end actions of each kind of fault.
type injector struct {
	*cluster
	corrupter audit.Corrupter
	real      *diskInjector // nil unless the disks are real
	topics    []string      // topics that retain every record

	upgraded  map[int]bool   // nodes switched from the earlier build to this one
	corrupted []string       // replica directories in which a bit was flipped
	moving    kadm.TopicsSet // partitions being reassigned
	recovered bool           // the cluster was recovered from quorum loss
}

// slow is the one-way latency of the "delay" fault.
const slow = 200 * time.Millisecond

func (x *injector) kill(s step) { x.powerOff(x.targets(s)) }

func (x *injector) powerOff(nodes []*harness.Node) {
	if x.real != nil {
		x.real.cutPower(nodes)
		return
	}
	for _, n := range nodes {
		n.Kill()
	}
}

func (x *injector) start(s step) {
	for _, n := range x.targets(s) {
		n.Start()
	}
}

// allButOne kills all nodes and restarts all but the step's node.
func (x *injector) allButOne(s step) {
	x.powerOff(x.Nodes)
	for _, n := range x.Nodes {
		if n.ID != s.node {
			n.Start()
		}
	}
}

// killAndStartLate kills an isolated node and restarts it after the others have had time to
// proceed.
func (x *injector) killAndStartLate(s step) {
	x.kill(s)
	x.startLate(s)
}

func (x *injector) startLate(s step) {
	x.heal(s)
	time.Sleep(3 * time.Second)
	x.start(s)
}

// switchVersion starts a stopped node with the other build, as an upgrade or rollback.
func (x *injector) switchVersion(s step) {
	n := x.Node(s.node)
	to := harness.StruckBinary(x.t)
	if x.upgraded[s.node] {
		to, _ = harness.Earlier(x.t)
	}
	x.upgraded[s.node] = !x.upgraded[s.node]
	n.Use(to)
	n.Start()
}

func (x *injector) stop(s step)   { x.Node(s.node).Stop() }
func (x *injector) freeze(s step) { x.Node(s.node).Pause() }
func (x *injector) thaw(s step)   { x.Node(s.node).Resume() }
func (x *injector) heal(step)     { x.Net.Heal() }

// inProcessFault returns a fault that happens inside the broker.
func inProcessFault(text string) func(*injector, step) {
	return func(x *injector, s step) {
		for _, n := range x.targets(s) {
			n.Strike(text)
		}
	}
}

// repairDisk clears the disk fault. The node may have exited, so it is always restarted, as an
// operator would do.
func (x *injector) repairDisk(s step) {
	n := x.Node(s.node)
	n.Strike("")
	n.Kill()
	n.Start()
}

func (x *injector) cut(s step) {
	x.deafen(s)
	x.mute(s)
}

func (x *injector) deafen(s step) {
	for _, other := range x.others(s.node) {
		x.Net.Cut(other.Name, fmt.Sprint(s.node))
	}
}

func (x *injector) mute(s step) {
	for _, other := range x.others(s.node) {
		x.Net.Cut(fmt.Sprint(s.node), other.Name)
	}
}

func (x *injector) bridge(s step) {
	x.Net.Isolate(fmt.Sprint(s.node), x.next(s.node).Name)
}

func (x *injector) delay(s step) {
	for _, other := range x.others(s.node) {
		x.Net.Delay(fmt.Sprint(s.node), other.Name, slow)
		x.Net.Delay(other.Name, fmt.Sprint(s.node), slow)
	}
}

// reject imitates iptables -j REJECT --reject-with tcp-reset in both directions: connections are
// reset, and new ones are refused.
func (x *injector) reject(s step) {
	const address = "cluster.advertised.listener"
	n := x.Node(s.node)
	var peers []string
	for _, other := range x.others(s.node) {
		other.Strike("reject=" + n.Property(address))
		peers = append(peers, other.Property(address))
	}
	n.Strike("reject=" + strings.Join(peers, ","))
	x.cut(s) // blocks connections opened before a node has read its fault file
	time.Sleep(100 * time.Millisecond)
	for _, other := range x.others(s.node) {
		x.Net.Reset(n.Name, other.Name)
	}
}

func (x *injector) accept(s step) {
	for _, n := range x.Nodes {
		n.Strike("")
	}
	x.heal(s)
}
