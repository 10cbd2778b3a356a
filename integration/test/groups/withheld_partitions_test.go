package groups

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// After a member's departure, a gate briefly withholds its partition. The metric and the doctor report it.
func TestWithheldPartitionsAreReported(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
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
			out, err := fixture.RunCLI(t, "", "cluster", "doctor", "-a", c.Node(1).Admin)
			if !strings.Contains(out, `The barrier gate of group "g" is withholding g-0.`) {
				return fmt.Errorf("cluster doctor: %v: %s", err, out)
			}
			return nil
		}
		leaves := fixture.DialZK(t, c.ZooKeeper())
		createNode(t, leaves, "/consumers/g/ids/leaves", registration, zk.FlagEphemeral)
		if err := leaves.Delete("/consumers/g/ids/leaves", -1); err != nil {
			t.Fatal(err)
		}
		testtool.Eventually(t, time.Minute, func() error { return errors.Join(metricIs("1"), doctorNamesIt()) })
		testtool.Eventually(t, time.Minute, func() error { return metricIs("0") })
	})
}
