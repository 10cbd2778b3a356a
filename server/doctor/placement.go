package doctor

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// racks reports replicated partitions that are confined to one rack although the cluster has several.
func (a *advice) racks() {
	rackOf, racks := map[id.BrokerID]string{}, map[string]bool{}
	for _, b := range state.WithBrokerRole(a.view.RegisteredBrokers()) {
		if b.Rack != "" {
			rackOf[b.ID], racks[b.Rack] = b.Rack, true
		}
	}
	if len(racks) < 2 {
		return
	}
	var confined []string
	a.view.Topics(func(t *state.Topic) bool {
		a.view.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			if p.Copies() < 2 {
				return true
			}
			rack := rackOf[p.Replicas[0]]
			if rack != "" && !slices.ContainsFunc(p.Replicas, func(b id.BrokerID) bool { return rackOf[b] != rack }) {
				confined = append(confined, fmt.Sprintf("%s-%d (%s)", t.Name, n, rack))
			}
			return true
		})
		return true
	})
	if len(confined) > 0 {
		a.add(adminapi.SeverityWarning, "Racks", "%s with all replicas in one rack, unavailable if that rack fails: %s. "+
			"Spread the replicas with `barnabas cluster balance`.",
			display.Count(len(confined), "partition"), display.Abbreviate(confined))
	}
}

// legacyEndpoints reports brokers that have no host in /brokers/ids, where ZooKeeper-based
// consumers look for them. A cluster may be closed to those consumers on purpose, so this is only a
// note until one registers or the brokers disagree.
func (a *advice) legacyEndpoints() {
	live := a.view.LiveBrokers()
	var hidden []string
	servesZooKeeper := false
	const remedy = "Add a listener with the security protocol PLAINTEXT if you run such consumers."
	for _, b := range live {
		servesZooKeeper = servesZooKeeper || b.ZooKeeper.Port > 0
		if _, ok := b.PlaintextEndpoint(); ok || b.ControllerOnly {
			continue
		}
		hidden = append(hidden, fmt.Sprint(b.ID))
	}
	if len(hidden) == 0 || !servesZooKeeper {
		return
	}
	severity := adminapi.SeverityNote
	if len(hidden) < len(state.WithBrokerRole(live)) || hasLegacyConsumers(a.view) {
		severity = adminapi.SeverityWarning
	}
	a.addAboutNodes(severity, "Listeners", "ZooKeeper-based consumers (Kafka 0.8 to 1.1) cannot reach %s without a PLAINTEXT endpoint in /brokers/ids: %s. %s",
		display.Count(len(hidden), "broker"), display.Abbreviate(hidden), remedy)
}

func hasLegacyConsumers(view *state.View) bool {
	tree := ztree.New(view)
	groups, _, _ := tree.Children("/consumers", ztree.Observer{}, nil)
	return slices.ContainsFunc(groups, func(group string) bool {
		members, _, _ := tree.Children("/consumers/"+group+"/ids", ztree.Observer{}, nil)
		return len(members) > 0
	})
}
