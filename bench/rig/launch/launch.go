// Package launch starts three-node clusters of barnabas, Kafka and ZooKeeper for benchmarks.
//
// It adapts integration/rig/harness and internal/testtool/reference, which own the processes, to callers
// that are not tests: failures are returned as errors, and each cluster can be closed on its own.
// Peers get the JVM options of Kafka's start script, and their own defaults where tests use smaller
// values.
//
// As in tests, data goes under $BARNABAS_LOGS and jars come from $BARNABAS_TOOLS. Peers need a
// working directory inside the repository.
package launch

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

const (
	// Nodes is the size of every cluster.
	Nodes = 3
	// startLimit allows for the recovery of many partitions.
	startLimit = 5 * time.Minute
)

// System describes a cluster to start. It is a Barnabas, Kafka, OldKafka or ZooKeeper.
type System interface {
	// start starts the processes and fills in c. It reports failures to c.scope.
	start(c *Cluster)
}

// Cluster is a running cluster. Its methods must not be called concurrently.
type Cluster struct {
	Brokers   []string    // Kafka addresses; nil for ZooKeeper
	ZooKeeper []string    // ZooKeeper addresses; nil for Kafka 4.4
	Admin     []string    // admin HTTP addresses; nil unless the system is barnabas
	TLS       *tls.Config // for Kafka clients; nil if they use plaintext
	Listeners Listeners   // empty unless the system has MoreListeners

	scope    *scope
	measured []process
	nodes    []*harness.Node // nil for OldKafka and ZooKeeper
	old      *oldBrokers     // nil unless the system is OldKafka
	links    harness.Links   // nil unless the system is Proxied
}

type process interface {
	Pid() int
	Alive() bool
}

// Start returns when every node serves. After an error nothing is left running, and the error names
// the directory that holds the logs, if any.
func Start(ctx context.Context, s System) (*Cluster, error) {
	c := &Cluster{scope: &scope{}}
	if err := c.scope.run(func() {
		s.start(c)
		c.awaitBrokers(ctx)
	}); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// PIDs returns the nodes' current process IDs. It omits the ZooKeeper of an OldKafka.
func (c *Cluster) PIDs() (pids []int) {
	for _, p := range c.measured {
		pids = append(pids, p.Pid())
	}
	return pids
}

// CreateTopic creates a topic with a replica on every node, and waits until all are in sync.
func (c *Cluster) CreateTopic(name string, partitions int32) error {
	return c.scope.run(func() {
		harness.CreateTopic(c.scope, c.Brokers, name, partitions, Nodes, nil)
		harness.AwaitInSync(c.scope, c.Brokers, name)
	})
}

// Close kills the nodes and deletes their data. If a node panicked, or failed to start or stop, it
// keeps the data and returns the ends of the logs. Further calls do nothing.
func (c *Cluster) Close() error { return c.scope.close() }

// Stop shuts all nodes down cleanly, and keeps their data for Restart.
func (c *Cluster) Stop() error {
	if c.old != nil {
		return c.scope.run(c.old.stop)
	}
	return c.eachNode((*harness.Node).Stop)
}

// Kill sends SIGKILL to all nodes, and keeps their data for Restart.
func (c *Cluster) Kill() error {
	if c.old != nil {
		return c.scope.run(c.old.kill)
	}
	return c.eachNode((*harness.Node).Kill)
}

// Restart starts the nodes after Stop or Kill, and returns when all serve.
func (c *Cluster) Restart(ctx context.Context) error {
	if c.old != nil {
		return c.scope.run(func() {
			c.measured = c.old.start()
			c.awaitBrokers(ctx)
		})
	}
	if err := c.eachNode((*harness.Node).Start); err != nil {
		return err
	}
	return c.scope.run(func() { c.awaitBrokers(ctx) })
}

// RestartNode shuts node i down cleanly and starts it again. It does not wait until the node serves.
func (c *Cluster) RestartNode(i int) error {
	if c.nodes == nil {
		return errNoRestart
	}
	return c.scope.run(func() {
		c.nodes[i].Stop()
		c.nodes[i].Start()
	})
}

var errNoRestart = errors.New("ZooKeeper and single brokers of Kafka 1.1.1 cannot be restarted")

// eachNode calls do for all nodes concurrently.
func (c *Cluster) eachNode(do func(*harness.Node)) error {
	if c.nodes == nil {
		return errNoRestart
	}
	errs := make([]error, len(c.nodes))
	var running sync.WaitGroup
	for i, n := range c.nodes {
		running.Go(func() { errs[i] = c.scope.run(func() { do(n) }) })
	}
	running.Wait()
	return errors.Join(errs...)
}

// awaitBrokers waits until every broker lists all brokers. Unlike the harness's AwaitServing, it
// supports TLS, tolerates no exit, and polls often enough to time a start.
func (c *Cluster) awaitBrokers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	for _, addr := range c.Brokers {
		for err := c.probe(ctx, addr); err != nil; err = c.probe(ctx, addr) {
			for i, p := range c.measured {
				if !p.Alive() {
					c.scope.Fatalf("node %d exited during startup", i+1)
				}
			}
			if ctx.Err() != nil {
				c.scope.Fatalf("the broker at %s is not ready: %v: %v", addr, context.Cause(ctx), err)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func (c *Cluster) probe(ctx context.Context, addr string) error {
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(addr), kgo.RequestRetries(0), kgo.DialTLSConfig(c.TLS))
	if err != nil {
		return err
	}
	defer admin.Close()
	m, err := admin.BrokerMetadata(ctx)
	if err == nil && len(m.Brokers) < Nodes {
		err = fmt.Errorf("it lists %d of %d brokers", len(m.Brokers), Nodes)
	}
	return err
}
