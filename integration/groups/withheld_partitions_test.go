package groups

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/consumers"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A gate withholds a partition only briefly, so the test repeats a member's departure until the
// metric and the doctor have each reported one.
func TestWithheldPartitionsAreReported(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	harness.CreateTopic(t, c.Brokers(), "g", 1, 1, nil)
	var offsets kadm.Offsets
	offsets.AddOffset("g", 0, 0, -1)
	if err := kadm.NewClient(harness.Client(t, c.Brokers())).CommitAllOffsets(t.Context(), "g", offsets); err != nil {
		t.Fatal(err)
	}
	stays := registerLazy(t, fixture.Target{ZooKeeper: c.ZooKeeper()}, consumers.Client{}, "g")
	registration, _, err := stays.conn.Get("/consumers/g/ids/" + stays.id)
	if err != nil {
		t.Fatal(err)
	}
	metricIs := func(want string) error {
		if got := fixture.Scrape(t, c.Node(1).Admin, "barnabas_partitions_withheld"); !slices.Contains(got, "barnabas_partitions_withheld "+want) {
			return fmt.Errorf("got %q, want %s", got, want)
		}
		return nil
	}
	doctorNamesIt := func() error {
		out, err := exec.Command(harness.Binary(t, false), "cluster", "doctor", "-a", c.Node(1).Admin).CombinedOutput()
		if !strings.Contains(string(out), `The barrier gate of group "g" is withholding g-0.`) {
			return fmt.Errorf("cluster doctor: %v: %s", err, out)
		}
		return nil
	}
	for _, reported := range []func() error{func() error { return metricIs("1") }, doctorNamesIt} {
		testtool.Eventually(t, time.Minute, func() error {
			leaves := fixture.DialZK(t, c.ZooKeeper())
			createNode(t, leaves, "/consumers/g/ids/leaves", registration, zk.FlagEphemeral)
			if err := leaves.Delete("/consumers/g/ids/leaves", -1); err != nil {
				t.Fatal(err)
			}
			leaves.Close()
			return reported()
		})
	}
	testtool.Eventually(t, time.Minute, func() error { return metricIs("0") })
}
