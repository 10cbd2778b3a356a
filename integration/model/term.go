package main

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/coordinator"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/controller"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// term runs the controller and the group coordinator while a node is the Raft leader.
type term struct {
	n      *node
	number int
	begun  time.Duration

	controller *controller.Controller
	dirty      bool          // the controller has new input
	next       time.Duration // the controller's next deadline

	groups   *coordinator.Coordinator
	requests map[core.RequestID]func(*reply)
	asked    core.RequestID
}

// reply is the coordinator's result for a command or response to a Kafka request. index is the
// metadata index that reflects it.
type reply struct {
	result   *statepb.Result
	response kmsg.Response
	index    id.Index
}

// beginTerm starts the term once the cluster is bootstrapped and this leader is registered,
// announced and confirmed. All entries of earlier terms are already applied.
func (n *node) beginTerm() {
	r := n.leading
	again := func(after time.Duration) {
		n.after(after, func() {
			if n.leading == r && n.term == nil {
				n.beginTerm()
			}
		})
	}
	announced := n.view.ControllerTerm() == id.Term(n.disk.term)
	switch {
	case n.view.ClusterID() == "":
		n.proposeInTerm(&statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "simulated", Level: state.MaxLevel, MemberViews: n.w.memberViews}}}, func(*statepb.Result) {})
	case n.self.Epoch != 0 && !announced:
		n.proposeInTerm(&statepb.Command{Body: &statepb.Command_TermStarted{TermStarted: &statepb.TermStarted{Broker: int32(n.number)}}}, func(*statepb.Result) {})
	case announced:
		n.prove(func(youngest time.Duration) {
			if n.term == nil {
				n.term = newTerm(n, youngest)
				n.every(50*time.Millisecond, n.term.turn)
			}
		})
		again(300 * time.Millisecond)
		return
	}
	again(50 * time.Millisecond)
}

func newTerm(n *node, youngest time.Duration) *term {
	now := n.clock()
	t := &term{n: n, number: n.disk.term, begun: now, dirty: true, requests: map[core.RequestID]func(*reply){}}
	t.controller = controller.New(n.view, now, youngest, n.view.Index())
	t.controller.Spread = n.w.spread
	for _, v := range n.w.cluster[:voters] {
		t.controller.Voters = append(t.controller.Voters, id.BrokerID(v.number))
	}
	t.groups = coordinator.New(core.Config{ConsumerSession: sessionTimeout, Silence: func(s id.SessionID) time.Duration { return t.controller.Silence(s, n.clock()) }})
	return t
}

func (n *node) endTerm() {
	t := n.term
	n.term = nil
	if t == nil {
		return
	}
	var open []core.RequestID
	for r := range t.requests {
		open = append(open, r)
	}
	slices.Sort(open)
	for _, r := range open {
		t.requests[r](nil)
	}
}

// proposeInTerm proposes a command that is valid only in the current term.
func (n *node) proposeInTerm(c *statepb.Command, settled func(*statepb.Result)) {
	c.Term = uint64(n.disk.term)
	n.offer([]*statepb.Command{c}, func(rs []state.Settled) {
		if rs != nil {
			settled(rs[0].Result)
		}
	})
}

func (t *term) applied(v *state.View, changes []state.Change) {
	t.controller.Applied(v, changes, t.n.clock())
	t.act(t.groups.Changed(v, changes, t.now()))
	t.wake()
}

// now is the coordinator's time.
func (t *term) now() time.Duration { return t.n.clock() - t.begun }

// wake schedules an immediate controller turn.
func (t *term) wake() {
	if !t.dirty {
		t.dirty = true
		t.n.after(0, t.turn)
	}
}

// turn runs the controller decisions and coordinator timeouts that are due.
func (t *term) turn() {
	if t.n.term != t {
		return
	}
	now := t.n.clock()
	if t.dirty || now >= t.next {
		var decisions []controller.Decision
		t.dirty = false
		decisions, t.next = t.controller.Decide(now)
		for _, d := range decisions {
			t.n.proposeInTerm(d.Command, func(res *statepb.Result) {
				t.controller.Settled(d.ID, res, t.n.clock())
				t.wake()
			})
		}
		for _, b := range t.controller.Quiet(now) {
			t.n.probe(t.n.w.cluster[b])
		}
	}
	if at, ok := t.groups.Deadline(); ok && t.now() >= at {
		t.act(t.groups.Expire(t.n.view, t.now()))
	}
}

// request submits a request to the coordinator, where it may wait until cancelled. answer receives
// nil if the term ends first.
func (t *term) request(r core.Request, answer func(*reply)) (cancel func()) {
	t.asked++
	r.ID = t.asked
	t.requests[r.ID] = answer
	t.act(t.groups.Request(t.n.view, r, t.now()))
	return func() {
		if t.n.term == t && t.requests[r.ID] != nil {
			delete(t.requests, r.ID)
			t.act(t.groups.Cancel(t.n.view, r.ID, t.now()))
		}
	}
}

// act carries out what the group coordinator decides.
func (t *term) act(actions []core.Action) {
	for _, a := range actions {
		if a.Propose != nil {
			t.n.proposeInTerm(a.Propose, func(res *statepb.Result) { t.act(t.groups.Settled(t.n.view, a.Request, res, t.now())) })
		}
		if answer := t.requests[a.Request]; answer != nil && (a.Reply != nil || a.Answer != nil) {
			delete(t.requests, a.Request)
			answer(&reply{a.Reply, a.Answer, t.n.view.Index()})
		}
	}
}
