// Package coordinator is the group coordinator: it hands each request to the protocol that its group speaks, and keeps what is above the protocols.
// PURE.
//
//	requests.go       which protocol carries a request out
//	turns.go          one change of a group at a time: what waits for it, and what comes after
//	migration.go      groups that change between Kafka's two protocols while they have members
//	mixed.go          groups that consumers by ZooKeeper share with members by Kafka's protocols
//	describe.go       what tools are told
//	offset_expiry.go  when committed offsets expire
//
// The protocols are packages of their own: classic, consumer, streams, share and zookeeper.
package coordinator

import (
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/classic"
	"github.com/barnabas-mq/barnabas/groupcoord/consumer"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/share"
	"github.com/barnabas-mq/barnabas/groupcoord/streams"
	"github.com/barnabas-mq/barnabas/groupcoord/zookeeper"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Coordinator is one term of the group coordinator.
type Coordinator struct {
	*group.Groups
	classic   *classic.Protocol
	consumer  *consumer.Protocol
	streams   *streams.Protocol
	share     *share.Protocol
	open      map[core.RequestID]bool // commands that are being proposed
	loaded    bool
	expiry    expiry
	acls      aclWatch
	zookeeper *zookeeper.Groups
	migration *migration
	mixed     *mixedGroups
}

var _ core.Coordinator = (*Coordinator)(nil)

// New starts a term without memory of earlier ones.
func New(cfg core.Config) *Coordinator {
	cfg = cfg.WithDefaults()
	c := &Coordinator{Groups: group.NewGroups(core.NewTurn(&cfg), &cfg), open: map[core.RequestID]bool{}, expiry: expiry{busy: map[core.RequestID]string{}}}
	c.migration, c.mixed = &migration{c}, newMixedGroups(c)
	c.Others = c.mixed
	c.classic, c.consumer = classic.New(c.Groups), consumer.New(c.Groups, c.migration)
	c.streams, c.share = streams.New(c.Groups), share.New(c.Groups)
	c.zookeeper = zookeeper.New(c.Turn, c.Config, c.mixed)
	return c
}

// beat is how often the coordinator wants to be called at least. When that comes later by lateness, this process stood still.
const tickInterval, stallThreshold = time.Second, time.Second

// begin starts a call; the first one of the term takes over the members that the state has.
func (c *Coordinator) begin(v *state.View, now time.Duration) {
	stood := now - c.Now - tickInterval
	c.Begin(v, now)
	if c.loaded {
		if stood > stallThreshold {
			c.extendSessions(stood)
		}
		return
	}
	c.loaded = true
	c.expiry.at = c.At(now + c.Config.OffsetsCheck)
	c.acls.at = core.Never
	if c.Config.Sees != nil {
		c.acls.at = c.At(now + aclBatchDelay)
	}
	v.Groups(func(row *state.Group) bool {
		if row.ByKafka() {
			c.load(row)
		}
		return true
	})
	c.mixed.load() // zookeeper looks at the placeholders
	c.zookeeper.Load()
}

// Request proposes what the coordinator owns, hands Kafka's requests to their group, and refuses everything else.
func (c *Coordinator) Request(v *state.View, r core.Request, now time.Duration) []core.Action {
	c.begin(v, now)
	if r.Kafka != nil {
		c.kafka(r)
		return c.Actions()
	}
	if c.zookeeper.Request(r) {
		return c.Actions()
	}
	switch b := r.Command.GetBody().(type) {
	case *statepb.Command_DeleteGroup:
		if g := c.All[b.DeleteGroup.Group]; g != nil && g.Joining() {
			return []core.Action{{Request: r.ID, Reply: &statepb.Result{Code: statepb.Code_NOT_EMPTY, Text: "members are joining the group"}}}
		}
	case *statepb.Command_SetShareOffsets:
		if g := c.All[b.SetShareOffsets.Group]; g != nil && g.Joining() {
			return []core.Action{{Request: r.ID, Reply: &statepb.Result{Code: statepb.Code_NOT_EMPTY, Text: "members are joining the group"}}}
		}
	case *statepb.Command_CommitOffsets:
		if !r.Repeat {
			b.CommitOffsets.NotSince = 0
		}
	case *statepb.Command_DeleteOffsets:
	default:
		return []core.Action{{Request: r.ID, Reply: &statepb.Result{Code: statepb.Code_INVALID, Text: "not a group request"}}}
	}
	c.open[r.ID] = true
	return []core.Action{{Request: r.ID, Propose: r.Command}}
}

// Settled answers with the command's result.
func (c *Coordinator) Settled(v *state.View, id core.RequestID, res *statepb.Result, now time.Duration) []core.Action {
	c.begin(v, now)
	if g, ok := c.Puts[id]; ok {
		delete(c.Puts, id)
		c.settled(g, res)
		return c.Actions()
	}
	if c.settledExpiry(id, res) || c.zookeeper.Settled(id, res) {
		return c.Actions()
	}
	if !c.open[id] {
		return nil
	}
	delete(c.open, id)
	c.countLate(res)
	c.Do(core.Action{Request: id, Reply: res})
	return c.Actions()
}

// Committed takes a member's commit as a sign of life.
func (c *Coordinator) Committed(v *state.View, group, member string, res *statepb.Result, now time.Duration) []core.Action {
	c.begin(v, now)
	c.countLate(res)
	if g := c.All[group]; g != nil && res.Code == statepb.Code_OK {
		c.Alive(g, member)
	}
	return c.Actions()
}

// Changed has consumer groups follow their topics. What else a group waits for comes as a request, a result or the time.
func (c *Coordinator) Changed(v *state.View, changes []state.Change, now time.Duration) []core.Action {
	c.begin(v, now)
	c.noteACLChange()
	c.topicsChanged(changes)
	c.zookeeper.Changed(changes)
	c.mixed.changed(changes)
	return c.Actions()
}

// Cancel forgets a request; its command, once proposed, stands.
func (c *Coordinator) Cancel(v *state.View, r core.RequestID, now time.Duration) []core.Action {
	c.begin(v, now)
	if c.open[r] {
		delete(c.open, r)
		return nil
	}
	if c.zookeeper.Cancel(r) {
		return c.Actions()
	}
	c.cancel(r)
	return c.Actions()
}

// Deadline is the earliest moment at which something may be due, or the next beat; at the start of the term at once, so that the sessions of
// members begin to run.
func (c *Coordinator) Deadline() (time.Duration, bool) {
	if !c.loaded {
		return 0, true
	}
	return min(c.Next, c.Now+tickInterval), true
}

// Expire ends sessions, waits and empty groups whose time has come.
func (c *Coordinator) Expire(v *state.View, now time.Duration) []core.Action {
	c.begin(v, now)
	c.applyACLChanges()
	if now < c.Next { // it is only the beat
		return c.Actions()
	}
	c.expire()
	c.expireOffsets()
	c.zookeeper.Expire()
	c.mixed.expire()
	return c.Actions()
}

// countLate counts what was committed by members that had lost the partition: it was answered, and not applied.
func (c *Coordinator) countLate(res *statepb.Result) {
	for _, p := range res.Parts {
		if p.Code == statepb.Code_OFFSET_STALE {
			c.Do(core.Action{Count: &core.Count{Gate: string(state.GateCommit)}})
		}
	}
}
