//go:build release

// CI leaves out tests that need SeaweedFS, Chromium or a Kerberos KDC.

package operations

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The tests in console_*.go cover the web console of a running cluster, mostly in headless Chromium.

// The overview follows broker failures and recoveries without a reload. When the serving node dies,
// the page links to another.
func TestConsoleOfACluster(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3})
	b := newBrowser(t)
	one, three := c.Node(1), c.Node(3)
	b.open("http://" + one.Admin + "/")
	const volatile = "data will not last" // the doctor's warning if the test's folder is a temporary one
	if strings.Contains(fixture.AdminText(t, one.Admin, "/v1/checkup"), volatile) {
		b.shows("h1", "The cluster is serving, with 3 warnings")
		b.shows(".warnings li", "Broker 1", volatile, "2 similar warnings")
	} else {
		b.shows("h1", "The cluster is healthy")
	}
	b.shows("main", "3 brokers, 0 topics, 0 partitions", "Produce the first record", "3 of 3 voters reachable, 1 failure tolerated")

	harness.CreateTopic(t, c.Brokers(), "orders", 6, 3, nil)
	fixture.Fill(t, c.Brokers(), "orders", 0, 1000)
	b.shows("main", "3 brokers, 1 topic, 6 partitions")
	testtool.Eventually(t, browserLimit, func() (wrong error) { // leaders may move on a busy machine
		leads, controller := map[int32]int{}, harness.Controller(t, c.Brokers())
		for _, leader := range harness.Leaders(t, c.Brokers(), "orders") {
			leads[leader]++
		}
		for _, n := range c.Nodes {
			role := map[bool]string{true: "controller", false: "voter"}[n.ID == controller]
			wrong = errors.Join(wrong, b.has("tr", fmt.Sprintf("%d %s", n.ID, n.Kafka), fmt.Sprintf("Healthy %s %d 6 ", role, leads[int32(n.ID)])))
		}
		return wrong
	})
	b.shows("figure", "Size of all replicas", "KB")
	b.shows(".aside", "Term ", "log index ")
	b.shows(".brokers tr", "Healthy voter", "B 0 ") // the free space, and the metadata lag

	three.Kill()
	b.shows(".brokers tr", three.Kafka, "Unreachable voter", " unreachable ")
	b.shows("h1", "problems need attention")
	b.shows("li", "Broker 3", "The broker does not respond")
	b.shows("li", "6 partitions under-replicated")
	b.open("http://" + one.Admin + "/clients")
	b.shows("li", "Broker 3", "its clients are not listed")
	b.open("http://" + one.Admin + "/")
	harness.CreateTopic(t, c.Brokers()[:2], "moves", 1, 1, nil)
	fixture.Retry(t, func(ctx context.Context) error {
		moved, err := kadm.NewClient(harness.Client(t, c.Brokers()[:2])).AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{"moves": {0: {3}}})
		return errors.Join(err, moved.Error())
	})
	b.shows("tr", "moves-0", "3 Waiting for broker 3")
	b.auditAndCapture("moves")
	three.Start()
	c.AwaitServing()
	b.shows("h1", "The cluster is serving, with ")
	b.shows(".warnings li", "1 topic with replication factor 1", "moves")
	b.auditAndCapture("cluster")

	b.ignoreErrors("ERR_CONNECTION_REFUSED")
	one.Kill()
	b.shows("#lost", "Connection to this node lost", "Switch to broker 2")
	b.click("#lost a")
	b.shows(".seat", "served by broker 2")
	b.shows("li", "Broker 1", "The broker does not respond")
}

