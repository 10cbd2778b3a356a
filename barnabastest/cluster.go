// Package barnabastest runs real barnabas brokers inside a Go test, on free loopback ports, without a binary or a container.
// Each broker serves the Kafka and ZooKeeper protocols and stores its data in a temporary directory.
//
//	func TestOrders(t *testing.T) {
//		cluster := barnabastest.Start(t)
//		client, err := kgo.NewClient(kgo.SeedBrokers(cluster.Brokers()...))
//		...
//	}
//
// Clusters are independent, so tests may run in parallel. Brokers run on Linux and macOS. Unless GOMEMLIMIT is set, they set the
// process's soft memory limit from barnabas.memory.limit.bytes, which defaults to the memory of the cgroup or machine.
package barnabastest

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
)

// An Option configures a cluster.
type Option func(*options)

type options struct {
	nodes    int
	settings map[string]string
}

// Nodes sets the number of brokers: 1, the default, or 3.
func Nodes(n int) Option { return func(o *options) { o.nodes = n } }

// Set sets a server.properties key on every broker. Unknown keys, keys without effect, and those that the cluster assigns
// (IDs, addresses and directories) are errors. Defaults are the server's, except that group.initial.rebalance.delay.ms is 0.
func Set(key, value string) Option { return func(o *options) { o.settings[key] = value } }

// A Cluster is a set of brokers in this process. Its methods are safe for concurrent use.
type Cluster struct {
	dir   string
	ports ports
	nodes []*Node
}

// Start starts a cluster and returns when all brokers are ready. It fails the test if they do not start. When the test ends, the
// cluster is closed and, if the test failed, the end of each broker's log is printed.
func Start(t testing.TB, opts ...Option) *Cluster {
	t.Helper()
	c, err := New(opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range c.nodes {
				t.Logf("log of node %d:\n%s", n.ID, n.Log())
			}
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// New is like [Start] for use outside a test, such as in TestMain. The caller must call [Cluster.Close].
func New(opts ...Option) (*Cluster, error) {
	o := options{nodes: 1, settings: map[string]string{"group.initial.rebalance.delay.ms": "0"}}
	for _, apply := range opts {
		apply(&o)
	}
	c := new(Cluster)
	if err := c.configure(o); err != nil {
		return nil, errors.Join(fmt.Errorf("barnabastest: %w", err), c.Close())
	}
	if err := c.Start(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Cluster) configure(o options) (err error) {
	if !platform.Brokers {
		return errors.New("brokers run only on Linux and macOS")
	}
	if o.nodes != 1 && o.nodes != 3 {
		return fmt.Errorf("%d nodes: use 1 or 3", o.nodes)
	}
	if c.dir, err = os.MkdirTemp("", "barnabastest-"); err != nil {
		return err
	}
	var voters []string
	for i := range o.nodes {
		n := &Node{ID: i + 1}
		for _, addr := range []*string{&n.Kafka, &n.ZooKeeper, &n.Admin, &n.peer} {
			if *addr, err = c.ports.reserve(); err != nil {
				return err
			}
		}
		c.nodes, voters = append(c.nodes, n), append(voters, n.directoryID()+"@"+n.peer)
	}
	shared := map[string]string{
		"barnabas.cluster.id":     rand.Text()[:22],
		"barnabas.cluster.secret": rand.Text(),
		"barnabas.voters":         strings.Join(voters, ","),
	}
	for _, n := range c.nodes {
		values := n.settings(c.dir)
		maps.Copy(values, shared)
		if err := n.configure(values, o.settings); err != nil {
			return err
		}
	}
	return nil
}

// Brokers returns the Kafka addresses of all nodes, as host:port.
func (c *Cluster) Brokers() []string { return c.addresses(func(n *Node) string { return n.Kafka }) }

// ZooKeeper returns the ZooKeeper addresses of all nodes, as host:port.
func (c *Cluster) ZooKeeper() []string {
	return c.addresses(func(n *Node) string { return n.ZooKeeper })
}

func (c *Cluster) addresses(of func(*Node) string) (all []string) {
	for _, n := range c.nodes {
		all = append(all, of(n))
	}
	return all
}

// Node returns the broker with an ID, counted from 1. It panics if there is none.
func (c *Cluster) Node(id int) *Node {
	if id < 1 || id > len(c.nodes) {
		panic(fmt.Sprintf("barnabastest: no node %d: IDs are 1 to %d", id, len(c.nodes)))
	}
	return c.nodes[id-1]
}

// Start starts all stopped nodes together and waits until they are ready.
func (c *Cluster) Start() error { return c.each((*Node).Start) }

// Stop shuts down all nodes and keeps their data.
func (c *Cluster) Stop() error { return c.each((*Node).Stop) }

// Close shuts down all nodes permanently and deletes their data. It may be called more than once.
func (c *Cluster) Close() error {
	err := c.each((*Node).close)
	c.ports.release()
	return errors.Join(err, os.RemoveAll(c.dir))
}

func (c *Cluster) each(do func(*Node) error) error {
	errs := make([]error, len(c.nodes))
	var wg sync.WaitGroup
	for i, n := range c.nodes {
		wg.Go(func() { errs[i] = do(n) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
