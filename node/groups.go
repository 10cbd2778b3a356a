package node

import (
	"time"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/groupcoord/coordinator"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// newCoordinator builds the group coordinator for one Raft term.
func (n *node) newCoordinator() core.Coordinator {
	cfg := groupsConfig(n.cfg.Groups, n.cfg.Topics.MaxMetadataBytes)
	cfg.Silence = n.controller.Silence
	if n.authorizer != nil {
		cfg.Sees = n.sees
	}
	return coordinator.New(cfg)
}

// sees implements core.Sight: it returns a filter for the topics that the client may describe.
func (n *node) sees(v *state.View, who acl.Client) func(topic string) bool {
	a := n.authorizer
	if a == nil {
		return topicfilter.All
	}
	rules := a.Rules(v)
	return func(topic string) bool { return a.Allowed(rules, who, acl.Describe, acl.Topic, topic) }
}

// groupCounts returns this node's coordinator counters over all terms, plus the rebalance gate
// counters of its Kafka and ZooKeeper ports.
func (n *node) groupCounts() groupcoord.Counts {
	c := n.groups.Counts()
	add := func(g state.Gate, times int64, held time.Duration) {
		if times > 0 {
			was := c.Gates[string(g)]
			c.Gates[string(g)] = groupcoord.GateCount{Times: was.Times + times, Held: was.Held + held}
		}
	}
	for g, times := range n.zkState.GateCounts() {
		add(g, times, 0)
	}
	if kafka := n.kafka.Load(); kafka != nil {
		_, counts := kafka.FetchDelays()
		for g, count := range counts {
			add(g, count.Times, count.Held)
		}
	}
	st := n.zk.Stats()
	add(state.GateLoad, st.Slowed, st.SlowedFor)
	return c
}
