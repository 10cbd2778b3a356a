package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/barnabas-mq/barnabas/integration/rig/proxy"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Init bootstraps a cluster on this running, empty node, and configures all nodes with the join
// token.
func (n *Node) Init() {
	n.t.Helper()
	var resp *http.Response
	testtool.Eventually(n.t, StartLimit, func() (err error) {
		resp, err = HTTP.Post("http://"+n.Admin+"/v1/cluster/init", "", nil) // retried only until the port is open
		return err
	})
	defer resp.Body.Close()
	var begun struct{ Token, Unready string }
	body, err := io.ReadAll(resp.Body)
	if err = errors.Join(err, json.Unmarshal(body, &begun)); err != nil || resp.StatusCode != http.StatusOK {
		n.t.Fatalf("cluster init on node %d: %s %v", n.ID, body, err)
	}
	// A broker that reports itself ready must already accept Kafka connections.
	if begun.Unready == "" && n.keys["process.roles"] != "controller" {
		conn, err := Dial(context.Background(), "tcp", n.Kafka)
		if err != nil {
			n.t.Fatalf("node %d refuses connections after cluster init: %v", n.ID, err)
		}
		conn.Close()
	}
	for _, other := range n.cluster.Nodes {
		other.Configure(map[string]string{"barnabas.token": begun.Token})
	}
}

// Token returns a join token that the node makes.
func (n *Node) Token() (string, error) {
	resp, err := HTTP.Post("http://"+n.Admin+"/v1/cluster/token", "", nil)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var answer struct{ Token, Error string }
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || answer.Token == "" {
		return "", fmt.Errorf("node %d issued no join token: %s: %w", n.ID, answer.Error, err)
	}
	return answer.Token, nil
}

// AwaitVoters waits until the node reports exactly want voters.
func (n *Node) AwaitVoters(want int) {
	n.t.Helper()
	testtool.Eventually(n.t, StartLimit, func() error {
		resp, err := HTTP.Get("http://" + n.Admin + "/v1/status")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		var s struct{ Members []struct{ Voter bool } }
		if err := json.NewDecoder(resp.Body).Decode(&s); err != nil {
			return err
		}
		got := 0
		for _, m := range s.Members {
			if m.Voter {
				got++
			}
		}
		if got != want {
			return fmt.Errorf("node %d knows %d voters of %d members, want %d", n.ID, got, len(s.Members), want)
		}
		return nil
	})
}

// Voters waits until there are three voters, and returns them and the other nodes.
func (c *Cluster) Voters() (voters, others []*Node) {
	t := c.Nodes[0].t
	t.Helper()
	testtool.Eventually(t, StartLimit, func() error {
		out, err := CLI(context.Background(), "", "cluster", "status", "-o", "json", "-b", c.Bootstrap())
		if err != nil {
			return err
		}
		var s struct {
			Brokers []struct {
				ID    int
				Votes bool
			}
		}
		if err := json.NewDecoder(strings.NewReader(out[max(0, strings.IndexByte(out, '{')):])).Decode(&s); err != nil {
			return err
		}
		voters, others = nil, nil
		for _, b := range s.Brokers {
			if b.Votes {
				voters = append(voters, c.Node(b.ID))
			} else {
				others = append(others, c.Node(b.ID))
			}
		}
		if len(voters) != 3 {
			return fmt.Errorf("%d nodes vote", len(voters))
		}
		return nil
	})
	return voters, others
}

// Replace erases a stopped node's data directory and configures it to rejoin as a replacement,
// following the operations guide.
func (n *Node) Replace() {
	n.t.Helper()
	for _, dir := range n.LogDirs() {
		if err := vfs.RemoveAll(n.FS(), dir); err != nil {
			n.t.Fatal(err)
		}
	}
	var through *Node
	var token string
	testtool.Eventually(n.t, StartLimit, func() (err error) {
		for _, through = range n.cluster.Nodes {
			if through != n && through.Alive() {
				if token, err = through.Token(); err == nil {
					return nil
				}
			}
		}
		return fmt.Errorf("no node issued a join token for node %d: %w", n.ID, err)
	})
	n.mu.Lock()
	for _, k := range []string{"barnabas.cluster.id", "barnabas.voters", "barnabas.cluster.secret"} {
		delete(n.keys, k)
	}
	n.mu.Unlock()
	n.Configure(map[string]string{"barnabas.directory.id": proxy.Successor(n.Property("barnabas.directory.id")), "barnabas.replace": "true",
		"barnabas.join": through.Property("cluster.advertised.listener"), "barnabas.token": token})
}
