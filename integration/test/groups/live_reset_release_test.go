//go:build release

// These tests run two client processes of each kind.

package groups

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// memberKinds are the settings of Kafka-protocol members.
var memberKinds = []struct {
	name, protocol      string
	cooperative, static bool
}{
	{"eager", "classic", false, false},
	{"static", "classic", false, true},
	{"cooperative", "classic", true, false},
	{"cooperative static", "classic", true, true},
	{"consumer", "consumer", false, false},
	{"consumer static", "consumer", false, true},
}

func liveJavaClients() (all []liveClient) {
	for _, kind := range memberKinds {
		plain := consumers.Java44(kind.protocol)
		command := func(t *testing.T, j consumers.JoinConfig) *exec.Cmd {
			cmd := plain.Command(t, j)
			if kind.cooperative {
				cmd.Args = append(cmd.Args, "--command-property", "partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor")
			}
			if kind.static {
				cmd.Args = append(cmd.Args, "--command-property", "group.instance.id="+j.Name)
			}
			return cmd
		}
		all = append(all, liveClient{Name: "Java " + kind.name, Command: command})
	}
	return all
}

// liveConfluentMember has the default client ID, which both members share. It ends at a fatal error.
const liveConfluentMember = `
import sys
from confluent_kafka import Consumer
brokers, zookeeper, group, topic, session = sys.argv[1:]
name = sys.stdin.readline().split()[1]
c = Consumer({'bootstrap.servers': brokers, 'group.id': group, 'auto.offset.reset': 'earliest', 'auto.commit.interval.ms': 200, %s})
c.subscribe([topic])
while True:
    m = c.poll(0.5)
    if m is not None and m.error() and m.error().fatal():
        sys.exit(str(m.error()))
    if m is not None and not m.error():
        print('{"partition":%%d,"offset":%%d}' %% (m.partition(), m.offset()))
`

func liveLibrdkafkaClients() (all []liveClient) {
	for _, kind := range memberKinds {
		settings := []string{fmt.Sprintf("'group.protocol': '%s'", kind.protocol)}
		if kind.cooperative {
			settings = append(settings, "'partition.assignment.strategy': 'cooperative-sticky'")
		}
		if kind.static {
			settings = append(settings, "'group.instance.id': name")
		}
		script := fmt.Sprintf(liveConfluentMember, strings.Join(settings, ", "))
		all = append(all, liveClient{Client: consumers.Script("librdkafka "+kind.name, testtool.Python, false, script)})
	}
	return all
}

func liveHighLevelClients() []liveClient {
	const inKafka, notDual = "offsets.storage=kafka", "dual.commit.enabled=false"
	const byClient, separate = "legacy.assignment=client", "legacy.sides=separate"
	const byCoordinator = "legacy.assignment=coordinator"
	return []liveClient{
		{consumers.HighLevel("0.8.2 zookeeper", testtool.Kafka082), byClient, ""},
		{consumers.HighLevel("0.8.2 kafka views", testtool.Kafka082, inKafka, notDual), byCoordinator, ""},
		{consumers.HighLevel("0.8.2 dual separate", testtool.Kafka082, inKafka), separate, "both"},
		{consumers.HighLevel("0.9.0 zookeeper separate", testtool.Kafka090), separate, "zookeeper"},
		{consumers.HighLevel("0.10.2 dual", testtool.Kafka0102, inKafka), byClient, ""},
		{consumers.HighLevel("1.1.1 zookeeper views", testtool.Kafka111), byCoordinator, ""},
		{consumers.HighLevel("1.1.1 kafka", testtool.Kafka111, inKafka, notDual), byClient, ""},
		{consumers.HighLevel("1.1.1 kafka separate", testtool.Kafka111, inKafka, notDual), separate, "both"},
	}
}

func TestLiveResetOfRealClients(t *testing.T) {
	t.Parallel()
	to := fixture.NewTarget(t)
	for _, clients := range [][]liveClient{liveHighLevelClients(), liveJavaClients(), liveLibrdkafkaClients(), liveFranzClients()} {
		for _, client := range clients {
			t.Run(client.Name, func(t *testing.T) {
				t.Parallel()
				client.replayAndSkip(t, to)
			})
		}
	}
}
