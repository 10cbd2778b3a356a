package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/harness"
)

// striker has the beginning and the end of each kind of fault.
type injector struct {
	*cluster
	corrupter corrupter
	topics    []string // that keep every record

	upgraded  map[int]bool   // nodes that run this build, in a cluster that the earlier one has founded
	corrupted []string       // folders of replicas in which a bit was changed
	moving    kadm.TopicsSet // partitions that were told to move
	recovered bool           // the cluster has gone on without most of its voters
}

// slow is how late bytes are between a node and the others.
const slow = 200 * time.Millisecond

func (x *injector) kill(s step) {
	for _, n := range x.targets(s) {
		n.Kill()
	}
}

func (x *injector) start(s step) {
	for _, n := range x.targets(s) {
		n.Start()
	}
}

// allButOne has all lose power, and starts the others again.
func (x *injector) allButOne(s step) {
	for _, n := range x.Nodes {
		n.Kill()
	}
	for _, n := range x.Nodes {
		if n.ID != s.node {
			n.Start()
		}
	}
}

// replaceOne has a node that was cut off lose power. It is back when the others have gone on without it.
func (x *injector) killAndStartLate(s step) {
	x.kill(s)
	x.startLate(s)
}

func (x *injector) startLate(s step) {
	x.heal(s)
	time.Sleep(3 * time.Second)
	x.start(s)
}

// exchange starts a node with the other build.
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

// order returns a fault that happens inside the broker.
func inProcessFault(text string) func(*injector, step) {
	return func(x *injector, s step) {
		for _, n := range x.targets(s) {
			n.Strike(text)
		}
	}
}

// mend gives the node a sound disk. It may have ended meanwhile, and is started again in any case, as an operator would.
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

// reject imitates iptables -j REJECT --reject-with tcp-reset in both directions: connections are reset, and new ones are refused.
func (x *injector) reject(s step) {
	const address = "cluster.advertised.listener"
	n := x.Node(s.node)
	var peers []string
	for _, other := range x.others(s.node) {
		other.Strike("reject=" + n.Property(address))
		peers = append(peers, other.Property(address))
	}
	n.Strike("reject=" + strings.Join(peers, ","))
	x.cut(s) // a connection that is opened before a node has read its orders carries nothing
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
