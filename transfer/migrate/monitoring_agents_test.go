package migrate

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

func TestExporterIsReplacedOnlyWhereTheNodeCanServeIt(t *testing.T) {
	const exporter = "-javaagent:jmx.jar=7071:jmx.yml"
	for name, c := range map[string]struct {
		agents, overrides string
		zooKeeperOnly     bool
		listener          string
	}{
		"after another agent": {agents: "-javaagent:jolokia.jar " + exporter, listener: ":7071"},
		"ZooKeeper host":      {agents: exporter, zooKeeperOnly: true},
		"turned off":          {agents: exporter, overrides: " --override " + exporterListenerKey + "="},
		"over the admin port": {agents: exporter, overrides: " --override admin.listener=127.0.0.1:7071"},
	} {
		t.Run(name, func(t *testing.T) {
			h, in := hostRunning(t, c.agents+" kafka.Kafka server.properties"+c.overrides)
			h.ZooKeeperOnly = c.zooKeeperOnly
			h.newPlanner().planExporter(in)
			expectEqual(t, in.plan.Derived[exporterListenerKey], c.listener)
			var findings Findings
			h.newChecker().checkMonitoring(in, &findings)
			expectEqual(t, strings.Contains(findings.String(), "Kafka's jmx_exporter at :7071 ends"), c.listener == "" && !c.zooKeeperOnly)
		})
	}
}

func TestMonitoringThatDoesNotEndIsNotReported(t *testing.T) {
	for _, shared := range []bool{false, true} {
		h, in := hostRunning(t, "kafka.Kafka server.properties")
		in.tree.Nodes = map[string]zkclient.Node{"/brokers/ids/1": {Data: []byte(`{"jmx_port":-1}`)}}
		in.plan.ZooKeeperPort.JVM = zooKeeperWith(t, "", "", "")
		in.plan.SharedEnsemble = shared
		var findings Findings
		h.newChecker().checkMonitoring(in, &findings)
		if shared {
			expectFindings(t, findings, "Kafka's log files")
		} else {
			expectFindings(t, findings, "ZooKeeper's log files", "Kafka's log files")
		}
	}
}
