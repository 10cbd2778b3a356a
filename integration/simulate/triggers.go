package main

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// A trigger is a step of a protocol for which an event can wait. These last only milliseconds, so a
// timed event would rarely hit one. Each involves a first and a second node.
const (
	raftElection = "raft-election" // the first has just received its deciding vote; the second is another healthy voter
	leaderChange = "leader-change" // the first replaces the second as a partition's leader
	isrExpansion = "isr-expansion" // the first proposes to add the second to an ISR
	isrShrink    = "isr-shrink"    // the first proposes to remove the second from an ISR
)

var triggerNames = []string{raftElection, leaderChange, isrExpansion, isrShrink}

// The values of event.Node that stand for the nodes of its trigger. The other one is then its peer.
const firstNode, secondNode = plan.FirstNode, plan.SecondNode

// healthyVoter stands for the second node of raftElection until the event begins.
const healthyVoter = 0

// triggerWait is how long an event waits for its trigger before it is dropped.
const triggerWait = 30 * time.Second

// notTriggered marks a dropped event in the timeline.
const notTriggered = "not triggered"

// checkTrigger validates the fields of an event that refer to a trigger.
func checkTrigger(e event) error {
	switch {
	case e.When != "" && !slices.Contains(triggerNames, e.When):
		return fmt.Errorf("event %d has the unknown trigger %q: use one of %v", e.Number, e.When, triggerNames)
	case e.When != "" && kinds[e.Kind].Destructive:
		return fmt.Errorf("event %d destroys data, so it must begin in a healthy cluster and cannot have a trigger", e.Number)
	}
	return nil
}

type nodePair struct{ first, second int }

// triggers connects the monitor to the waiting events. The zero value is ready for use.
type triggers struct {
	mu    sync.Mutex
	armed map[string][]chan nodePair
}

func (t *triggers) arm(name string) <-chan nodePair {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.armed == nil {
		t.armed = map[string][]chan nodePair{}
	}
	fired := make(chan nodePair, 1)
	t.armed[name] = append(t.armed[name], fired)
	return fired
}

// fire does not wait. The events begin at the same virtual instant, before any message of the step arrives.
func (t *triggers) fire(name string, first, second int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, fired := range t.armed[name] {
		fired <- nodePair{first, second}
	}
	delete(t.armed, name)
}

// beginOnTrigger begins an event at the next occurrence of its trigger.
func (r *run) beginOnTrigger(e event, wg *sync.WaitGroup) {
	fired := r.triggers.arm(e.When)
	wg.Go(func() {
		select {
		case <-r.ctx.Done():
		case <-time.After(triggerWait):
			r.logf("%s: %v", notTriggered, e)
		case nodes := <-fired:
			if nodes.second == healthyVoter {
				nodes.second = r.healthiestVoterExcept(nodes.first)
			}
			switch e.Node {
			case firstNode:
				e.Node, e.Peer = nodes.first, nodes.second
			case secondNode:
				e.Node, e.Peer = nodes.second, nodes.first
			}
			r.begin(e, wg)
		}
	})
}

func (r *run) healthiestVoterExcept(node int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(r.oracle.voters), func(voter int) bool { return voter == node })
	return slices.MinFunc(others, func(a, b int) int { return int(r.conditionLocked(a, 1) - r.conditionLocked(b, 1)) })
}
