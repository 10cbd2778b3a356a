package migrate

import (
	"net"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

func TestZooKeeperWithUnknownFilesStaysOnLoopback(t *testing.T) {
	for bound, want := range map[string]string{"127.0.0.1": "127.0.0.1", "": ""} {
		server, err := net.Listen("tcp", joinAddress(bound, 0))
		noError(t, err)
		defer server.Close()
		_, port := splitAddress(server.Addr().String())
		h, in := hostRunning(t, "kafka.Kafka server.properties")
		in.tree.Live = true
		in.plan.Derived[zooKeeperListenerKey] = joinAddress("", port)
		noError(t, h.newPlanner().planServer(t.Context(), in))
		expectEqual(t, in.plan.Derived[zooKeeperListenerKey], joinAddress(want, port))

		h.record.plan, in = in.plan, newInspection() // ZooKeeper has stopped
		in.plan.Derived[zooKeeperListenerKey] = joinAddress("", port)
		h.newPlanner().planZooKeeperSettings(in, takeover.JVM{})
		expectEqual(t, in.plan.Derived[zooKeeperListenerKey], joinAddress(want, port))
	}
}
