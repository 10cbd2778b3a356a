package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// Faults may overlap. Those of links combine; a process, a disk or a clock has one fault at a time.
//
// A step is one fault on one node or application instance. It claims the resource that its kind uses. The overlay
// then applies the sum of the active steps: to links through the proxy (x.Net), and to a node through Strike, which
// writes the fault file that the hooks in its binary read.

// claimWait lets a fault begin at the time at which another on the same resource ends.
const claimWait = 2 * time.Second

// claim names a resource of a node or an instance.
type claim struct {
	node     int
	instance *apps.Instance
	resource plan.Resource
}

func processOf(node int) claim { return claim{node: node, resource: plan.Process} }

// claims holds the resources that are in use.
type claims struct {
	mu   sync.Mutex
	held []claim
}

// take claims all of wanted, or returns nil.
func (c *claims) take(wanted ...claim) (release func()) {
	isWanted := func(held claim) bool { return slices.Contains(wanted, held) }
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.ContainsFunc(c.held, isWanted) {
		return nil
	}
	c.held = append(c.held, wanted...)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.held = slices.DeleteFunc(c.held, isWanted)
	}
}

// await repeats take until the limit.
func (c *claims) await(limit time.Duration, wanted ...claim) (release func()) {
	for begun := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		release = c.take(wanted...)
		if release != nil || time.Since(begun) > limit {
			return release
		}
	}
}

// awaitProcess claims a node's process for an operation, however long another fault keeps it.
func (x *injector) awaitProcess(node int) (release func()) {
	return x.claims.await(math.MaxInt64, processOf(node))
}

// claimsOf returns the resources that a step needs for itself from its beginning to its end.
func (x *injector) claimsOf(s step) (wanted []claim) {
	k, nodes := kinds[s.Kind], x.targets(s)
	switch {
	case k.Uses == plan.Nothing:
		return nil
	case s.instance != nil:
		return []claim{{instance: s.instance}}
	case k.stopsOthers:
		nodes = x.members()
	case x.realDisks != nil: // the end of a disk fault may reboot the node
		k.Uses = plan.Process
	}
	for _, n := range nodes {
		wanted = append(wanted, claim{node: n.ID, resource: k.Uses})
	}
	return wanted
}

// overlay holds the active faults of links, disks and clocks, and what has been applied for them.
type overlay struct {
	mu       sync.Mutex
	active   []step
	links    map[[2]int]plan.Link // by sender and receiver
	injected map[int]string       // by node
}

// impose adds the effects that plan.Faults defines for the step.
func (x *injector) impose(s step) {
	x.overlay.mu.Lock()
	defer x.overlay.mu.Unlock()
	x.overlay.active = append(x.overlay.active, s)
	x.applyLocked()
	if kinds[s.Kind].Effect == plan.Reject { // like iptables -j REJECT --reject-with tcp-reset
		time.Sleep(100 * time.Millisecond) // until the nodes have read their fault files
		for _, other := range x.others(s.node) {
			x.Net.Reset(fmt.Sprint(s.node), other.Name)
		}
	}
}

// heal undoes impose, and leaves all other faults in place.
func (x *injector) heal(s step) {
	x.overlay.mu.Lock()
	defer x.overlay.mu.Unlock()
	if i := slices.Index(x.overlay.active, s); i >= 0 {
		x.overlay.active = slices.Delete(x.overlay.active, i, i+1)
		x.applyLocked()
	}
}

// applyLocked changes only what differs, so that a lasting fault is never interrupted.
func (x *injector) applyLocked() {
	o := &x.overlay
	links, injected := map[[2]int]plan.Link{}, map[int]string{}
	for _, n := range x.Nodes {
		var lines, rejected []string
		for _, s := range o.active {
			if s.Injection() != "" && slices.Contains(x.targets(s), n) {
				lines = append(lines, s.Injection())
				if s.Dir > 0 {
					lines = append(lines, "dir="+n.LogDirs()[s.Dir-1])
				}
			}
		}
		for _, peer := range x.Nodes {
			ends, link := [2]int{n.ID, peer.ID}, plan.Link{}
			for _, s := range o.active {
				link.Add(s.Event, s.node, n.ID, peer.ID)
			}
			links[ends] = link
			if link != o.links[ends] {
				x.setLink(n.Name, peer.Name, link)
			}
			if link.Rejected {
				rejected = append(rejected, peer.Property("cluster.advertised.listener"))
			}
		}
		if rejected != nil {
			lines = append(lines, "reject="+strings.Join(rejected, ","))
		}
		injected[n.ID] = strings.Join(lines, "\n")
		if injected[n.ID] != o.injected[n.ID] {
			n.Strike(injected[n.ID])
		}
	}
	o.links, o.injected = links, injected
}

func (x *injector) setLink(from, to string, link plan.Link) {
	if link.Cut || link.Rejected { // also blocks connections opened before a node has read its fault file
		x.Net.Cut(from, to)
	} else {
		x.Net.Restore(from, to)
	}
	x.Net.LimitPackets(from, to, link.MaxPacket)
	x.Net.Delay(from, to, link.Delay)
}
