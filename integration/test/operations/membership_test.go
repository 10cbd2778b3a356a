package operations

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A misconfigured node cannot join and does not disturb the cluster. Once corrected, it joins with
// the same data directory, and the cluster survives the loss of its first node.
func TestMisconfiguredJoiningNode(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 3, Joined: true})
		one, two, three := c.Node(1), c.Node(2), c.Node(3)
		one.Start()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if one.Logged("run `barnabas cluster init`") == 0 {
				return fmt.Errorf("a node of no cluster does not say what it waits for:\n%s", one.Log(5))
			}
			return nil
		})
		one.Init()
		c.AwaitServing()
		topics := 0
		serves := func(by ...*harness.Node) {
			t.Helper()
			topics++
			var brokers []string
			for _, n := range by {
				brokers = append(brokers, n.Kafka)
			}
			harness.CreateTopic(t, brokers, fmt.Sprint("topic-", topics), 1, -1, nil) // replicate: a node that was just killed may get the first replica
		}
		serves(one)
		for _, m := range []struct {
			key, wrong, says string
			ends             bool
		}{
			{"node.id", "1", "broker 1 is live with another data directory", true},
			{"listeners", "PLAINTEXT://" + two.Listen().Addr().String(), "address already in use", true},
			{"cluster.advertised.listener", "127.0.0.1:1", "leader cannot reach this node at its advertised address 127.0.0.1:1", false},
			{"cluster.advertised.listener", one.Property("cluster.advertised.listener"), "leader cannot reach this node", false},
			{"barnabas.join", two.Property("cluster.advertised.listener"), "barnabas.join lists only this node", false},
		} {
			right := two.Property(m.key)
			two.Configure(map[string]string{m.key: m.wrong})
			two.Start()
			testtool.Eventually(t, harness.StartLimit, func() error {
				if two.Logged(m.says) == 0 {
					return fmt.Errorf("with %s=%s node 2 does not say %q:\n%s", m.key, m.wrong, m.says, two.Log(5))
				}
				if m.ends {
					return fixture.CheckExited(two)
				}
				return nil
			})
			serves(one)
			if !m.ends {
				two.Kill()
			}
			serves(one)
			two.Configure(map[string]string{m.key: right})
		}
		two.Start()
		c.AwaitServing()
		two.Kill() // in a two-node cluster, only node 1 votes
		c.AwaitServing()
		serves(one)
		two.Start()
		three.Start()
		c.AwaitServing()
		one.AwaitVoters(3)
		if one.Logged("the peer uses plaintext") > 0 {
			t.Errorf("joining nodes caused a plaintext warning:\n%s", one.Log(50))
		}
		one.Kill()
		c.AwaitServing()
		serves(two, three)
	})
}

// A member that restarts with an unreachable advertised address is not registered as a broker, and
// logs why. Peers keep using its previous address, so it still counts toward the quorum, but it
// hands off Raft leadership. Correcting the address restores it.
func TestMemberAtAWrongAddress(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Joined: true})
		one, two, three := c.Node(1), c.Node(2), c.Node(3)
		one.AwaitVoters(3)
		harness.CreateTopic(t, c.Brokers(), "before", 3, 3, nil)
		right := one.Property("cluster.advertised.listener")
		one.Stop()
		one.Configure(map[string]string{"cluster.advertised.listener": "127.0.0.1:1"})
		one.Start()
		fixture.AwaitLog(t, one, "other nodes cannot reach this node at its advertised address 127.0.0.1:1")
		two.Kill()
		three.Kill()
		two.Start()
		testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckReady(two) })
		harness.CreateTopic(t, []string{two.Kafka}, "after", 3, -1, nil)
		three.Start()
		testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckReady(three) })
		harness.AwaitLeaders(t, three.Kafka, "before", 3)
		if err := fixture.CheckReady(one); err == nil {
			t.Error("node 1 is ready despite an unreachable address")
		}
		one.Stop()
		one.Configure(map[string]string{"cluster.advertised.listener": right})
		one.Start()
		c.AwaitServing()
		testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckReady(one) })
	})
}

// A broker that advertises another broker's client address is not registered, and logs the remedy.
// It serves again once corrected.
func TestDuplicateAdvertisedListener(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 2, Joined: true})
		one, two := c.Node(1), c.Node(2)
		right := two.Property("advertised.listeners")
		two.Stop()
		two.Configure(map[string]string{"advertised.listeners": one.Property("advertised.listeners")})
		two.Start()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if two.Logged("reach it at "+one.Kafka+", as broker 1 does: correct its advertised.listeners") == 0 {
				return fmt.Errorf("node 2 does not say what is wrong:\n%s", two.Log(10))
			}
			return nil
		})
		harness.CreateTopic(t, []string{one.Kafka}, "meanwhile", 4, -1, nil)
		harness.AwaitLeaders(t, one.Kafka, "meanwhile", 4)
		two.Stop()
		two.Configure(map[string]string{"advertised.listeners": right})
		two.Start()
		c.AwaitServing()
	})
}