// Group pages show ZooKeeper-based, classic and KIP-848 members, their assignments, and the causes
// of rebalances.
func TestConsoleOfGroups(t *testing.T) {
	t.Parallel()
	to := fixture.NewTarget(t)
	b := newBrowser(t)
	console := "http://" + to.Cluster.Node(2).Admin
	b.open(console + "/groups")
	b.shows("main", "There are no groups yet")

	harness.CreateTopic(t, to.Brokers, "orders", fixture.Partitions, to.Replicas, nil)
	fixture.Fill(t, to.Brokers, "orders", 0, 100)
	old := consumers.HighLevel("0.8.2.2", testtool.Kafka082).Start(t, to, "readers", "orders", "old")
	b.shows("tr", "readers", "Stable", "zookeeper 1 0 ")
	classic := consumers.Script("kafka-python", testtool.Python, false, consumers.KafkaPythonMember).Start(t, to, "readers", "orders", "classic")
	newest := consumers.GoClient("franz-go", "franz", false, func(o *member.Options) { o.Balancer = "consumer" }).Start(t, to, "alone", "orders", "newest")
	b.shows("tr", "readers", "Stable", "mixed 2 0 ")
	b.shows("tr", "alone", "Stable", "consumer 1 0 ")
	b.auditAndCapture("groups")

	b.open(console + "/groups/alone")
	b.shows("tr", "127.0.0.1", "kgo", "consumer", fmt.Sprintf("orders 0–%d", fixture.Partitions-1))
	b.open(console + "/groups/readers")
	b.shows("tr", "127.0.0.1", "Kafka's Java consumer, 0.8 to 1.1", "zookeeper", "orders 0")
	b.shows("tr", "127.0.0.1", "kafka-python", "classic", "orders ")
	b.shows(".timeline li", "joined", "waited", "Members 0 → 1")
	for p := range fixture.Partitions {
		b.shows("tr", fmt.Sprintf("orders %d 100 100 0 ", p))
	}
	b.auditAndCapture("group")
	b.open(console + "/groups/readers?lag")
	b.shows("main", "Lag: 0", "The group has committed every record.")
	b.auditAndCapture("group-lag")
	b.open(console + "/groups/readers")
	// A rebalance records only its first cause, so the members must not expire together.
	classic.Kill()
	b.shows(".timeline li", "kafka-python", "sent no heartbeat for 6s")
	old.Kill()
	fixture.Fill(t, to.Brokers, "orders", 100, 150)
	b.shows("figure", "Lag", fmt.Sprint(50*fixture.Partitions))
	b.shows("figure", "Lag", "last ", "peak ")
	b.shows("tr", "orders 1 100 150 50")
	b.shows(".timeline li", "The session of readers_old expired", "Members 1 → 0")
	b.shows("main", "The group has no active members")
	b.auditAndCapture("lag")
	newest.Kill()
}

// Topic pages match the brokers' state and show new records without a reload.
func TestConsoleOfTopics(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3})
	b := newBrowser(t)
	console := "http://" + c.Node(1).Admin
	b.open(console + "/topics")
	b.shows("main", "There are no topics yet")
	retention := "3600000"
	harness.CreateTopic(t, c.Brokers(), "orders", fixture.Partitions, 3, map[string]*string{"retention.ms": &retention})
	fixture.Fill(t, c.Brokers(), "orders", 0, 30)
	b.shows("tr", "orders", "Healthy", fmt.Sprintf("%d 3 ", fixture.Partitions), "KB")
	b.click("tbody a")
	testtool.Eventually(t, browserLimit, func() (wrong error) {
		for p, leader := range harness.Leaders(t, c.Brokers(), "orders") {
			wrong = errors.Join(wrong, b.has("tr", fmt.Sprintf("%d Healthy %d ", p, leader), " 0 30 "))
		}
		return wrong
	})
	b.shows(".settings", "retention.ms 3600000")
	b.shows("figure", "Size of all replicas", "KB")
	b.auditAndCapture("topic")

	b.click(".button")
	b.shows(".records li", "5 / 29", "5-29")
	b.shows(".heads", "Partition / offset", "Timestamp", "Key", "Value")
	fixture.Fill(t, c.Brokers(), "orders", 30, 31)
	b.shows(".records li", "5 / 30", "5-30")
	b.click(".records summary")
	b.shows(".records dl", "Key", "Value")
	b.auditAndCapture("records")
	b.open(console + "/topics/orders/records?partition=2&from=offset&at=7")
	b.shows(".records li:first-child", "2 / 7", "2-7")
	b.open(console + "/topics/orders/records?from=oldest&with=4-17")
	b.shows("main", "4 / 17", fmt.Sprintf("Found 1 in %d records", 31*fixture.Partitions))
	b.click(".records summary")
	b.shows(".records dl", "Download")
	b.auditAndCapture("search")
	if lines := strings.Count(fixture.AdminText(t, c.Node(1).Admin, "/topics/orders/records?from=oldest&download"), "\n"); lines != 31*fixture.Partitions {
		t.Errorf("the download has %d records", lines)
	}
}

