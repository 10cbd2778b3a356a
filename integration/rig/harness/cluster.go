// Package harness runs barnabas clusters for tests. Inside Run, a cluster exists in virtual time, on
// in-memory disks and an in-memory network. Otherwise it consists of processes on free loopback ports.
//
// A Cluster consists of Nodes, which can be killed, paused and restarted individually. Its Links can
// be partitioned and delayed. Producer and CommittedReader generate and record load. Everything that
// the harness starts ends with its test.
//
// A world (integration/rig/virtual) holds the virtual machines and the network of one test, inside a
// testing/synctest bubble. An end of a link is a node, or "client" for all Kafka clients.
//
// To strike a node is to inject a disk, clock or network fault into it (Node.Strike). A struck
// cluster is one that has fault injection enabled (Options.Struck).
//
// Only one goroutine at a time may start, stop or configure a Node; others may query its state and
// properties. Producer and CommittedReader run in the background and may be queried concurrently.
package harness

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/proxy"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// StartLimit is the timeout for a cluster to start serving on a busy machine. It normally takes
// under two seconds.
const StartLimit = 2 * time.Minute

// Options configures a cluster. The zero value is a single node.
type Options struct {
	Nodes      int               // 1 or 3, or more if Joined; 0 is 1
	Proxied    bool              // route inter-node and Kafka client traffic through Cluster.Links
	Properties map[string]string // extra configuration for every node
	Race       bool              // a binary with the race detector: slower, and a race ends the node
	Struck     bool              // fault injection: enable Node.Strike, and make Kill lose some unsynced changes
	Kafka44    bool              // run Apache Kafka 4.4 for comparison; no ZooKeeper or admin ports
	Kafka111   bool              // run Apache Kafka 1.1.1 with ZooKeeper; no admin ports
	Ensemble   bool              // with Kafka111, give each of the first three nodes a Node.ZooKeeperServer
	Files      int               // open file limit per node; 0 inherits the test's
	Joined     bool              // form the cluster with `cluster init` on node 1 and joins
	Binary     string            // the barnabas binary to run instead of a build of this tree
	FirstPort  int               // the first of four consecutive ports per barnabas node; 0 picks free ones
}

// Cluster is a running cluster.
type Cluster struct {
	Nodes []*Node        // in the order of their ids, from 1
	Links Links          // nil for processes that are not Proxied
	Net   *proxy.Network // implements Links for processes
	Dir   string
	Apart bool // start nodes in their own process groups, out of reach of Ctrl-C
}

// Node is one broker, across restarts of its process.
type Node struct {
	ID        int
	Name      string // the ID as text: its name in Cluster.Links
	Kafka     string // host:port that clients use
	ZooKeeper string
	Admin     string
	Config    string // its properties file

	// ZooKeeperServer shares the host of a Kafka broker under Options.Ensemble. The caller starts it.
	ZooKeeperServer *Node

	t       testing.TB
	host    host
	dir     string
	cluster *Cluster

	// mu lets other goroutines read the fields below. The one that controls the node takes it only to write.
	mu        sync.Mutex
	keys      map[string]string // of its properties file
	shouldRun bool              // started, and neither killed nor stopped
	run       int               // counts starts, for the names of logs
	proc      process           // nil before the first start
}

// host is where a node runs: processHost or virtualHost.
type host interface {
	start(logFile string) (process, error)
	// kill ends the latest process abruptly.
	kill()
	// exited is called after the latest process was killed or stopped.
	exited()
	// inject sets faults in the syntax of internal/base/faultinject.
	inject(faults string) error
	files() vfs.FS
}

// process is one run of a node.
type process interface {
	Alive() bool
	Signal(syscall.Signal) error
	Stop(limit time.Duration) error
}

// addresses holds a node's listeners, and the addresses at which others reach two of them.
type addresses struct{ kafka, advertisedKafka, zooKeeper, admin, cluster, advertisedCluster string }

// Start starts a cluster and returns when every node serves and knows the others.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := Prepare(t, o)
	for _, n := range c.Nodes {
		n.Start()
		if o.Joined && n.ID == 1 {
			n.Init()
		}
	}
	c.AwaitServing()
	return c
}

