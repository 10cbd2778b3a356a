package apps

import (
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// controlPrefix begins the names of the control topics.
const controlPrefix = "barnabas-chaos-"

// controlTopics returns the topics that the run adds for its own records. Without them, nothing would tell a loss
// of the cluster from one of an application. Each topic that only applications write gets one that is as durable.
func controlTopics(p plan.Plan) (controls []plan.Topic) {
	for _, t := range p.Topics {
		if t.Input == plan.None {
			controls = append(controls, controlOf(t, len(controls), p.Config.Nodes))
		}
	}
	checksCluster := len(controls) > 0 || slices.ContainsFunc(p.Topics, plan.Topic.RetainsAll)
	if len(p.Apps) > 0 && !checksCluster {
		controls = append(controls, controlOf(plan.Topic{Replicas: 3}, 0, p.Config.Nodes))
	}
	return controls
}

// controlOf returns a topic with the replicas and settings of t that retains all records, and has a partition for
// each node.
func controlOf(t plan.Topic, index, nodes int) plan.Topic {
	settings := maps.Clone(t.Settings)
	for _, key := range []string{"cleanup.policy", "retention.ms", "retention.bytes"} {
		delete(settings, key)
	}
	return plan.Topic{Name: fmt.Sprint(controlPrefix, index+1), Partitions: int32(nodes), Replicas: t.Replicas, Settings: settings}
}
