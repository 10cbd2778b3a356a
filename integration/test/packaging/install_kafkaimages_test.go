//go:build release

// CI leaves out tests that run broker processes in real time.

package packaging

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// kafkaServices returns a container for each list of variables. Their hosts are kafka-1, kafka-2
// and so on, and # in a variable stands for that number.
func kafkaServices(t *testing.T, services ...string) (all []*container) {
	net := network{}
	for i := range services {
		c := newContainer(t, harness.Binary(t, false))
		c.addr["9093"] = fmt.Sprint("127.0.0.1:", testtool.FreePort(t))
		c.env = slices.DeleteFunc(c.env, func(kv string) bool {
			return strings.HasPrefix(kv, "KAFKA_LISTENERS=") || strings.HasPrefix(kv, "BARNABAS_CLUSTER_LISTENER=")
		})
		_, port, _ := strings.Cut(c.addr["7946"], ":")
		c.env = append(c.env, "BARNABAS_CLUSTER_PORT="+port)
		net.add(fmt.Sprint("kafka-", i+1), c)
		all = append(all, c)
	}
	for i, c := range all {
		c.env = append(c.env, strings.Fields(net.translate(c, strings.ReplaceAll(services[i], "#", fmt.Sprint(i+1))))...)
	}
	return all
}

func startAll(all []*container) (servers []*testtool.Process) {
	for _, c := range all {
		servers = append(servers, c.start())
	}
	for _, c := range all {
		c.awaitHealthy()
	}
	return servers
}

const kraftNode = "KAFKA_NODE_ID=# KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER "

func TestZooKeeperImageSettings(t *testing.T) {
	t.Parallel()
	all := kafkaServices(t, "KAFKA_ZOOKEEPER_CONNECT=zookeeper KAFKA_LISTENERS=PLAINTEXT://:9092 KAFKA_CREATE_TOPICS=bad,orders:3:1:compact")
	awaitLog(t, startAll(all)[0], "expected name:partitions:replicas")
	testtool.Eventually(t, harness.StartLimit, func() error {
		_, err := all[0].exec("", "topic", "describe", "orders")
		return err
	})
	all[0].expect("3 partitions", "topic", "describe", "orders")
	all[0].expect("compact", "topic", "describe", "orders")
}

func TestBrokerJoinsASoleKRaftController(t *testing.T) {
	t.Parallel()
	const common = kraftNode + "KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka-1:9093 "
	all := kafkaServices(t, common+"KAFKA_PROCESS_ROLES=controller KAFKA_LISTENERS=CONTROLLER://:9093", common+"KAFKA_PROCESS_ROLES=broker KAFKA_LISTENERS=PLAINTEXT://:9092")
	startAll(all)
	all[1].roundTrip()
}

func TestWipedKRaftVoterFoundsNoCluster(t *testing.T) {
	t.Parallel()
	const service = kraftNode + "KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093 KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093"
	all := kafkaServices(t, service, service, service)
	servers, wiped := startAll(all), all[0]
	wiped.awaitThreeVoters()
	wiped.roundTrip()
	for _, server := range servers {
		server.Kill()
	}

	wiped.volume = testtool.Folder(t)
	server := wiped.start()
	awaitLog(t, server, "waiting for all other voters")
	startAll(all[1:])
	awaitLog(t, server, "was a cluster member")
	if server.WaitFor(harness.StartLimit) == nil {
		t.Fatal("the wiped node exited successfully")
	}

	wiped.env = append(wiped.env, "BARNABAS_REPLACE=true")
	startAll(all[:1])
	wiped.expect("hello\n", "consume", "--topic", "greetings", "--from-beginning", "--count", "1")
}