// Prepare makes a cluster's configuration and starts nothing.
func Prepare(t testing.TB, o Options) *Cluster {
	t.Helper()
	o.Nodes = max(o.Nodes, 1)
	if o.Kafka44 {
		return prepareKafka44(t, o)
	}
	if o.Kafka111 {
		return prepareKafka111(t, o)
	}
	c := &Cluster{Dir: testtool.Folder(t)}
	// directories holds each node's directory ID, and peers the address at which the other nodes reach it.
	var directories, peers []string
	for id := 1; id <= o.Nodes; id++ {
		c.Nodes = append(c.Nodes, &Node{ID: id, Name: fmt.Sprint(id), t: t, cluster: c, dir: filepath.Join(c.Dir, fmt.Sprint(id))})
		directories = append(directories, rand.Text())
	}
	var placed []addresses
	if w := virtual.Of(t); w != nil {
		placed = c.placeInWorld(t, w, o)
	} else {
		placed = c.placeOnLoopback(t, o, directories)
	}
	for _, at := range placed {
		peers = append(peers, at.advertisedCluster)
	}
	clusterID := rand.Text()[:22]
	for i, n := range c.Nodes {
		at := placed[i]
		n.Kafka, n.ZooKeeper, n.Admin = at.advertisedKafka, at.zooKeeper, at.admin
		properties := map[string]string{
			"node.id": n.Name, "log.dirs": filepath.Join(n.dir, "data"),
			"listeners":            "PLAINTEXT://" + at.kafka,
			"advertised.listeners": "PLAINTEXT://" + at.advertisedKafka,
			"zookeeper.listener":   n.ZooKeeper, "admin.listener": n.Admin,
			"cluster.listener": at.cluster, "cluster.advertised.listener": at.advertisedCluster,
		}
		switch {
		// The quorum is static: every node is configured with all voters.
		case !o.Joined:
			maps.Copy(properties, map[string]string{"barnabas.cluster.id": clusterID, "barnabas.directory.id": directories[i],
				"barnabas.voters": voters(directories, peers), "barnabas.cluster.secret": "secret of " + clusterID})
		case i > 0:
			properties["barnabas.join"] = peers[0]
		}
		if o.Proxied && c.Net != nil { // the proxy recognizes a node by it
			properties["barnabas.directory.id"] = directories[i]
		}
		maps.Copy(properties, o.Properties)
		n.Configure(properties)
	}
	return c
}

func voters(directories, peers []string) string {
	var all []string
	for i := range directories {
		all = append(all, directories[i]+"@"+peers[i])
	}
	return strings.Join(all, ",")
}

// Node returns the node with the id.
func (c *Cluster) Node(id int) *Node { return c.Nodes[id-1] }

// NodeAt returns the node with the Kafka address.
func (c *Cluster) NodeAt(kafka string) *Node {
	for _, n := range c.Nodes {
		if n.Kafka == kafka {
			return n
		}
	}
	return nil
}

// Brokers returns the Kafka addresses of all nodes.
func (c *Cluster) Brokers() []string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, n.Kafka)
	}
	return all
}

// Bootstrap returns the Kafka addresses with commas, as tools take them.
func (c *Cluster) Bootstrap() string { return strings.Join(c.Brokers(), ",") }

// ZooKeeper returns the ZooKeeper addresses with commas, as tools take them.
func (c *Cluster) ZooKeeper() string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, n.ZooKeeper)
	}
	return strings.Join(all, ",")
}

// AwaitServing waits until every running node's Metadata response lists a controller and at least
// as many brokers as are running.
func (c *Cluster) AwaitServing() {
	t := c.Nodes[0].t
	t.Helper()
	living := 0
	for _, n := range c.Nodes {
		if n.Alive() {
			living++
		}
	}
	for _, n := range c.Nodes {
		if n.Alive() {
			testtool.Eventually(t, StartLimit, func() error { return n.serves(living) })
		}
	}
}

func (n *Node) serves(brokers int) error {
	n.t.Helper()
	if !n.Alive() {
		n.t.Fatalf("node %d ended; end of its log:\n%s", n.ID, n.Log(40))
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	client, err := kgo.NewClient(append(reach(n.Kafka), kgo.RequestRetries(0))...) // the client's own backoff grows to seconds
	if err != nil {
		return err
	}
	defer client.Close()
	m, err := kadm.NewClient(client).BrokerMetadata(ctx)
	if err != nil {
		return fmt.Errorf("node %d: %w", n.ID, err)
	}
	if len(m.Brokers) < brokers || m.Controller < 0 {
		return fmt.Errorf("node %d knows %d brokers of %d, controller %d", n.ID, len(m.Brokers), brokers, m.Controller)
	}
	return nil
}
