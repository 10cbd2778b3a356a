package clients

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A limit of 256 leaves the logs 64 files, and 100 partitions are written.
func TestTooFewFilesForActivePartitionsAreReported(t *testing.T) {
	t.Parallel()
	const partitions, advice = 100, "Raise the open file limit from 256 to at least 1,024"
	c := harness.Start(t, harness.Options{Files: 256})
	node := c.Nodes[0]
	harness.CreateTopic(t, c.Brokers(), "busy", partitions, 1, nil)
	doctor := func() string {
		out, _ := fixture.RunCLI(t, "", "cluster", "doctor", "-a", node.Admin)
		return out
	}
	if out := doctor(); strings.Contains(out, "active partitions") {
		t.Errorf("idle partitions are reported: %s", out)
	}
	client := harness.Client(t, c.Brokers(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	testtool.Eventually(t, harness.StartLimit, func() error {
		var records []*kgo.Record
		for p := range int32(partitions) {
			records = append(records, &kgo.Record{Topic: "busy", Partition: p, Value: []byte("x")})
		}
		if err := client.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			return err
		}
		for where, text := range map[string]string{"doctor": doctor(), "the console": fixture.AdminText(t, node.Admin, "/limits")} {
			if !strings.Contains(text, advice) || !strings.Contains(text, "busy (100)") {
				return fmt.Errorf("%s does not name the limit and the topic: %s", where, text)
			}
		}
		if node.Logged(advice) == 0 {
			return fmt.Errorf("the log lacks %q", advice)
		}
		return nil
	})
}
