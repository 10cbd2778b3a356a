package coordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/consumer"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/share"
	"github.com/barnabas-mq/barnabas/groupcoord/streams"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The life cycle of a group with Kafka-protocol members. A request or a timer edits the group's draft, and
// step then proposes the draft to the metadata log as a put. Until settled receives the result, the group
// is busy: its timers wait, and so do requests that may change it. resume then processes both.
//
// g.Row is the group as the metadata stores it, and the draft is its next version. With server-side assignment, each
// computation of targets starts an epoch, whose history entry is g.Converging until the members have reached them.

// load takes over a group at the start of a term, and restarts its session timers.
func (c *Coordinator) load(row *state.Group) {
	g := c.Get(row.Name)
	c.noteGroupChange(row.Name)
	c.Adopt(g)
	if row.State == state.GroupCompleting {
		c.AwaitSyncs(g, nil)
	}
	g.AssignedUserData = assignsUserData(row)
	if row.Consumer || g.IsStreams() || g.IsShare() {
		// TopicsMoved only requests a comparison with the topics of the last assignment. The reason is used
		// if they differ.
		g.TopicsMoved = &group.Reason{Cause: "topics", Text: "its topics changed while there was no coordinator"}
		c.At(c.Now)
	}
	c.classic.Resume(g)
	c.WatchUnused(g)
}

// extendSessions credits all members with the duration of a pause of the process.
func (c *Coordinator) extendSessions(pause time.Duration) {
	for _, g := range c.All {
		for _, s := range g.Sessions {
			s.Pardon(c.Now, pause)
		}
		if g.SyncBy != core.Never {
			g.SyncBy += pause
		}
	}
}

// maxResumed limits the groups that one call of expire visits, so that requests are served between
// the steps when many timers coincide, as they do after a failover.
const maxResumed = 2000

// expire runs the timers of the groups that are due.
func (c *Coordinator) expire() {
	// Next is rebuilt from the deadlines that remain. The other steps of Expire add theirs after this one.
	c.Next = c.acls.at
	for _, name := range c.Timers.TakeDue(c.Now, maxResumed) {
		g := c.Get(name)
		c.resume(g)
		c.Timers.Set(name, c.deadlineOf(g))
	}
	c.At(c.Timers.Next())
}

// resume processes a group's queued requests and due timers, unless it is busy.
func (c *Coordinator) resume(g *group.Group) {
	if c.Now >= g.RetryAt {
		g.RetryAt = core.Never
	}
	if !c.Busy(g) {
		if g.IsConsumer() && (g.Rebalance != nil || len(g.Joins) > 0) { // a downgrade was not applied
			c.classic.RefuseAll(g, kerr.RebalanceInProgress)
		}
		if c.Now >= g.GatherUntil {
			c.dispatchGathered(g)
		}
		c.classic.AnswerSyncs(g)
		queue := g.Queue
		g.Queue = nil
		for _, r := range queue {
			c.dispatch(g, r)
		}
		c.classic.Resume(g)
		switch {
		case g.IsConsumer():
			c.consumer.Expire(g)
		case g.IsStreams():
			c.streams.Expire(g)
		case g.IsShare():
			c.share.Expire(g)
		default:
			c.classic.Expire(g)
		}
		c.step(g)
	}
	c.scheduleDeadlines(g)
}

