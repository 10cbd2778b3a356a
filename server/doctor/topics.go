package doctor

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// topics reports topics that cannot tolerate the loss of one broker.
func (a *advice) topics() {
	brokers := len(state.WithBrokerRole(a.view.LiveBrokers()))
	if brokers < 2 {
		return
	}
	var single, strict []string
	a.view.Topics(func(t *state.Topic) bool {
		if state.InternalTopic(t.Name) {
			return true
		}
		least := &state.Partition{} // the partition with the lowest replication factor
		a.view.Partitions(t.Name, func(_ int32, p *state.Partition) bool {
			if least.Replicas == nil || p.Copies() < least.Copies() {
				least = p
			}
			return true
		})
		switch {
		case least.Copies() == 1:
			single = append(single, t.Name)
		case least.Leader != id.NoBroker && a.view.MinISR(t.Name, least) == least.Copies():
			strict = append(strict, t.Name)
		}
		return true
	})
	if len(single) > 0 {
		factor, when := min(len(state.WithBrokerRole(a.view.RegisteredBrokers())), 3), ""
		if factor > brokers {
			when = fmt.Sprintf(", once %d brokers are live", factor)
		}
		a.add(adminapi.SeverityWarning, "Topics", "%s with replication factor 1, where a disk failure loses records: %s. "+
			"Add replicas with %s%s.", display.Count(len(single), "topic"), display.Abbreviate(single),
			shell.Barnabas("topic reassign", "TOPIC").With("--replication-factor", factor).Flag("--yes").Code(), when)
	}
	if len(strict) > 0 {
		a.add(adminapi.SeverityWarning, "Topics",
			"%s with min.insync.replicas at or above the replication factor, "+
				"where acks=all writes fail during any broker restart: %s. "+
				"Lower min.insync.replicas or add replicas with `barnabas topic reassign`.",
			display.Count(len(strict), "topic"), display.Abbreviate(strict))
	}
}
