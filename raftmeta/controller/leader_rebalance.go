package controller

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Spread configures automatic preferred leader election, which rebalances leaders after restarts.
type Spread struct {
	Every   time.Duration // leader.imbalance.check.interval.seconds; 0: never (auto.leader.rebalance.enable=false)
	Percent int           // leader.imbalance.per.broker.percentage
}

// rebalanceLeaders queues preferred leader elections when an imbalance check is due.
func (c *Controller) rebalanceLeaders(now time.Duration, at func(time.Duration)) {
	if c.Spread.Every == 0 {
		return
	}
	if c.nextRebalance == 0 {
		c.nextRebalance = now + c.Spread.Every
	}
	if now < c.nextRebalance {
		at(c.nextRebalance)
		return
	}
	c.nextRebalance = now + c.Spread.Every
	at(c.nextRebalance)
	// For each broker, all counts the partitions that prefer it, and away has those that could move back to it.
	all, away := map[id.BrokerID]int{}, map[id.BrokerID][]move{}
	c.view.Topics(func(t *state.Topic) bool {
		c.view.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			first := p.Replicas[0]
			all[first]++
			if p.Leader != first && !p.Reassigned() && c.electable(p, first) && !c.view.Demoted(first) {
				away[first] = append(away[first], move{id.TopicPartition{Topic: t.Name, Partition: n}, first})
			}
			return true
		})
		return true
	})
	c.view.Brokers(func(b *state.Broker) bool { // deterministic order
		if 100*len(away[b.ID]) > c.Spread.Percent*all[b.ID] {
			c.moves = append(c.moves, away[b.ID]...)
		}
		return true
	})
}