// step ends every event of a group: it computes a pending epoch, completes a rebalance if possible,
// and proposes the draft. It also deletes unused groups.
func (c *Coordinator) step(g *group.Group) {
	if c.Busy(g) {
		return
	}
	c.planEpoch(g)
	if (g.IsShare() || g.IsStreams()) && (g.Rebalance != nil || g.SyncBy != core.Never) { // left over from classic members
		c.classic.RefuseAll(g, kerr.InconsistentGroupProtocol)
		g.SyncBy = core.Never
	}
	if g.Rebalance != nil {
		c.classic.Complete(g)
	}
	if d := g.Draft; d != nil {
		g.Draft = nil
		switch {
		case d.Row.Consumer:
			c.consumer.PutGroup(g, d)
		case d.Row.Streams != nil:
			c.streams.PutGroup(g, d)
		case d.Row.Share:
			c.share.PutGroup(g, d)
		default:
			c.classic.PutGroup(g, d)
		}
		return
	}
	if len(g.Gathered)+len(g.Queue)+len(g.Joins)+len(g.Syncs) == 0 {
		delete(c.parking, g.Name)
	}
	if c.Now >= g.UnusedAt && (c.hasZnodes(g.Name) || c.View.HasOffsets(g.Name)) { // Apply would refuse the deletion
		g.UnusedAt = core.Never
	}
	if c.Now >= g.UnusedAt {
		g.UnusedAt = core.Never
		g.Put = &group.Put{ID: c.NewPut(g), Reap: true}
		c.Do(core.Action{Request: g.Put.ID, Propose: &statepb.Command{Body: &statepb.Command_DeleteGroup{
			DeleteGroup: &statepb.DeleteGroup{Group: g.Name, OnlyUnused: true}}}})
		return
	}
	nothingPending := g.Rebalance == nil && !g.Joining() && g.TopicsMoved == nil
	if nothingPending && len(g.Sessions) == 0 && g.UnusedAt == core.Never { // only the row, if any, remains
		delete(c.All, g.Name)
		delete(c.parking, g.Name)
		c.Timers.Remove(g.Name)
	}
}

// hasZnodes reports whether a group has a directory.
func (c *Coordinator) hasZnodes(name string) bool {
	_, ok := c.View.Znode(state.GroupDir(name))
	return ok
}

// planEpoch computes a new epoch, if needed, for a group with server-side assignment.
//
// Each protocol's TopicsMoved requests an epoch if g.TopicsMoved is set and the subscribed topics have indeed
// changed. Its Plan then computes the targets of a requested epoch, and builds the responses that awaited them.
func (c *Coordinator) planEpoch(g *group.Group) {
	switch {
	case g.IsShare():
		c.share.TopicsMoved(g)
		c.share.Plan(g)
		return
	case g.IsStreams():
		c.streams.TopicsMoved(g)
	default:
		c.consumer.TopicsMoved(g)
	}
	if cur := g.Current(); cur != nil && cur.Streams != nil {
		c.streams.Plan(g)
	} else {
		c.consumer.Plan(g)
	}
}

// maxRetries limits the retries of a put before its requests fail.
const maxRetries = 20

// settled handles a put's result. If the put was stale or its outcome is unknown, its requests are
// processed again against the current metadata.
func (c *Coordinator) settled(g *group.Group, res *statepb.Result) {
	p := g.Put
	g = c.Get(g.Name)
	g.Put = nil
	if p.Reset != nil { // if the put was stale, the node sends it again
		c.Do(core.Action{Request: p.Reset.ID, Reply: res})
	}
	tooLarge := res.Code == statepb.Code_TOO_LARGE // a retry would fail too
	// A put with a history entry was not applied in a group with server-side assignment.
	if r := p.Record; r != nil && p.Row.Coordinated() && res.Code != statepb.Code_OK {
		if !tooLarge { // no queued request may trigger this epoch again
			g.TopicsMoved = &group.Reason{Cause: r.Cause, Text: r.Text, Routine: r.Routine}
		}
		if g.Converging == r {
			g.Converging = nil
		}
	}
	switch {
	case p.Reap: // the deletion of an unused group, which no request awaits
	case res.Code == statepb.Code_OK:
		g.Retries = 0
		c.putApplied(g, p)
	case g.Retries < maxRetries && (res.Code == statepb.Code_STALE || res.Code == statepb.Code_STALE_TERM):
		// If the row has not changed, an immediate retry would be rejected again.
		rowUnchanged := g.Row != nil && g.Row.Version == p.Row.Version
		if res.Code == statepb.Code_STALE_TERM || rowUnchanged {
			g.Retries++
			g.RetryAt = c.At(c.Now + core.RetryAfter)
		}
		c.Adopt(g)
		for i := range p.Requests {
			p.Requests[i].Repeat = true
		}
		g.Queue = append(p.Requests, g.Queue...)
	default:
		c.Do(core.Action{Note: core.NewNote("group update rejected; failing its pending requests",
			"group", g.Name, "code", res.Code.String(), "reason", res.Text)})
		e := kerr.CoordinatorNotAvailable
		if tooLarge {
			e = kerr.GroupMaxSizeReached
		}
		for _, r := range p.Requests {
			if isMemberHeartbeat(r) {
				c.Fail(r, kerr.CoordinatorNotAvailable)
			} else {
				c.Fail(r, e)
			}
		}
		c.classic.RefuseAll(g, e)
		c.Adopt(g)
	}
	c.resume(g)
}

