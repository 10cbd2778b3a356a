package operations

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
)

// Ten records without timestamps arrive, and ten more a minute later, in the same segment. The commands find the
// boundary, also after a leader change. Once all nodes have restarted, they keep the whole segment.
func TestCommandsDateRecordsWithoutTimestampsByArrival(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "t", 1, 3, nil)
		client := harness.Client(t, c.Brokers(), kgo.DefaultProduceTopic("t"))
		write := func() {
			for range 10 {
				if err := client.ProduceSync(t.Context(), &kgo.Record{Timestamp: time.UnixMilli(-1)}).FirstErr(); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(30 * time.Second)
		}
		write()
		between := time.Now().UnixMilli()
		time.Sleep(30 * time.Second)
		write()
		want := func(line string, says ...string) {
			t.Helper()
			args := strings.Fields(fmt.Sprintf("%s @%d -b %s", line, between, c.Bootstrap()))
			fixture.WantContains(t, fixture.AwaitCLI(t, "note: t-0: ", args...), says...)
		}
		wantStart := func(offset int, note string) {
			t.Helper()
			want("group reset-offsets g -t t --export --to", fmt.Sprintf("t,0,%d\n", offset), note)
			want("consume -t t -n 1 -f <%o> --offset", fmt.Sprintf("<%d>", offset), note)
			want("topic trim t --dry-run --to", fmt.Sprintf("log start offset 0 -> %d,", offset), note)
		}
		wantStart(10, "offset 10 is exact")
		for _, n := range c.Nodes {
			page := fixture.AdminText(t, n.Admin, fmt.Sprint("/topics/t/records?from=time&at=", time.UnixMilli(between).UTC().Format(time.RFC3339)))
			fixture.WantContains(t, page, "offset 10 is exact")
		}
		fixture.Retry(t, func(ctx context.Context) error {
			listed, err := kadm.NewClient(client).ListOffsetsAfterMilli(ctx, between, "t")
			if got := listed["t"][0]; err == nil && got.Offset != 20 {
				t.Errorf("an application gets %+v instead of the end", got)
			}
			return err
		})

		leader := c.Node(int(harness.Leaders(t, c.Brokers(), "t")[0]))
		leader.Kill()
		wantStart(10, "offset 10 is exact")

		for _, n := range c.Nodes {
			if n != leader {
				n.Kill()
			}
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.AwaitServing()
		wantStart(0, "segment file; offsets 0 to 19 may be older")
	})
}
