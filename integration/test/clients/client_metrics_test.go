//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package clients

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const measuredProducer = `
import sys
from confluent_kafka import Producer
p = Producer({'bootstrap.servers': sys.argv[1], 'client.id': 'librdkafka'})
while True:
    p.produce('t', b'x')
    p.poll(0.2)
`

// With default settings, Java and librdkafka clients push subscribed metrics (KIP-714), which
// appear in /metrics.
func TestClientMetrics(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	for _, step := range []struct{ args, want string }{
		{"set client-metrics all metrics=org.apache.kafka. interval.ms=1000", `^changed all\n$`},
		{"set client-metrics gone interval.ms=1000", `^changed gone\n$`},
		{"unset client-metrics gone interval.ms", `^changed gone\n$`},
		{"list client-metrics", `^NAME\s+all\n$`},
		{"get client-metrics all", `interval.ms +1000 +CLIENT_METRICS_CONFIG `},
	} {
		out, err := fixture.RunCLI(t, "", strings.Fields("config "+step.args+" -b "+c.Bootstrap())...)
		if err != nil || !regexp.MustCompile(step.want).MatchString(out) {
			t.Errorf("config %s: %v, %q", step.args, err, out)
		}
	}
	testtool.Start(t, "java", testtool.JavaCommand(context.Background(), t, testtool.Kafka44, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", c.Bootstrap(), "--topic", "t",
		"--command-property", "client.id=java"))
	testtool.Start(t, "librdkafka", exec.Command(testtool.Need(t, testtool.Python), "-u", "-c", measuredProducer, c.Bootstrap()))
	for id, kind := range map[string]string{"java": "consumer", "librdkafka": "producer"} {
		want := regexp.MustCompile(`client_address="127.0.0.1",client_id="` + id + `",client_instance_id="[\w-]{22}",metric="org.apache.kafka.` + kind + `.node.request.latency.max"} [1-9]`)
		testtool.Eventually(t, 2*time.Minute, func() error {
			if shown := fixture.Scrape(t, c.Nodes[0].Admin, "barnabas_client_metric"); !slices.ContainsFunc(shown, want.MatchString) {
				return fmt.Errorf("none of %d series is %s", len(shown), want)
			}
			return nil
		})
	}
}