// isMemberHeartbeat reports whether r is an existing member's heartbeat. It gets a retriable error,
// because another member may have caused the put to fail.
func isMemberHeartbeat(r core.Request) bool {
	switch req := r.Kafka.Body.(type) {
	case *kmsg.ConsumerGroupHeartbeatRequest:
		return req.MemberEpoch > 0
	case *kmsg.StreamsGroupHeartbeatRequest:
		return req.MemberEpoch > 0
	case *kmsg.ShareGroupHeartbeatRequest:
		return req.MemberEpoch > 0
	}
	return false
}

// putApplied sends the responses that waited for a put.
func (c *Coordinator) putApplied(g *group.Group, p *group.Put) {
	for _, a := range p.Answers {
		c.Do(a)
	}
	if r := p.Record; r != nil && r != g.Converging { // an epoch still being reconciled is logged later
		c.Do(core.Action{Note: group.RebalanceNote(g.Name, r), Count: group.RebalanceCount(g, r)})
	}
	if g.Row != nil {
		if g.Row.State == state.GroupStable || len(g.Row.Members) == 0 {
			g.AssignedUserData = !g.Row.Coordinated() && assignsUserData(g.Row)
		}
		// If the put has ended a classic join phase, PutApplied sends the JoinGroup responses.
		c.classic.PutApplied(g, p)
		c.WatchUnused(g)
	}
}

// scheduleDeadlines registers all of a group's timers with the Call.
func (c *Coordinator) scheduleDeadlines(g *group.Group) { c.At(c.deadlineOf(g)) }

// deadlineOf returns a group's earliest timer, or core.Never.
func (c *Coordinator) deadlineOf(g *group.Group) time.Duration {
	if g.Put != nil || c.All[g.Name] == nil { // settled reschedules after a put
		return core.Never
	}
	if g.RetryAt != core.Never {
		return g.RetryAt
	}
	at := min(g.GatherUntil, g.SyncBy, g.UnusedAt)
	for _, s := range g.Sessions {
		at = min(at, s.Ends, s.RevokeBy, s.JoinBy, s.SyncBy)
	}
	if g.AssignAt > c.Now {
		at = min(at, g.AssignAt)
	}
	switch r := g.Rebalance; {
	case r == nil:
		return at
	case r.InInitialDelay:
		return min(at, r.DelayEnds)
	default:
		return min(at, r.Ends)
	}
}

// Replan starts a new epoch if the group's assignable partitions have changed.
func (c *Coordinator) Replan(name string, why group.Reason) {
	g := c.Get(name)
	g.TopicsMoved = &why
	c.step(g)
	c.scheduleDeadlines(g)
}

// topicsChanged replans the groups that subscribe to a created, deleted or expanded topic.
func (c *Coordinator) topicsChanged(changes []state.Change) {
	text := ""
	var topics []string
	for _, ch := range changes {
		switch ch.Kind {
		case state.GroupChanged:
			c.noteGroupChange(ch.Group)
			continue
		case state.TopicCreated:
			text = "topic " + ch.Topic + " was created"
		case state.TopicDeleted:
			text = "topic " + ch.Topic + " was deleted"
		case state.TopicGrown:
			text = "topic " + ch.Topic + " has more partitions"
		default:
			continue
		}
		topics = append(topics, ch.Topic)
	}
	if text == "" {
		return
	}
	for _, name := range c.possibleReaders(topics...) {
		row, ok := c.View.Group(name)
		subscribes := ok && subscribesToAny(row, topics)
		if subscribes || c.All[name].Put != nil { // the put may add such a subscription
			c.Replan(name, group.Reason{Cause: "topics", Text: text})
		}
	}
}

// subscribesToAny reports whether a group with server-side assignment reads one of the topics.
func subscribesToAny(row *state.Group, topics []string) bool {
	return row.Consumer && consumer.ReadsAny(row, topics) ||
		row.Streams != nil && streams.ReadsAny(row.Streams.Topology, topics) ||
		row.Share && share.ReadsAny(row, topics)
}