// After all nodes change address, one barnabas.join entry reunites them and the new addresses are
// persisted. A node with another cluster's data reports the conflict.
func TestMovedCluster(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Joined: true})
		c.Node(1).AwaitVoters(3)
		harness.CreateTopic(t, c.Brokers(), "kept", 3, 3, nil)
		first := testtool.FreePorts(t, 4)
		at := func(id int) string {
			host, _, _ := strings.Cut(c.Node(id).Kafka, ":")
			return fmt.Sprintf("%s:%d", host, first+id)
		}
		for _, n := range c.Nodes {
			n.Kill()
			n.Configure(map[string]string{"cluster.listener": at(n.ID), "cluster.advertised.listener": at(n.ID), "barnabas.join": ""})
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		testtool.Eventually(t, harness.StartLimit, func() error {
			if err := fixture.CheckReady(c.Node(3)); err == nil || !strings.Contains(err.Error(), "if they have moved, start this node with --join") || strings.Contains(err.Error(), "cluster init") {
				return fmt.Errorf("/readyz of a node whose voters have moved: %w", err)
			}
			return nil
		})
		for _, n := range c.Nodes {
			n.Kill()
			n.Configure(map[string]string{"barnabas.join": at(1)})
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.AwaitServing()
		harness.AwaitLeaders(t, c.Node(3).Kafka, "kept", 3)
		testtool.Eventually(t, harness.StartLimit, func() error { return checkRaftAddresses(c.Node(2), at(1), at(2), at(3)) })
		for _, n := range c.Nodes {
			n.Kill()
			n.Configure(map[string]string{"barnabas.join": ""})
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.AwaitServing()

		other := harness.Start(t, harness.Options{Joined: true}).Node(1)
		other.Stop()
		other.Configure(map[string]string{"barnabas.join": at(1)})
		other.Start()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if other.Logged("expects a member at "+at(1), "belongs to another cluster", "Keep every data directory") == 0 {
				return fmt.Errorf("a node of another cluster says nothing:\n%s", other.Log(10))
			}
			return nil
		})
	})
}

// checkRaftAddresses checks that the node's Raft configuration has no address outside want.
func checkRaftAddresses(n *harness.Node, want ...string) error {
	resp, err := harness.HTTP.Get("http://" + n.Admin + "/v1/status")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var s struct{ Members []struct{ Addr string } }
	if err := json.NewDecoder(resp.Body).Decode(&s); err != nil {
		return err
	}
	for _, m := range s.Members {
		if !slices.Contains(want, m.Addr) {
			return fmt.Errorf("a member is at %s, want one of %v", m.Addr, want)
		}
	}
	return nil
}

// A node refuses to start on a copy of a running node's data directory. The original is unaffected.
func TestCopiedDataDirectory(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 2, Joined: true})
		one, two := c.Node(1), c.Node(2)
		one.Start()
		one.Init()
		c.AwaitServing()
		var original tree
		testtool.Eventually(t, harness.StartLimit, func() (err error) { // the running node may rename a temporary file during the copy
			original, err = readTree(one.FS(), one.Property("log.dirs"))
			return err
		})
		putDir(t, two, two.Property("log.dirs"), original)
		two.Start()
		testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckExited(two) })
		if log := two.Log(5); !strings.Contains(log, "is a copy of that of the node at") {
			t.Errorf("the copy ended with\n%s", log)
		}
		harness.CreateTopic(t, []string{one.Kafka}, "after", 1, 1, nil)
	})
}

// A member restarts with an empty disk and without --join. It refuses to bootstrap a second cluster
// and logs the remedy. After its replacement, the original directory is rejected with an
// explanation.
func TestLostDirectoryOfAMember(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Joined: true})
		one, three := c.Node(1), c.Node(3)
		one.AwaitVoters(3)
		for _, n := range c.Nodes {
			n.Stop()
			n.Configure(map[string]string{"barnabas.join": ""}) // only needed for the first join
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.AwaitServing()
		data, join := one.Property("log.dirs"), three.Property("cluster.advertised.listener")
		one.Kill()
		lost := takeDir(t, one, data)
		one.Start()
		fixture.AwaitLog(t, one, "has a member at this address")
		resp, err := harness.HTTP.Post("http://"+one.Admin+"/v1/cluster/init", "", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusConflict {
			t.Fatalf("an empty node in a member's place makes a cluster of its own: %s", resp.Status)
		}
		one.Stop()
		one.Configure(map[string]string{"barnabas.join": join})
		one.Start()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if err := fixture.CheckExited(one); err != nil {
				return err
			}
			if one.Logged("start this node with --replace") == 0 {
				return fmt.Errorf("node 1 does not say how to take its place:\n%s", one.Log(5))
			}
			return nil
		})
		one.Configure(map[string]string{"barnabas.join": join, "barnabas.replace": "true", "node.id": "1"})
		one.Start()
		c.AwaitServing()
		one.Stop()
		putDir(t, one, data, lost)
		one.Start()
		fixture.AwaitLog(t, one, "another data directory has replaced")
		testtool.Eventually(t, harness.StartLimit, func() error { // doctor reports the root cause only
			var out strings.Builder
			_ = harness.CLIStreams(t.Context(), "", &out, io.Discard, "cluster", "doctor", "-a", one.Admin) // it fails if it has findings
			if strings.Count(out.String(), "\n") != 1 || !strings.Contains(out.String(), "has replaced") {
				return fmt.Errorf("the doctor says:\n%s", &out)
			}
			return nil
		})
	})
}
