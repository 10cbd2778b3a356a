package operations

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// `cluster status` shows the voters. After quorum loss, it fails, /readyz names the missing voters,
// and `produce` explains why it waits.
func TestOperatorsSeeTheQuorum(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Joined: true})
		one, two, three := c.Node(1), c.Node(2), c.Node(3)
		seen := func(by *harness.Node, voters, answering, mayFail int) {
			t.Helper()
			testtool.Eventually(t, harness.StartLimit, func() error {
				var out bytes.Buffer
				err := harness.CLIStreams(t.Context(), "", &out, io.Discard, "cluster", "status", "-o", "json", "-b", by.Kafka)
				if lost := mayFail < 0; (err != nil) != lost {
					return fmt.Errorf("node %d: status ended with %v", by.ID, err)
				}
				var s struct {
					Quorum struct{ Voters, Answering, MayFail int }
				}
				if err := json.Unmarshal(out.Bytes(), &s); err != nil {
					return err
				}
				if q := s.Quorum; q.Voters != voters || q.Answering != answering || q.MayFail != mayFail {
					return fmt.Errorf("node %d sees %+v", by.ID, q)
				}
				return nil
			})
		}
		seen(one, 3, 3, 1)
		harness.CreateTopic(t, c.Brokers(), "t", 3, 3, nil)
		one.Kill()
		seen(three, 3, 2, 0)
		two.Kill()
		seen(three, 3, 1, -1)
		testtool.Eventually(t, harness.StartLimit, func() error {
			err := fixture.CheckReady(three)
			if err == nil || !strings.Contains(err.Error(), "of 3 voters these are unreachable: broker 1 at ") || !strings.Contains(err.Error(), ", broker 2 at ") {
				return fmt.Errorf("/readyz of a node without quorum: %w", err)
			}
			return nil
		})
		fixture.AwaitStatus(t, three, "/readyz", http.StatusServiceUnavailable)
		produce := harness.StartCLI(t, "line\n", "produce", "-b", three.Kafka, "-t", "t", "--timeout", "1m")
		produce.AwaitOutput("waiting: the cluster has lost its quorum: 1 of 3 voters reachable, 2 required")
		two.Start()
		seen(three, 3, 2, 0)
		testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckReady(three) })
	})
}

// With five voters, topics can be created after two fail, including the Raft leader.
func TestFiveVotersLoseTwo(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 5, Joined: true})
		fixture.AwaitCLI(t, "", "cluster", "voters", "5", "-b", c.Bootstrap())
		for _, n := range c.Nodes {
			n.AwaitVoters(5)
		}
		leader := harness.Controller(t, c.Brokers())
		var left []string
		for _, n := range c.Nodes {
			if n.ID == leader || n.ID == leader%5+1 {
				n.Kill()
			} else {
				left = append(left, n.Kafka)
			}
		}
		testtool.Eventually(t, harness.StartLimit, func() error {
			if now := harness.Controller(t, left); !c.Node(now).Alive() {
				return fmt.Errorf("node %d, which is dead, is still taken for the Raft leader", now)
			}
			return nil
		})
		harness.CreateTopic(t, left, "later", 1, 3, nil)
	})
}
