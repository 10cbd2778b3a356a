package groups

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// The command and the console name the same cause for a frozen consumer. Without a quorum, neither invents a lag.
func TestFrozenConsumerIsExplainedUntilTheQuorumIsLost(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		a := startApp(t, c, "g", 1)
		a.write(1)
		member, begun := a.member("a"), time.Now()
		a.running.Go(func() {
			for time.Since(begun) < 30*time.Second {
				member.PollFetches(a.ctx)
			}
		})
		time.Sleep(110 * time.Second)
		leader, _, err := member.PartitionLeader("g", 0)
		if err != nil {
			t.Fatal(err)
		}
		survivor := c.Node(int(leader)%3 + 1)
		outputs := func() (command, page string) {
			client := http.Client{Transport: &http.Transport{DialContext: harness.Dial, DisableKeepAlives: true}}
			resp, err := client.Get("http://" + survivor.Admin + "/groups/g?lag")
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			if err != nil {
				t.Fatal(err)
			}
			return a.run("group", "explain", "g", "-a", survivor.Admin), string(body)
		}
		command, page := outputs()
		fixture.WantContains(t, command, "stalled: Member g-a-", "has stalled in g-0 at offset")
		fixture.WantContains(t, page, "<code>stalled</code>", "has stalled in g-0 at offset")

		a.stop()
		for _, n := range c.Nodes {
			if n != survivor {
				n.Kill()
			}
		}
		time.Sleep(15 * time.Second)
		command, page = outputs()
		fixture.WantContains(t, command, "Lag: unknown", "unproven: This node knows no controller")
		fixture.WantContains(t, page, "Lag: unknown", "<code>barnabas cluster doctor</code>")
		if strings.Contains(page, "`") {
			t.Error(page)
		}
	})
}
