//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package clients

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Quotas set through the Kafka API or through znodes throttle real clients.
func TestQuotas(t *testing.T) {
	t.Parallel()
	c := startWithShortQuotaWindow(t)
	harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.ConfigCommand", "", "--bootstrap-server", c.Bootstrap(), "--alter", "--entity-type", "clients",
		"--entity-name", "writer", "--add-config", "producer_byte_rate=1048576")
	harness.Tool(t, testtool.Kafka111, "kafka.admin.ConfigCommand", "", "--zookeeper", c.ZooKeeper(), "--alter", "--entity-type", "users", "--entity-name", "ANONYMOUS",
		"--entity-type", "clients", "--entity-name", "reader", "--add-config", "consumer_byte_rate=1048576")
	shown := harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.ConfigCommand", "", "--bootstrap-server", c.Bootstrap(), "--describe", "--entity-type", "users",
		"--entity-type", "clients")
	if !strings.Contains(shown, "user-principal 'ANONYMOUS', client-id 'reader' are consumer_byte_rate=1048576.0") {
		t.Errorf("Kafka 4.4's tool does not show the quota that the old one set: %s", shown)
	}
	transferAtQuota(t, c)
}
