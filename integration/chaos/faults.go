package main

import (
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// injector implements the begin and end actions of each kind of fault, to which kinds.go assigns them.
// chaos.inject calls them on the goroutine of a step, which holds the step's claims (overlap.go). The actions
// of different steps may run at once.
type injector struct {
	*cluster
	corrupter audit.Corrupter
	realDisks *diskInjector // nil unless the disks are real
	topics    []string      // topics that retain every record

	overlay overlay
	claims  claims

	// Only faults that run alone use these.
	upgraded  map[int]bool // nodes switched from the earlier build to this one
	recovered bool         // the cluster was recovered from quorum loss

	mu        sync.Mutex     // guards corrupter and the fields below
	corrupted []string       // replica directories in which a bit was flipped
	moving    kadm.TopicsSet // partitions being reassigned
}

func (x *injector) kill(s step) { x.powerOff(x.targets(s)) }

func (x *injector) powerOff(nodes []*harness.Node) {
	if x.realDisks != nil {
		x.realDisks.mu.Lock()
		defer x.realDisks.mu.Unlock()
		x.realDisks.cutPower(nodes)
		return
	}
	for _, n := range nodes {
		for _, p := range processesOf(n) {
			p.Kill()
		}
	}
}

func (x *injector) start(s step) { x.startNodes(x.targets(s)...) }

// allButOne kills all nodes and restarts all but the step's node.
func (x *injector) allButOne(s step) {
	x.powerOff(x.members())
	x.startNodes(x.others(s.node)...)
}

// alsoStopped returns the nodes that lose power beside the step's own.
func (x *injector) alsoStopped(s step) []*harness.Node {
	switch s.Kind {
	case "late":
		return x.others(s.node)
	case "rack":
		return slices.DeleteFunc(x.rackOf(s), func(n *harness.Node) bool { return n.ID == s.node })
	}
	return nil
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

func (x *injector) stop(s step) { x.stopNode(x.Node(s.node)) }

// A node may have exited because of an overlapping disk fault; checkNoExits reports any other exit.
func (x *injector) freeze(s step) { signalNode(x.Node(s.node), syscall.SIGSTOP) }
func (x *injector) thaw(s step)   { signalNode(x.Node(s.node), syscall.SIGCONT) }

func signalNode(n *harness.Node, s syscall.Signal) {
	for _, p := range processesOf(n) {
		if p.Alive() {
			_ = syscall.Kill(p.Pid(), s) // fails only if it has just exited
		}
	}
}

// repairDisk clears the disk fault. The node may have exited, so it is restarted, as an operator would
// do, unless another fault controls its process.
func (x *injector) repairDisk(s step) {
	x.heal(s)
	if release := x.claims.take(processOf(s.node)); release != nil {
		defer release()
		x.kill(s)
		x.start(s)
	}
}

func onInstance(action func(*apps.Instance)) func(*injector, step) {
	return func(_ *injector, s step) { action(s.instance) }
}

func signalling(s syscall.Signal) func(*injector, step) {
	return onInstance(func(in *apps.Instance) { in.Signal(s) })
}
