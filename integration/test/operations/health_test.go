package operations

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// awaitAdminText waits until the response of an admin endpoint contains the text.
func awaitAdminText(t *testing.T, n *harness.Node, path, text string) {
	t.Helper()
	testtool.Eventually(t, harness.StartLimit, func() error {
		resp, err := harness.HTTP.Get("http://" + n.Admin + path)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err == nil && !strings.Contains(string(body), text) {
			err = fmt.Errorf("%s of node %d lacks %q: %.2000s", path, n.ID, text, body)
		}
		return err
	})
}

// awaitFailure waits until a command fails with the text in its output.
func awaitFailure(t *testing.T, text string, args ...string) {
	t.Helper()
	testtool.Eventually(t, harness.StartLimit, func() error {
		if out, err := fixture.RunCLI(t, "", args...); err == nil || !strings.Contains(out, text) {
			return fmt.Errorf("%q did not fail with %q: %v\n%s", args, text, err, out)
		}
		return nil
	})
}

// The affected broker is not the controller, which exports the metric. Mounting the disk restores
// every record.
func TestUnmountedDiskIsReportedEverywhere(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 2, Joined: true})
		controller, broker := c.Node(1), c.Node(2)
		disk := filepath.Join(filepath.Dir(broker.Config), "second")
		broker.Configure(map[string]string{"log.dirs": broker.Property("log.dirs") + "," + disk})
		controller.Start()
		controller.Init()
		broker.Start()
		c.AwaitServing()
		harness.CreateTopic(t, c.Brokers(), "t", 8, 1, nil)
		harness.CreateTopic(t, c.Brokers(), "strict", 2, 2, map[string]*string{"min.insync.replicas": new("2")})
		client := harness.Client(t, c.Brokers(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for p := range int32(8) {
			if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: p, Value: []byte("kept")}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		broker.Stop()
		awaitAdminText(t, controller, "/healthz?verbose", "4 partitions without a leader")
		awaitAdminText(t, controller, "/healthz?verbose", "2 partitions below min.insync.replicas")

		lost := countReplicas(t, broker, disk, "t")
		unmounted := takeDir(t, broker, disk)
		broker.Start()
		awaitAdminText(t, broker, "/healthz?verbose", "not mounted, mount it")
		fixture.AwaitStatus(t, broker, "/readyz", http.StatusOK)
		awaitAdminText(t, broker, "/readyz?insync", "logs are missing")
		awaitAdminText(t, controller, "/metrics", fmt.Sprintf("\nbarnabas_partitions_offline %d\n", lost))
		awaitFailure(t, "ERROR Broker 2: unavailable partitions", "cluster", "doctor", "-a", controller.Admin)

		broker.Stop()
		putDir(t, broker, disk, unmounted)
		broker.Start()
		fixture.AwaitStatus(t, broker, "/readyz?insync", http.StatusOK)
		awaitAdminText(t, controller, "/metrics", "\nbarnabas_partitions_offline 0\n")
		out, err := fixture.RunCLI(t, "", "consume", "-b", c.Bootstrap(), "--topic", "t", "--from-beginning", "--exit-at-end")
		if err != nil || strings.Count(out, "kept\n") != 8 {
			t.Errorf("after mounting the disk: %v\n%s", err, out)
		}
	})
}

func TestFounderThatLostItsData(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 2, Joined: true})
		founder, peer := c.Node(1), c.Node(2)
		data := founder.Property("log.dirs")
		refusesInit := func(why string) {
			t.Helper()
			founder.Start()
			awaitFailure(t, why, "cluster", "init", "-a", founder.Admin)
			founder.Kill()
		}
		founder.Kill()
		peer.Kill()
		original := takeDir(t, founder, data)
		peer.Configure(map[string]string{"barnabas.join": ""})

		// It knows of the stopped peer from its configuration.
		founder.Configure(map[string]string{"barnabas.token": "", "barnabas.join": peer.Property("cluster.advertised.listener")})
		refusesInit("may belong to a cluster already")

		// It knows of the stopped peer from an earlier run.
		founder.Configure(map[string]string{"barnabas.join": ""})
		founder.Start()
		peer.Start()
		testtool.Eventually(t, harness.StartLimit, func() error { _, err := founder.FS().Stat(filepath.Join(data, "expected-by")); return err })
		founder.Kill()
		peer.Kill()
		refusesInit("has a member at this address")

		// It knows of no peer. Both clusters report the conflict, and the new one keeps serving.
		if err := founder.FS().Remove(filepath.Join(data, "expected-by")); err != nil {
			t.Fatal(err)
		}
		founder.Start()
		if out, err := fixture.RunCLI(t, "", "cluster", "init", "-a", founder.Admin); err != nil {
			t.Fatal(err, out)
		}
		peer.Start()
		awaitAdminText(t, peer, "/healthz?verbose", "belongs to another cluster")
		awaitFailure(t, "ERROR Broker 1: cluster conflict", "cluster", "doctor", "-a", founder.Admin)
		fixture.AwaitStatus(t, founder, "/readyz", http.StatusOK)

		founder.Kill()
		putDir(t, founder, data, original)
		founder.Start()
		fixture.AwaitStatus(t, peer, "/healthz", http.StatusOK)
	})
}

// Nodes of barnabas.voters are replaced one after another, each as soon as /readyz?insync allows
// it.
func TestInitialVotersAreReplacedInPlace(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"barnabas.replace": "true"}})
		harness.CreateTopic(t, c.Brokers(), "t", 1, 3, nil)
		if out, err := fixture.RunCLI(t, "kept\n", "produce", "-b", c.Bootstrap(), "--topic", "t"); err != nil {
			t.Fatal(err, out)
		}
		for _, id := range []int{3, 2, 3} { // the last finds its initial ID forgotten, and a peer replaced
			harness.AwaitInSync(t, c.Brokers(), "t")
			n := c.Node(id)
			n.Kill()
			takeDir(t, n, n.Property("log.dirs"))
			n.Start()
			fixture.AwaitStatus(t, n, "/readyz?insync", http.StatusOK)
		}
		n := c.Node(3)
		n.Stop()
		n.Configure(map[string]string{"barnabas.replace": "false"})
		n.Start()
		fixture.AwaitStatus(t, n, "/readyz?insync", http.StatusOK)
		c.Node(1).Stop()
		out, err := fixture.RunCLI(t, "", "consume", "-b", n.Kafka, "--topic", "t", "--from-beginning", "--exit-at-end")
		if err != nil || !strings.Contains(out, "kept\n") {
			t.Errorf("from the replacements: %v\n%s", err, out)
		}
	})
}
