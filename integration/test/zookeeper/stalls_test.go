package zookeeper

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
)

// Kafka 1.1.1 and ZooKeeper keep every connection through these events.
func TestConnectionsOfAMigratedClusterSurviveShortStalls(t *testing.T) {
	events := map[string]func(*harness.Cluster, *harness.Node, time.Duration){
		"paused": func(_ *harness.Cluster, n *harness.Node, stall time.Duration) {
			n.Pause()
			time.Sleep(stall)
			n.Resume()
		},
		"cut off": func(c *harness.Cluster, n *harness.Node, stall time.Duration) {
			c.Links.Isolate(n.Name, c.Node(n.ID%3+1).Name, c.Node((n.ID+1)%3+1).Name)
			time.Sleep(stall)
			c.Links.Heal()
		},
	}
	for name, event := range events {
		for _, role := range []string{"controller", "broker"} {
			stall := 3 * time.Second
			if role == "controller" && name == "cut off" {
				// A node holds the connection for 4 s from its last acknowledged heartbeat, which on the controller
				// can be 0.6 s old. Its successor needs a new connection to it, and TCP repeats a SYN only after 1 s.
				stall = 2300 * time.Millisecond
			}
			t.Run(role+" "+name, func(t *testing.T) {
				virtual.Run(t, func(t *testing.T) {
					c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true, Properties: map[string]string{"broker.session.timeout.ms": "6000"}})
					time.Sleep(10 * time.Second)
					victim := c.Node(harness.Controller(t, c.Brokers()))
					if role == "broker" {
						victim = c.Node(victim.ID%3 + 1)
					}
					var clients sync.WaitGroup
					for _, n := range c.Nodes {
						clients.Go(func() { writeOnOneConnection(t, n, 4*stall) })
					}
					time.Sleep(stall)
					event(c, victim, stall)
					clients.Wait()
				})
			})
		}
	}
}

func writeOnOneConnection(t *testing.T, n *harness.Node, duration time.Duration) {
	var connections atomic.Int32
	count := zk.WithEventCallback(func(e zk.Event) {
		if e.State == zk.StateHasSession {
			connections.Add(1)
		}
	})
	client, _, err := zk.Connect([]string{n.ZooKeeper}, 6*time.Second, zk.WithDialer(harness.DialTimeout), zk.WithLogger(fixture.QuietLogger{}), count)
	if err != nil {
		t.Error(err)
		return
	}
	defer client.Close()
	for began := time.Now(); err == nil && time.Since(began) < duration; {
		_, err = client.Create(fmt.Sprintf("/%s-", n.Name), nil, zk.FlagSequence, zk.WorldACL(zk.PermAll))
		time.Sleep(200 * time.Millisecond)
	}
	if err != nil || connections.Load() != 1 {
		t.Errorf("the client of %s made %d connections: %v", n.Name, connections.Load(), err)
	}
}
