package operations

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// `cluster status` and kafka-metadata-quorum show the voters. After quorum loss, status fails,
// /readyz names the missing voters, and `produce` explains why it waits.
func TestOperatorsSeeTheQuorum(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3, Joined: true})
	one, two, three := c.Node(1), c.Node(2), c.Node(3)
	seen := func(by *harness.Node, voters, answering, mayFail int) {
		t.Helper()
		testtool.Eventually(t, harness.StartLimit, func() error {
			out, err := exec.Command(harness.Binary(t, false), "cluster", "status", "-o", "json", "-b", by.Kafka).Output()
			if lost := mayFail < 0; (err != nil) != lost {
				return fmt.Errorf("node %d: status ended with %v", by.ID, err)
			}
			var s struct {
				Quorum struct{ Voters, Answering, MayFail int }
			}
			if err := json.Unmarshal(out, &s); err != nil {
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
	described := harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.MetadataQuorumCommand", "", "--bootstrap-server", three.Kafka, "describe", "--replication")
	if strings.Count(described, "Follower") != 2 || strings.Count(described, "Leader") != 1 {
		t.Errorf("Kafka's tool shows\n%s", described)
	}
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
	produce := exec.Command(harness.Binary(t, false), "produce", "-b", three.Kafka, "-t", "t", "--timeout", "1m")
	produce.Stdin = strings.NewReader("line\n")
	waits := testtool.Start(t, "produce", produce)
	testtool.Eventually(t, harness.StartLimit, func() error {
		if said := waits.Tail(5); !strings.Contains(said, "waiting: the cluster has lost its quorum: 1 of 3 voters reachable, 2 required") {
			return fmt.Errorf("produce without a quorum says %q", said)
		}
		return nil
	})
	two.Start()
	seen(three, 3, 2, 0)
	testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckReady(three) })
}

// With five voters, topics can be created after two fail, including the Raft leader.
func TestFiveVotersLoseTwo(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 5, Joined: true})
	testtool.Eventually(t, harness.StartLimit, func() error {
		if out, err := exec.Command(harness.Binary(t, false), "cluster", "voters", "5", "-b", c.Bootstrap()).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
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
}
