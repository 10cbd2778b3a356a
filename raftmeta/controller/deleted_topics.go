package controller

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	excessCheckInterval = 200 * time.Millisecond // beyond the bound, a check sorts all deleted topics
	maxExcessTopics     = 2000                   // in one command
)

// excessCheck paces the enforcement of the bound on deleted topics.
type excessCheck struct {
	decision uint64 // of the last command
	next     time.Duration
}

// decideDeletedTopics ends the delete delays of topics that exceed the bound on deleted topics.
func (c *Controller) decideDeletedTopics(out []Decision, now time.Duration) []Decision {
	_, inFlight := c.pending[c.excess.decision]
	if inFlight || now < c.excess.next {
		return out
	}
	c.excess.next = now + excessCheckInterval
	forget := &statepb.ForgetDeletedTopics{}
	for _, d := range c.view.ExcessDeletedTopics(c.MaxMetadataBytes, maxExcessTopics) {
		forget.TopicIds = append(forget.TopicIds, d.Topic.ID[:])
	}
	if len(forget.TopicIds) == 0 {
		return out
	}
	body := &statepb.Command_ForgetDeletedTopics{ForgetDeletedTopics: forget}
	d := c.newDecision(&statepb.Command{Body: body}, pendingCommand{broker: id.NoBroker})
	c.excess.decision = d.ID
	return append(out, d)
}
