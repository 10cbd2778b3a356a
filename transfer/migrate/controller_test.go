package migrate

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// The brokers may be stricter than Kafka's defaults, which a zoo.cfg does not show.
func TestZooKeeperHostJoinsStricterBrokers(t *testing.T) {
	h := hostIn(t, adopted)
	h.Config.ZooKeeperListen = "127.0.0.1:2181"
	putFile(t, "1\n", h.disks[0].source, "myid")
	in := &inspection{plan: plan{Derived: map[string]string{}}}
	noError(t, h.newPlanner().planController(t.Context(), in, &zkclient.Tree{}))
	h.record.Derived, h.record.Release = in.plan.Derived, "0.8.2"

	values := map[string]string{}
	h.Derive(values)
	expectEqual(t, values["barnabas.allow.different.settings"], "true")
	expectEqual(t, values["unclean.leader.election.enable"], "false")

	values = map[string]string{"unclean.leader.election.enable": "true"}
	h.Derive(values)
	expectEqual(t, values["unclean.leader.election.enable"], "true")
}
