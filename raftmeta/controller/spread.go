package controller

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Spread says when leaderships go back to the preferred leaders by themselves: after restarts they lie where somebody happened to live.
type Spread struct {
	Every   time.Duration // leader.imbalance.check.interval.seconds; 0: never (auto.leader.rebalance.enable=false)
	Percent int           // leader.imbalance.per.broker.percentage: so many of a broker's partitions may be led by others
}

// spreadLeaders asks for the moves of a check, when one is due.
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
	all, away := map[id.BrokerID]int{}, map[id.BrokerID][]move{}
	c.view.Topics(func(t *state.Topic) bool {
		c.view.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			first := p.Replicas[0]
			all[first]++
			if p.Leader != first && !p.Reassigned() && c.electable(p, first) {
				away[first] = append(away[first], move{id.TopicPartition{Topic: t.Name, Partition: n}, first})
			}
			return true
		})
		return true
	})
	c.view.Brokers(func(b *state.Broker) bool { // in their order
		if 100*len(away[b.ID]) > c.Spread.Percent*all[b.ID] {
			c.moves = append(c.moves, away[b.ID]...)
		}
		return true
	})
}
