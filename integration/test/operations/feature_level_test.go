//go:build release

// CI leaves out tests that build the broker once more.

package operations

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// During a rolling upgrade, the next feature level and its commands are rejected until every live
// broker supports it. Once the level is raised, the older build refuses to start.
func TestOneLevelOlderInTheQuorum(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	const now, next = state.MaxLevel, state.MaxLevel + 1
	newer, older := harness.TaggedBinary(t, "barnabas_nextlevel"), harness.Binary(t, false)
	c := harness.Prepare(t, harness.Options{Nodes: 3})
	for _, n := range c.Nodes {
		n.Start()
	}
	c.AwaitServing()
	for _, n := range c.Nodes[:2] {
		n.Exchange(newer)
	}
	harness.CreateTopic(t, c.Brokers(), "level", 3, 3, nil)

	raise := fmt.Sprintf("/v1/cluster/level?level=%d", next)
	fixture.AwaitPost(t, c.Node(1), raise, http.StatusConflict, fmt.Sprintf("broker 3 supports feature levels up to %d", now))
	fixture.AwaitPost(t, c.Node(3), raise, http.StatusConflict, fmt.Sprintf("supports feature levels %d to %d", state.MinServedLevel, now))
	fixture.AwaitPost(t, c.Node(1), "/v1/annotate?note=x", http.StatusConflict, fmt.Sprintf("needs feature level %d", next))
	fixture.AwaitPost(t, c.Node(2), "/v1/cluster/level", http.StatusOK, fmt.Sprintf(`"level":%d`, now))
	c.AwaitServing() // the rejected requests crashed no node

	c.Node(3).Exchange(newer)
	fixture.AwaitPost(t, c.Node(1), "/v1/cluster/level", http.StatusOK, fmt.Sprintf(`"level":%d`, next))
	fixture.AwaitPost(t, c.Node(3), "/v1/annotate?note=x", http.StatusOK, "{}")

	c.Node(3).Stop()
	c.Node(3).Use(older)
	c.Node(3).Start()
	testtool.Eventually(t, time.Minute, func() error {
		if c.Node(3).Alive() {
			return fmt.Errorf("a build without level %d runs in a cluster at that level:\n%s", next, c.Node(3).Log(20))
		}
		return nil
	})
	if log := c.Node(3).Log(200); !strings.Contains(log, "newer build") {
		t.Fatalf("the older build does not say what to do:\n%s", log)
	}
	c.Node(3).Use(newer)
	c.Node(3).Start()
	c.AwaitServing()
}
