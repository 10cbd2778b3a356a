package controller

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// recheckBlockedEvery bounds the delay after an event that unblockOn does not know, and drops the
// partitions of deleted topics.
const recheckBlockedEvery = time.Second

// blocked holds leaderless partitions without a candidate, and reassignments whose replicas are catching
// up. Decide runs after every entry, so it skips them until their row, a broker or a setting changes.
type blocked struct {
	partitions map[id.TopicPartition]bool
	recheckAt  time.Duration // when all of them are visited again; 0 means at the next Decide
}

// block moves a partition out of one of the sets that Decide visits. seen returns it there.
func (c *Controller) block(from map[id.TopicPartition]bool, tp id.TopicPartition) {
	delete(from, tp)
	if c.blocked.partitions == nil {
		c.blocked.partitions = map[id.TopicPartition]bool{}
	}
	c.blocked.partitions[tp] = true
}

// unblockOn makes the next Decide visit the partitions for which a change may permit an election.
func (c *Controller) unblockOn(ch *state.Change) {
	switch ch.Kind {
	case state.BrokerRegistered, state.BrokerUnregistered:
		c.blocked.recheckAt = 0
	case state.ConfigCreated, state.ConfigData, state.ConfigDeleted: // unclean.leader.election.enable
		switch ch.Type {
		case "brokers":
			c.blocked.recheckAt = 0
		case "topics":
			c.view.Partitions(ch.Name, func(n int32, p *state.Partition) bool {
				if tp := (id.TopicPartition{Topic: ch.Name, Partition: n}); c.blocked.partitions[tp] {
					c.queuePartition(tp, p)
				}
				return true
			})
		}
	}
}

// recheckBlocked returns all blocked partitions to the sets that Decide visits, if that is due.
func (c *Controller) recheckBlocked(now time.Duration) {
	if now < c.blocked.recheckAt {
		return
	}
	for tp := range c.blocked.partitions {
		if p, ok := c.view.Partition(tp.Topic, tp.Partition); ok {
			c.queuePartition(tp, p)
		}
	}
	c.blocked = blocked{recheckAt: now + recheckBlockedEvery}
}
