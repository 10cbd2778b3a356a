package coordinator

import (
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/classic"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/topology"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Offsets expire as in Kafka since 2.1 (KIP-211; OffsetExpirationConditionImpl).
//
// In an empty group they expire offsets.retention.minutes after the last member left or the offset
// was committed, whichever is later. Kafka uses only the former, so an offset reset in a long-empty
// group expires immediately there. In a stable group, offsets of unsubscribed topics expire that
// long after their commit. A retention given in OffsetCommit v2 to v4 replaces the broker's, and
// counts from the commit.
//
// Offsets never expire while the group has ZooKeeper-based consumers, while an open transaction
// commits them, or if ever written through a znode or OffsetCommit v0: ZooKeeper would keep those.
//
// Ages use the cluster clock, so a wall clock jump expires nothing.

const (
	maxExpiring           = 64   // proposals in flight
	maxExpired            = 1000 // offsets per proposal
	maxExpiredPerStep     = 5000 // offsets in flight, which bounds the time that Apply spends on them
	maxScannedPerStep     = 1000 // groups
	expiryStepInterval    = 20 * time.Millisecond
	expiryBacklogInterval = time.Second
	consumerType          = "consumer"
)

// expiry is the state of the scan for expired offsets. The scan proceeds in short steps, between which
// the coordinator serves requests.
type expiry struct {
	at      time.Duration             // of the next step
	from    string                    // group at which the scan continues; "" between scans
	backlog bool                      // this scan found a group with more than maxExpired offsets
	busy    map[core.RequestID]string // group by proposal
}

// expireOffsets runs a step of the scan if one is due and the previous one has been applied.
func (c *Coordinator) expireOffsets() {
	if e := &c.expiry; c.Now >= e.at {
		switch {
		case len(e.busy) > 0 || c.expireSome():
			e.at = c.Now + expiryStepInterval
		case e.backlog:
			e.at, e.backlog = c.Now+min(c.Config.OffsetsCheck, expiryBacklogInterval), false
		default:
			e.at = c.Now + c.Config.OffsetsCheck
		}
	}
	c.At(c.expiry.at)
}

// expireSome proposes deleting the next groups' expired offsets, and reports whether groups remain.
func (c *Coordinator) expireSome() (more bool) {
	e := &c.expiry
	first, scanned, proposed := e.from, 0, 0
	e.from = ""
	c.View.GroupsFrom(first, func(row *state.Group) bool {
		if scanned++; scanned > maxScannedPerStep || proposed >= maxExpiredPerStep || len(e.busy) >= maxExpiring {
			e.from = row.Name
			return false
		}
		items, rest := c.expired(row)
		if len(items) == 0 && !c.onlyOffsetsDirLeft(row) {
			return true
		}
		e.backlog, proposed = e.backlog || rest, proposed+len(items)
		e.busy[c.Propose(&statepb.Command{Body: &statepb.Command_ExpireOffsets{ExpireOffsets: &statepb.ExpireOffsets{
			Group: row.Name, GroupVersion: row.Version, Items: items}}})] = row.Name
		return true
	})
	return e.from != ""
}

// expired lists up to maxExpired expired offsets of a group. more means that it hit the limit.
func (c *Coordinator) expired(row *state.Group) (items []*statepb.ExpiredOffset, more bool) {
	reads := func(string) bool { return false }
	// The group has members, or may be about to. Only the offsets of topics that they certainly do not read
	// can expire.
	if row.EmptySinceMs == 0 || c.All[row.Name] != nil && c.All[row.Name].Joining() {
		topics, ok := subscriptions(row)
		if !ok || c.View.HasConsumers(row.Name) {
			return nil, false
		}
		reads = func(topic string) bool { return topics[topic] }
	}
	now, retention := c.View.ClockMs(), c.Config.OffsetsRetention.Milliseconds()
	c.View.Offsets(row.Name, func(topic string, o *state.Offset) bool {
		due := max(o.CommittedMs, row.EmptySinceMs) + retention
		if o.RetentionMs > 0 {
			due = o.CommittedMs + o.RetentionMs
		}
		if now >= due && !reads(topic) && c.mayExpire(row.Name, topic, o) {
			items = append(items, &statepb.ExpiredOffset{Topic: topic, Partition: o.Partition, Mzxid: int64(o.Mzxid)})
		}
		more = len(items) == maxExpired
		return !more
	})
	return items, more
}

// mayExpire reports whether an offset is subject to retention: Kafka would not keep it in ZooKeeper, and no open
// transaction commits it.
func (c *Coordinator) mayExpire(group, topic string, o *state.Offset) bool {
	inZooKeeper, _ := c.View.OffsetStores(group, o)
	_, inTransaction := c.View.OffsetStaged(group, topic, o.Partition)
	return !inZooKeeper && !inTransaction
}

// onlyOffsetsDirLeft reports whether a group is reduced to an empty offsets znode because its
// topics were deleted. Ephemeral and container znodes do not count, nor does a separate ZooKeeper
// side: Apply would keep them, and the proposal would repeat forever.
func (c *Coordinator) onlyOffsetsDirLeft(row *state.Group) bool {
	dir, ok := c.View.Znode(state.GroupDir(row.Name) + "/offsets")
	return ok && dir.Stat.Children == 0 && dir.Stat.EphemeralOwner == 0 && len(row.Members) == 0 &&
		!c.View.SidesSeparate(row.Name) && !c.View.HasConsumers(row.Name) && (c.All[row.Name] == nil || !c.All[row.Name].Joining())
}

// subscriptions returns the topics that a stable group consumes; ok is false if they are unknown.
func subscriptions(row *state.Group) (topics map[string]bool, ok bool) {
	if row.Streams != nil && row.State == state.GroupStable {
		topics = map[string]bool{}
		for _, t := range topology.Topics(row.Streams.Topology) {
			topics[t] = true
		}
		return topics, true
	}
	if row.ProtocolType != consumerType || row.State != state.GroupStable {
		return nil, false
	}
	topics = map[string]bool{}
	for _, m := range row.Members {
		if row.Consumer && m.Consumer != nil {
			if m.Consumer.Regex != "" { // it may read any topic
				return nil, false
			}
			for _, t := range m.Consumer.Topics {
				topics[t] = true
			}
			continue
		}
		names, ok := state.GroupProtocol{Metadata: classic.Metadata(m, row.Protocol)}.SubscribedTopics()
		if !ok {
			return nil, false
		}
		for _, t := range names {
			topics[t] = true
		}
	}
	return topics, true
}

// settledExpiry handles the result of an expireSome proposal. It returns false for other IDs.
func (c *Coordinator) settledExpiry(id core.RequestID, res *statepb.Result) bool {
	group, ok := c.expiry.busy[id]
	if !ok {
		return false
	}
	delete(c.expiry.busy, id)
	if res.Code != statepb.Code_OK {
		return true
	}
	if res.Value > 0 {
		c.Do(core.Action{Note: core.NewNote("removed expired offsets", "group", group, "offsets", res.Value)})
	}
	c.WatchUnused(c.Get(group)) // the group may have no offsets left
	return true
}