// Records are decoded with their schema, and mismatches are reported.
func TestConsoleDecodes(t *testing.T) {
	t.Parallel()
	schemas := t.TempDir()
	if err := os.WriteFile(filepath.Join(schemas, "orders-value.avsc"), []byte(`{"type":"record","name":"Order","fields":[{"name":"pieces","type":"int"}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	c := harness.Start(t, harness.Options{Properties: map[string]string{"barnabas.console.schemas": schemas}})
	if out, err := fixture.RunCLI(t, "\x0e\nplain\n", "produce", "--topic", "orders", "-b", c.Bootstrap()); err != nil {
		t.Fatal(err, out)
	}
	b := newBrowser(t)
	b.open("http://" + c.Node(1).Admin + "/topics/orders/records")
	b.shows(".records li", `{ "pieces": 7 }`)
	b.click(".records summary")
	b.shows(".records dl", "plain", "Not decoded: the record does not match its schema")
	b.auditAndCapture("decoded")
}

// The znode browser shows a ZooKeeper-based consumer's registration and watches.
func TestConsoleOfZooKeeper(t *testing.T) {
	t.Parallel()
	to := fixture.NewTarget(t)
	harness.CreateTopic(t, to.Brokers, "orders", fixture.Partitions, to.Replicas, nil)
	consumers.HighLevel("0.8.2.2", testtool.Kafka082).Start(t, to, "readers", "orders", "old")
	b := newBrowser(t)
	b.open("http://" + to.Cluster.Node(3).Admin + "/zookeeper?path=/consumers")
	b.shows("tr", "readers")
	b.shows("tr", "0x", "127.0.0.1", "/consumers/readers/ids/readers_old")
	b.open("http://" + to.Cluster.Node(3).Admin + "/zookeeper?path=/consumers/readers/ids")
	b.shows("tr", "readers_old")
	b.shows(".facts", "Watched by 0x", "child watch")
	b.click("tbody a")
	b.shows("pre", `"subscription": { "orders": 1`)
	b.auditAndCapture("zookeeper")

	b.open("http://" + to.Cluster.Node(3).Admin + "/clients")
	b.shows("h1", "legacy protocols")
	b.shows("tr", "readers 127.0.0.1", "Kafka's Java consumer", "Fetch 0", "ZooKeeper")
	b.auditAndCapture("clients")
}

// Short-lived clients are still listed after a rolling restart.
func TestConsoleRemembersClients(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3})
	harness.CreateTopic(t, c.Brokers(), "orders", 1, 3, nil)
	old := harness.Client(t, c.Brokers(), kgo.ClientID("monthly"), kgo.MaxVersions(kversion.V0_10_2()), kgo.DisableIdempotentWrite())
	fixture.Retry(t, func(ctx context.Context) error { return old.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr() })
	old.Close()
	if out, err := fixture.RunCLI(t, "", "zk", "ls", "/", "-z", c.ZooKeeper()); err != nil {
		t.Fatal(err, out)
	}
	for _, n := range c.Nodes {
		n.Stop()
		n.Start()
		c.AwaitServing()
	}
	b := newBrowser(t)
	for _, n := range c.Nodes {
		b.open("http://" + n.Admin + "/clients")
		b.shows("tr", "monthly 127.0.0.1", "Produce 2", " ago")
		b.shows("tr", "no client ID 127.0.0.1", "ZooKeeper")
	}
	b.auditAndCapture("guests")
}

// The console lists users, ACLs, quotas and open transactions.
func TestConsoleOfUsers(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Properties: map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
	}})
	one := c.Node(1)
	for _, args := range [][]string{
		{"topic", "create", "orders", "--partitions", "1"}, {"user", "set", "alice"}, {"acl", "allow", "User:alice", "read", "topic", "ord", "--prefixed"},
		{"acl", "deny", "User:alice", "all", "cluster", "--host", "10.1.2.3"}, {"quota", "set", "--user", "alice", "consumer_byte_rate=5000000"},
		{"quota", "set", "--client-id", "*", "request_percentage=50"},
	} {
		if out, err := fixture.RunCLI(t, "secret\n", append(args, "-b", one.Kafka)...); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
	}
	fixture.OpenTransaction(t, c, "copier", "orders")
	b := newBrowser(t)
	for path, rows := range map[string][]string{
		"users":        {"alice SCRAM-SHA-256, SCRAM-SHA-512"},
		"rights":       {"User:alice read topic ord prefix match", "User:alice from 10.1.2.3 deny all the cluster"},
		"quotas":       {"user alice Consume byte rate 5.0 MB/s", "default client id Request time 50 %"},
		"transactions": {"copier Ongoing", "orders 0"},
	} {
		b.open("http://" + one.Admin + "/" + path)
		for _, row := range rows {
			b.shows("tr", row)
		}
		b.auditAndCapture(path)
	}
}

// A site whose host name resolves to a node cannot read from it, even if its headers imitate a
// non-browser client.
func TestConsoleRejectsDNSRebinding(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	b := newBrowser(t, chromedp.Flag("host-resolver-rules", "MAP site.example "+c.Node(1).Admin), chromedp.Flag("no-proxy-server", true), chromedp.UserAgent("curl/8"))
	b.ignoreErrors("Failed to load resource")
	b.open("http://site.example/")
	b.shows("main", "unrecognized host name site.example")
	b.auditAndCapture("refused")
	b.open("http://site.example/livez") // stands in for the site's page: it has no Content-Security-Policy
	for _, path := range []string{"/v1/status", "/v1/checkup", "/v1/groups/g/rebalances", "/commands/dump", "/topics"} {
		script := fmt.Sprintf(`{ const r = new XMLHttpRequest(); r.open("GET", %q, false); r.setRequestHeader("Accept-Language", ""); r.send(); r.status }`, path)
		if code := inBrowser(b, "read "+path, chromedp.Evaluate[int](script)); code != http.StatusForbidden {
			t.Errorf("%s: %d", path, code)
		}
	}
}
