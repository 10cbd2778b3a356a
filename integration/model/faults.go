package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// fault is a temporary failure in a history's plan.
type fault struct {
	number int // index in the seed's full plan
	at     time.Duration
	when   trigger // optional event to wait for after at
	kind   string
	who    int // machine number, or one of the placeholders below
	other  int // peer, for faults between two machines
	lasts  time.Duration
	late   time.Duration // added latency, for delay faults
}

const (
	leads        = -1 - iota // the controller at injection time
	triggerFirst             // the first of the trigger's two nodes
	triggerSecond
)

func (f fault) String() string {
	who, k := fmt.Sprintf("machine %d", f.who), kinds[f.kind]
	other := fmt.Sprintf("machine %d", f.other)
	switch f.who {
	case leads:
		who = "whoever leads the cluster"
	case triggerFirst:
		who, other = "the first", "the second"
	case triggerSecond:
		who, other = "the second", "the first"
	}
	if k.between {
		who += " and " + other
	}
	if k.delays {
		who += fmt.Sprintf(" by %v", f.late.Round(time.Millisecond))
	}
	if f.when != "" {
		who += " when " + string(f.when)
	}
	return fmt.Sprintf("%3d  %8.3f s  %s %s, for %v", f.number, f.at.Seconds(), f.kind, who, f.lasts.Round(time.Millisecond))
}

// actor is what runs on a machine.
type actor interface {
	boot()
	lose() // simulates a power failure
	on() *machine
}

func (m *machine) on() *machine { return m }
func (m *machine) lose()        { m.kill() }

// kind is a type of fault. inject returns a function that ends the fault, or nil if it did not
// apply.
type kind struct {
	between, delays bool // whether it uses fault.other and fault.late
	inject          func(w *world, a actor, f *fault) (over func())
}

// kinds maps names to fault types. "cut off" drops all of a machine's traffic, "deafen" its inbound
// and "mute" its outbound traffic. "part" partitions two machines from each other.
var kinds = map[string]kind{
	"kill": {inject: func(w *world, a actor, _ *fault) func() { return w.lose(func(o actor) bool { return o == a }) }},
	"kill all nodes but": {inject: func(w *world, a actor, _ *fault) func() {
		return w.lose(func(o actor) bool { _, node := o.(*node); return node && o != a })
	}},
	"freeze": {inject: func(_ *world, a actor, _ *fault) func() {
		m := a.on()
		if !m.up || m.stopped {
			return nil
		}
		m.stop()
		process := m.process
		return func() {
			if m.up && m.process == process {
				m.resume()
			}
		}
	}},
	"cut off": {inject: func(w *world, a actor, _ *fault) func() {
		return w.cut(func(l link) bool { return l.from == a.on().number || l.to == a.on().number })
	}},
	"deafen": {inject: func(w *world, a actor, _ *fault) func() {
		return w.cut(func(l link) bool { return l.to == a.on().number })
	}},
	"mute": {inject: func(w *world, a actor, _ *fault) func() {
		return w.cut(func(l link) bool { return l.from == a.on().number })
	}},
	"part": {between: true, inject: func(w *world, a actor, f *fault) func() {
		return w.cut(func(l link) bool { return l == link{a.on().number, f.other} || l == link{f.other, a.on().number} })
	}},
	"part one way": {between: true, inject: func(w *world, a actor, f *fault) func() {
		return w.cut(func(l link) bool { return l == link{a.on().number, f.other} })
	}},
	"delay": {delays: true, inject: func(w *world, a actor, f *fault) func() {
		return w.delay(f.late, func(l link) bool { return l.from == a.on().number })
	}},
	"delay what comes to": {delays: true, inject: func(w *world, a actor, f *fault) func() {
		return w.delay(f.late, func(l link) bool { return l.to == a.on().number })
	}},
	"choke": {delays: true, inject: func(w *world, a actor, f *fault) func() { // delays inbound traffic, then also drops outbound from half-way
		over, mute := w.delay(f.late, func(l link) bool { return l.to == a.on().number }), func() {}
		w.after(f.lasts/2, func() { mute = w.cut(func(l link) bool { return l.from == a.on().number }) })
		return func() { over(); mute() }
	}},
	"delay single messages of": {delays: true, inject: ofNodes(func(n *node, f *fault) func() {
		return n.w.change(func(l link) bool {
			return max(l.from, l.to) < len(n.w.cluster) && (l.from == n.number || l.to == n.number)
		},
			func(q *quality, by int) { q.stragglerDelay += time.Duration(by) * f.late })
	})},
	"delay the commands of":       slows(func(n *node) *time.Duration { return &n.slow.commands }),
	"slow the log of":             slows(func(n *node) *time.Duration { return &n.slow.log }),
	"slow the disk of":            slows(func(n *node) *time.Duration { return &n.slow.disk }),
	"move the leaderships of":     {inject: ofNodes(moveLeaderships)},
	"fill the disk of":            {inject: ofNodes(fillDisk)},
	"fill all disks but that of":  {inject: ofNodes(fillOtherDisks)},
	"slow all disks with that of": {delays: true, inject: ofNodes(slowAllDisks)},
	"wipe":                        {inject: ofNodes(wipe)},
}

