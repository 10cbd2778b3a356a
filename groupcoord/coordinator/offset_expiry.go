package coordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/classic"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/topology"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Offsets expire as in Kafka since 2.1 (KIP-211; OffsetExpirationConditionImpl):
//
//   - of a group without members of any kind, offsets.retention.minutes after the last member left or the offset was committed,
//     whichever was later (Kafka takes the former alone, so that an offset that was reset into a group empty for long goes at once)
//   - of a stable group of consumers, the same time after the commit, if no member subscribes to the topic
//   - never while live znode consumers are in the group, nor when a znode or OffsetCommit v0 wrote the offset last: ZooKeeper
//     forgets nothing, and those who use it count on that
//   - a commit of v2 to v4 that named a retention has that in place of the broker's, from the commit on
//
// Time is the cluster clock: a wall clock that jumps expires nothing.

const (
	maxExpiring           = 64   // commands of one look
	maxExpired            = 1000 // offsets of one command
	expiryBacklogInterval = time.Second
	consumerType          = "consumer"
)

// expiry is when the coordinator looks for offsets to expire, and what it has proposed.
type expiry struct {
	at   time.Duration
	busy map[core.RequestID]string // group by proposal
}

// expireOffsets looks at every group when that is due.
func (c *Coordinator) expireOffsets() {
	if c.Now >= c.expiry.at {
		next := c.Config.OffsetsCheck
		if c.expireSome() {
			next = min(next, expiryBacklogInterval)
		}
		c.expiry.at = c.Now + next
	}
	c.At(c.expiry.at)
}

// expireSome proposes what has expired; more says that there is more of it.
func (c *Coordinator) expireSome() (more bool) {
	c.View.Groups(func(row *state.Group) bool {
		items, rest := c.expired(row)
		if len(items) == 0 && !c.onlyOffsetsDirLeft(row) {
			return true
		}
		if more = more || rest; len(c.expiry.busy) >= maxExpiring {
			more = true
			return false
		}
		c.expiry.busy[c.Propose(&statepb.Command{Body: &statepb.Command_ExpireOffsets{ExpireOffsets: &statepb.ExpireOffsets{
			Group: row.Name, GroupVersion: row.Version, Items: items}}})] = row.Name
		return true
	})
	return more
}

// expired lists what of a group is past its time; more says that the list was cut.
func (c *Coordinator) expired(row *state.Group) (items []*statepb.ExpiredOffset, more bool) {
	reads := func(string) bool { return false }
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
		if o.Origin != state.FromZnode && now >= due && !reads(topic) {
			items = append(items, &statepb.ExpiredOffset{Topic: topic, Partition: o.Partition, Mzxid: int64(o.Mzxid)})
		}
		more = len(items) == maxExpired
		return !more
	})
	return items, more
}

// over reports whether of a group only the directory is left that held its offsets: their topics were deleted. One that a client made ephemeral,
// or as a container, does not count: Apply would leave it, and it would be proposed for ever.
func (c *Coordinator) onlyOffsetsDirLeft(row *state.Group) bool {
	dir, ok := c.View.Znode(state.GroupDir(row.Name) + "/offsets")
	return ok && dir.Stat.Children == 0 && dir.Stat.EphemeralOwner == 0 && len(row.Members) == 0 &&
		!c.View.HasConsumers(row.Name) && (c.All[row.Name] == nil || !c.All[row.Name].Joining())
}

// subscriptions are the topics that the members of a stable group of consumers read; ok is false when that cannot be told.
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
		var sub kmsg.ConsumerMemberMetadata
		if sub.ReadFrom(classic.Metadata(m, row.Protocol)) != nil {
			return nil, false
		}
		for _, t := range sub.Topics {
			topics[t] = true
		}
	}
	return topics, true
}

// settledExpiry takes the result of a proposal of expireSome; false: it is none.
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
	c.WatchUnused(c.Get(group)) // these may have been its last
	return true
}
