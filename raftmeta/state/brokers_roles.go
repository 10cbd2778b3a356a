package state

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// WithBrokerRole returns the nodes that can hold replicas.
func WithBrokerRole(nodes []*Broker) []*Broker {
	return slices.DeleteFunc(slices.Clone(nodes), func(b *Broker) bool { return b.ControllerOnly })
}

// RefusesRole returns why a node cannot register with its process.roles, or "".
func (v *View) RefusesRole(c *statepb.RegisterBroker) string {
	old, ok := v.BrokerByDirectory(id.DirectoryID(c.DirectoryId))
	if !ok {
		old, _ = v.Broker(id.BrokerID(c.WantedId))
	}
	return refusesRole(v.meta.Level, old, c)
}

func refusesRole(level uint32, old *Broker, c *statepb.RegisterBroker) string {
	switch {
	case !c.ControllerOnly:
	case level < ControllerOnlyNodesLevel:
		return fmt.Sprintf(
			"process.roles=controller needs feature level %d, and the cluster is at %d: run `barnabas cluster level`",
			ControllerOnlyNodesLevel, level)
	case old != nil && !old.ControllerOnly: // partitions may list it as a replica
		return fmt.Sprintf(
			"node %d is a broker and cannot change to process.roles=controller: add the role broker, or use an empty directory and a new node.id",
			old.ID)
	}
	return ""
}