// ofNodes restricts a fault to brokers.
func ofNodes(injectInto func(*node, *fault) func()) func(*world, actor, *fault) func() {
	return func(_ *world, a actor, f *fault) func() {
		if n, ok := a.(*node); ok {
			return injectInto(n, f)
		}
		return nil
	}
}

// slows returns a fault type that increases one of a node's injected delays.
func slows(what func(*node) *time.Duration) kind {
	return kind{delays: true, inject: ofNodes(func(n *node, f *fault) func() {
		*what(n) += f.late
		return func() { *what(n) -= f.late }
	})}
}

// moveLeaderships moves a node's partition leaderships away and back, as an operator would. The
// node is not fenced and keeps its lease.
func moveLeaderships(n *node, _ *fault) (back func()) {
	move := func(p int32, to id.BrokerID) bool {
		l := n.w.controllerNode()
		if l == nil || l.term.controller.Move(id.TopicPartition{Topic: topic, Partition: p}, to) != nil {
			return false
		}
		l.term.wake()
		return true
	}
	self, moved := id.BrokerID(n.number), []int32(nil)
	for p, row := range n.w.rules.rows {
		if row != nil && row.Leader == self && slices.ContainsFunc(row.ISR, func(b id.BrokerID) bool { return b != self && move(int32(p), b) }) {
			moved = append(moved, int32(p))
		}
	}
	return func() {
		for _, p := range moved {
			move(p, self)
		}
	}
}

// wipe erases a node's records and gives it a new directory ID. The metadata log stays, because the
// Raft model cannot replace voters. Only one disk is lost at a time, and never that of the only
// electable replica.
func wipe(n *node, _ *fault) (over func()) {
	w := n.w
	if !n.up || n.self.Epoch == 0 || w.wiped != nil {
		return nil
	}
	for p, row := range w.rules.rows {
		if row == nil || row.HasCommitted(id.BrokerID(n.number)) && len(row.ISR)+len(row.Eligible) < minISR {
			return nil
		}
		if l := n.replicas[p].leads; row.Leader == id.BrokerID(n.number) && (l == nil || l.pendingISR != nil) {
			return nil // it may be about to become the only electable replica
		}
	}
	n.lose()
	n.newDisk()
	w.wiped = n
	return n.boot
}

// refilled reports whether a wiped node is back in the ISR of all its partitions.
func (n *node) refilled() bool {
	b, r := id.BrokerID(n.number), &n.w.rules
	return n.knownTo(r.newest) && !slices.ContainsFunc(r.rows[:], func(p *state.Partition) bool { return slices.Contains(p.Replicas, b) && !slices.Contains(p.ISR, b) })
}

func (w *world) inject(f fault) {
	var a actor
	if f.who != leads {
		a = w.actors[f.who]
	} else if n := w.controllerNode(); n != nil {
		a = n
	}
	if a == nil || a.on().number == f.other && kinds[f.kind].between {
		return
	}
	w.logf("fault %d: %s %s", f.number, f.kind, a.on().name)
	if over := kinds[f.kind].inject(w, a, &f); over != nil {
		w.after(f.lasts, func() {
			w.logf("fault %d is over", f.number)
			over()
		})
	}
}

// controllerNode returns a running node that acts as controller, or nil.
func (w *world) controllerNode() *node {
	for _, n := range w.cluster {
		if n.up && !n.stopped && n.term != nil {
			return n
		}
	}
	return nil
}

// lose powers off the selected machines and returns a function that restarts them.
func (w *world) lose(which func(actor) bool) (over func()) {
	var lost []actor
	for _, a := range w.actors {
		if a.on().up && which(a) {
			a.lose()
			lost = append(lost, a)
		}
	}
	return func() {
		for _, a := range lost {
			a.boot()
		}
	}
}

func (w *world) cut(which func(link) bool) (over func()) {
	return w.change(which, func(q *quality, by int) { q.cuts += by })
}

func (w *world) delay(late time.Duration, which func(link) bool) (over func()) {
	return w.change(which, func(q *quality, by int) { q.late += time.Duration(by) * late })
}

// change degrades the selected links and returns a function that restores them.
func (w *world) change(which func(link) bool, change func(q *quality, by int)) (over func()) {
	all := func(by int) {
		for from := range w.links {
			for to := range w.links[from] {
				if from != to && which(link{from, to}) {
					change(&w.links[from][to], by)
				}
			}
		}
	}
	all(1)
	return func() { all(-1) }
}
