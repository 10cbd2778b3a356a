package zookeeper

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// parked is a request whose response is deferred.
type parked struct {
	req     core.Request
	gate    state.Gate
	group   string
	session id.SessionID // 0 if the request has no ZooKeeper session
	since   time.Duration
	until   time.Duration
	order   int

	proposal  *statepb.Command // proposed once the request is unblocked
	memberID  string           // of a join
	reg       parsed           // what a join registers, or the registration of a claim's member
	result    *statepb.Result
	topic     string // of a claim, as in its path
	partition int32
	tries     int
	due       bool // may be unblocked: recheck in the next turn
	waited    bool // it was not answered at once
	aborts    bool // abortFor has already aborted the blocking transactions
}

// gateUse is the number and total duration of a gate's holds in one generation.
type gateUse struct {
	n     int
	total time.Duration
}

// takenKey is a partition that a claim names.
type takenKey struct {
	group, topic string
	partition    int32
}

// park inserts a request into list in arrival order.
func (c *Groups) park(list *[]*parked, h *parked) {
	i, _ := slices.BinarySearchFunc(*list, h, func(a, b *parked) int { return a.order - b.order })
	*list = slices.Insert(*list, i, h)
	h.due = true
	if h.session != 0 {
		c.waiting[h.session] = h
	}
}

func (c *Groups) proposeRequest(h *parked) {
	c.proposing[h.req.ID] = h
	if h.gate == state.GateClaim {
		c.taken[takenKey{h.group, h.topic, h.partition}]++
	}
	c.Do(core.Action{Request: h.req.ID, Propose: h.proposal})
}

func (c *Groups) endProposal(h *parked) {
	delete(c.proposing, h.req.ID)
	if h.gate != state.GateClaim {
		return
	}
	k := takenKey{h.group, h.topic, h.partition}
	if c.taken[k]--; c.taken[k] <= 0 {
		delete(c.taken, k)
	}
}

func (c *Groups) isProposing(group string) bool {
	for _, h := range c.proposing {
		if h.group == group {
			return true
		}
	}
	return false
}

// answer ends a parked request.
func (c *Groups) answer(g *group, h *parked, res *statepb.Result) {
	c.stopWaiting(h)
	if f := g.failed[h.session]; f != nil {
		f.at = c.Now // time spent parked does not count as giving up
	}
	c.recordHold(g, h)
	res.Index = max(res.Index, uint64(c.View.Index())) // the client's node must first catch up to this view
	c.Do(core.Action{Request: h.req.ID, Reply: res})
}

func (c *Groups) stopWaiting(h *parked) {
	if c.waiting[h.session] == h {
		delete(c.waiting, h.session)
	}
}

// takeDue reports whether this turn must recheck a parked request, and clears its due flag.
func (g *group) takeDue(h *parked, work *Work) bool {
	if !h.due && !g.all {
		return false
	}
	h.due = false
	work.Looked++
	return true
}

// markMemberDue flags a member's parked requests after its registration changed.
func (g *group) markMemberDue(memberID string, session id.SessionID) {
	for _, h := range g.joins {
		h.due = h.due || h.memberID == memberID
	}
	for _, list := range [][]*parked{g.claims, g.reads} {
		for _, h := range list {
			h.due = h.due || h.session == session
		}
	}
}

// markPartitionDue flags the claims and offset reads that wait for a partition.
func (g *group) markPartitionDue(topic string, partition int32) {
	for _, h := range g.claims {
		h.due = h.due || h.partition == partition && state.OwnersTopic(h.topic) == topic
	}
	for _, h := range g.reads {
		h.due = h.due || slices.ContainsFunc(h.req.Command.GetAwaitOffsets().GetPartitions(), func(p *statepb.OwnedPartition) bool {
			return p.Partition == partition && state.OwnersTopic(p.Topic) == topic
		})
	}
}

// recordHold adds a request's time parked to the statistics.
func (c *Groups) recordHold(g *group, h *parked) {
	if !h.waited {
		return
	}
	u, held := g.used[h.gate], c.Now-h.since
	g.used[h.gate] = gateUse{u.n + 1, u.total + held}
	c.Do(core.Action{Count: &core.Count{Gate: string(h.gate), Held: held}})
}
