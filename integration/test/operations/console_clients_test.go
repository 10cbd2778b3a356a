//go:build release

// CI leaves out tests that need SeaweedFS, Chromium or a Kerberos KDC.

package operations

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The topic and client pages and the CLI show who writes and reads a topic, and say when a broker is missing.
func TestConsoleOfTopicClients(t *testing.T) {
	t.Parallel()
	to := fixture.NewTarget(t)
	for _, topic := range []string{"orders", "idle"} {
		harness.CreateTopic(t, to.Brokers, topic, fixture.Partitions, to.Replicas, nil)
	}
	consumers.HighLevel("0.8.2.2", testtool.Kafka082).Start(t, to, "readers", "orders", "old")
	shop := harness.Client(t, to.Brokers, kgo.ClientID("<b>shop"), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for n := range int32(fixture.Partitions) { // to every broker
		fixture.Retry(t, func(ctx context.Context) error {
			return shop.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: n, Value: []byte("v")}).FirstErr()
		})
	}
	shop.Close()
	admin := to.Cluster.Node(1).Admin
	run := func(want string, args ...string) string {
		t.Helper()
		out, err := fixture.RunCLI(t, "", append(args, "--admin", admin)...)
		if err != nil || !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("%v: no %q in %s (%v)", args, want, out, err)
		}
		return out
	}

	b := newBrowser(t)
	b.open("http://" + admin + "/topics/orders")
	b.shows("tr", "<b>shop", "acks=1", "127.0.0.1")
	b.shows("tr", "readers readers via ZooKeeper", "127.0.0.1")
	b.shows("main", "have been watched for")
	b.auditAndCapture("topic-clients")
	b.open("http://" + admin + "/clients")
	b.shows("li", "1 client wrote with acks=0 or acks=1")
	b.shows("tr", "readers 127.0.0.1", "Fetch 0", "ZooKeeper", "orders")
	b.auditAndCapture("clients-with-topics")
	if out := run("orders producer <b>shop", "topic", "clients", "--weak-acks"); strings.Count(out, "shop") != 1 {
		t.Errorf("the producer is not one row: %s", out)
	}
	if out := run("readers 127.0.0.1", "cluster", "clients", "--legacy"); strings.Count(out, "ZooKeeper") != 1 {
		t.Errorf("the consumer is not one row: %s", out)
	}
	run("NOTES idle unused - Topics have been watched", "topic", "unused")

	to.Cluster.Node(3).Kill()
	b.open("http://" + admin + "/topics/orders")
	b.shows("li", "Broker 3", "its producers and consumers are missing")
	b.auditAndCapture("topic-clients-incomplete")
	run("idle unknown", "topic", "unused")
}
