// Package harness runs clusters of real barnabas processes on free loopback ports, for tests.
//
// A Cluster consists of Nodes, which can be killed, paused and restarted individually. Connections
// can go through a proxy that partitions and delays them. Producer and CommittedReader generate and
// record load. Everything that the harness starts ends with its test.
//
// Cluster and Node have no locks: do not start, stop or configure a Node while another goroutine
// uses it. Producer and CommittedReader run in the background and may be queried concurrently.
package harness

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/proxy"
	"github.com/barnabas-mq/barnabas/internal/platform"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// StartLimit is the timeout for a cluster to start serving on a busy machine. It normally takes
// under two seconds.
const StartLimit = 2 * time.Minute

// Options configures a cluster. The zero value is a single node.
type Options struct {
	Nodes      int               // 1 or 3, or more if Joined; 0 is 1
	Proxied    bool              // route inter-node and Kafka client traffic through Cluster.Net
	Properties map[string]string // extra configuration for every node
	Race       bool              // a binary with the race detector: slower, and a race ends the node
	Struck     bool              // enable Node.Strike, and make Kill lose a random part of unsynced changes
	Kafka44    bool              // run Apache Kafka 4.4 for comparison; no ZooKeeper or admin ports
	Files      int               // open file limit per node; 0 inherits the test's
	Joined     bool              // form the cluster with `cluster init` on node 1 and joins; excludes Proxied
	Binary     string            // the barnabas binary to run instead of a build of this tree
	FirstPort  int               // the first of four consecutive ports per barnabas node; 0 picks free ones
}

// Cluster is a running cluster.
type Cluster struct {
	Nodes []*Node        // in the order of their ids, from 1
	Net   *proxy.Network // nil unless Proxied; endpoints are "1", "2", "3", and "client" for all Kafka clients
	Dir   string
	Apart bool // start nodes in their own process groups, out of reach of Ctrl-C
}

// Node is one broker, across restarts of its process.
type Node struct {
	ID        int
	Name      string // the ID as text: its name in Cluster.Net
	Kafka     string // host:port that clients use
	ZooKeeper string
	Admin     string
	Config    string // its properties file

	t         testing.TB
	command   func() *exec.Cmd
	dir       string
	keys      map[string]string // of its properties file
	cluster   *Cluster
	files     int
	shouldRun bool              // started, and neither killed nor stopped
	run       int               // counts starts, for the names of logs
	proc      *testtool.Process // nil before the first start
}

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
	c := &Cluster{Dir: testtool.Folder(t)}
	var binary string
	switch {
	case o.Binary != "":
		binary = o.Binary
	case o.Struck:
		binary = StruckBinary(t)
	default:
		binary = Binary(t, o.Race)
	}
	first := choosePorts(t, o.FirstPort, 4*o.Nodes)
	port := func(kind, node int) string { return fmt.Sprintf("127.0.0.1:%d", first+kind*o.Nodes+node) }
	names, directories := map[string]string{}, make([]string, o.Nodes)
	for i := range o.Nodes {
		directories[i] = rand.Text()
		names[directories[i]] = fmt.Sprint(i + 1)
	}
	peers, kafka := make([]string, o.Nodes), make([]string, o.Nodes)
	if o.Proxied {
		c.Net = proxy.New()
		t.Cleanup(c.Net.Close)
	}
	for i := range o.Nodes {
		peers[i], kafka[i] = port(3, i), port(0, i)
		if o.Proxied {
			name := fmt.Sprint(i + 1)
			peers[i] = c.link(t, "cluster", name, peers[i], proxy.ClusterPeer(names))
			kafka[i] = c.link(t, "kafka", name, kafka[i], proxy.Always("client"))
			c.Net.ForwardRefusals("kafka", name)
		}
	}
	clusterID := rand.Text()[:22]
	for i := range o.Nodes {
		n := &Node{ID: i + 1, Name: fmt.Sprint(i + 1), Kafka: kafka[i], ZooKeeper: port(1, i), Admin: port(2, i),
			t: t, cluster: c, dir: filepath.Join(c.Dir, fmt.Sprint(i+1)), files: o.Files}
		n.Use(binary)
		properties := map[string]string{
			"node.id": n.Name, "log.dirs": filepath.Join(n.dir, "data"),
			"listeners":            "PLAINTEXT://" + port(0, i),
			"advertised.listeners": "PLAINTEXT://" + kafka[i],
			"zookeeper.listener":   n.ZooKeeper, "admin.listener": n.Admin,
			"cluster.listener": port(3, i), "cluster.advertised.listener": peers[i],
			"barnabas.cluster.id": clusterID, "barnabas.directory.id": directories[i],
			"barnabas.voters": voters(directories, peers), "barnabas.cluster.secret": "secret of " + clusterID,
		}
		if o.Joined {
			for _, k := range []string{"barnabas.cluster.id", "barnabas.directory.id", "barnabas.voters", "barnabas.cluster.secret"} {
				delete(properties, k)
			}
			if i > 0 {
				properties["barnabas.join"] = peers[0]
			}
		}
		for k, v := range o.Properties {
			properties[k] = v
		}
		n.Configure(properties)
		c.Nodes = append(c.Nodes, n)
	}
	return c
}

// choosePorts returns the first of n consecutive free ports, which is first unless that is 0.
func choosePorts(t testing.TB, first, n int) int {
	t.Helper()
	if first == 0 {
		return testtool.FreePorts(t, n)
	}
	for port := first; port < first+n; port++ { // clients must not reach another cluster
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			t.Fatalf("ports %d to %d must be free: %v", first, first+n-1, err)
		}
		l.Close()
	}
	return first
}

func (c *Cluster) link(t testing.TB, kind, name, target string, identify proxy.Identify) string {
	t.Helper()
	addr, err := c.Net.Add(kind, name, target, identify)
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

func voters(directories, peers []string) string {
	var all []string
	for i := range directories {
		all = append(all, directories[i]+"@"+peers[i])
	}
	return strings.Join(all, ",")
}

// Configure changes keys of the node's properties file, for its next start.
func (n *Node) Configure(properties map[string]string) {
	n.t.Helper()
	if n.keys == nil {
		n.keys = map[string]string{}
	}
	maps.Copy(n.keys, properties)
	var text strings.Builder
	for k, v := range n.keys {
		fmt.Fprintf(&text, "%s=%s\n", k, v)
	}
	n.Config = filepath.Join(n.dir, "barnabas.properties")
	if err := os.MkdirAll(n.dir, 0o755); err != nil {
		n.t.Fatal(err)
	}
	if err := os.WriteFile(n.Config, []byte(text.String()), 0o644); err != nil {
		n.t.Fatal(err)
	}
}

// shownRuns is how many of a node's latest logs a failed test prints. All remain in its directory.
const shownRuns = 3

// Start starts the node's process; it does not wait until it serves.
func (n *Node) Start() {
	n.t.Helper()
	if n.cluster.Net != nil {
		testtool.Eventually(n.t, time.Minute, func() error { return n.cluster.Net.Up(n.Name) }) // an outgoing connection may hold the port
	}
	if err := os.RemoveAll(n.journal()); err != nil { // only a kill loses directory operations
		n.t.Fatal(err)
	}
	n.run++
	cmd := n.command()
	cmd.Env = append(os.Environ(), "GORACE=halt_on_error=1", "GOTRACEBACK=all", "BARNABAS_STRIKE="+n.faultFile())
	if n.cluster.Apart {
		platform.OwnGroup(cmd)
	}
	proc, err := testtool.StartIn(n.dir, fmt.Sprintf("run-%d", n.run), cmd)
	if err != nil {
		n.t.Fatal(err)
	}
	n.proc, n.shouldRun = proc, true
	run := n.run
	n.t.Cleanup(func() {
		if n.t.Failed() && run > n.run-shownRuns {
			if run == n.run && n.Ended() {
				n.t.Logf("node %d exited unexpectedly: %v", n.ID, cmd.ProcessState)
			}
			n.t.Logf("node %d, run %s: end of its log:\n%s", n.ID, proc.Name, proc.Tail(40))
		}
		proc.Kill()
		if how := crashExcerpt(proc.Log); how != "" {
			n.t.Errorf("node %d panicked or raced in %s:\n%s", n.ID, proc.Name, how)
		}
	})
}

// crashExcerpt returns the panic or race report in a log, if any. Goroutine stacks follow it, so
// the log's tail would miss it.
func crashExcerpt(file string) string {
	log, _ := os.ReadFile(file) // a test may have removed the node's folder
	for _, sign := range []string{"\npanic: ", "\nfatal error: ", "DATA RACE"} {
		if _, rest, found := strings.Cut("\n"+string(log), sign); found {
			return fmt.Sprintf("%s%.8000s", sign, rest)
		}
	}
	return ""
}

func (n *Node) faultFile() string { return filepath.Join(n.dir, "orders") }

// Strike sets the faults injected inside the node, in the syntax of internal/faultinject. "" clears
// them.
func (n *Node) Strike(orders string) {
	n.t.Helper()
	if err := os.WriteFile(n.faultFile(), []byte(orders), 0o644); err != nil {
		n.t.Fatal(err)
	}
}

// Init bootstraps a cluster on this running, empty node, and configures all nodes with the join
// token.
func (n *Node) Init() {
	n.t.Helper()
	var resp *http.Response
	testtool.Eventually(n.t, StartLimit, func() (err error) {
		resp, err = http.Post("http://"+n.Admin+"/v1/cluster/init", "", nil) // retried only until the port is open
		return err
	})
	defer resp.Body.Close()
	var begun struct{ Token, Unready string }
	body, err := io.ReadAll(resp.Body)
	if err = errors.Join(err, json.Unmarshal(body, &begun)); err != nil || resp.StatusCode != http.StatusOK {
		n.t.Fatalf("cluster init on node %d: %s %v", n.ID, body, err)
	}
	if begun.Unready == "" && n.keys["process.roles"] != "controller" {
		conn, err := net.Dial("tcp", n.Kafka)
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
	resp, err := http.Post("http://"+n.Admin+"/v1/cluster/token", "", nil)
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
		resp, err := http.Get("http://" + n.Admin + "/v1/status")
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
		out, err := exec.Command(Binary(t, false), "cluster", "status", "-o", "json", "-b", c.Bootstrap()).Output()
		if err != nil {
			return err
		}
		var s struct {
			Brokers []struct {
				ID    int
				Votes bool
			}
		}
		if err := json.Unmarshal(out, &s); err != nil {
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
	if err := os.RemoveAll(n.Property("log.dirs")); err != nil {
		n.t.Fatal(err)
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
	for _, k := range []string{"barnabas.cluster.id", "barnabas.voters", "barnabas.cluster.secret"} {
		delete(n.keys, k)
	}
	n.Configure(map[string]string{"barnabas.directory.id": proxy.Successor(n.Property("barnabas.directory.id")), "barnabas.replace": "true",
		"barnabas.join": through.Property("cluster.advertised.listener"), "barnabas.token": token})
}

// Property returns a key of the node's properties file.
func (n *Node) Property(key string) string { return n.keys[key] }

// Kill sends SIGKILL and waits for the exit. With Options.Struck, unsynced directory operations may
// be undone.
func (n *Node) Kill() {
	meant := n.shouldRun
	n.shouldRun = false
	n.proc.Kill()
	if n.cluster.Net != nil {
		n.cluster.Net.Down(n.Name)
	}
	if meant { // after Stop, preserve any changes that the test made to the files
		n.undoUnsyncedDirOps()
	}
}

// javaTerminated is the exit code of a JVM that shut down cleanly on SIGTERM.
const javaTerminated = 128 + int(syscall.SIGTERM)

// Stop sends SIGTERM and fails the test unless the node shuts down cleanly.
func (n *Node) Stop() {
	n.t.Helper()
	n.shouldRun = false
	err := n.proc.Stop(time.Minute)
	if exit := (*exec.ExitError)(nil); err != nil && !(errors.As(err, &exit) && exit.ExitCode() == javaTerminated) {
		n.t.Errorf("node %d did not shut down cleanly: %v", n.ID, err)
	}
	if n.cluster.Net != nil {
		n.cluster.Net.Down(n.Name)
	}
}

// Pause freezes the node with SIGSTOP; Resume thaws it.
func (n *Node) Pause() { n.signal(syscall.SIGSTOP) }

// Resume thaws a node after Pause.
func (n *Node) Resume() { n.signal(syscall.SIGCONT) }

func (n *Node) signal(s syscall.Signal) {
	n.t.Helper()
	if err := n.proc.Signal(s); err != nil {
		n.t.Fatalf("node %d: %v: %v", n.ID, s, err)
	}
}

// Alive reports whether the node's process runs.
func (n *Node) Alive() bool { return n.proc != nil && n.proc.Alive() }

// Ended reports whether the process exited unexpectedly.
func (n *Node) Ended() bool { return n.shouldRun && !n.Alive() }

// Pid returns the process id of the current run.
func (n *Node) Pid() int { return n.proc.Pid() }

// Log returns the end of the current run's log.
func (n *Node) Log(lines int) string { return n.proc.Tail(lines) }

// LogFile returns the path of the current run's log.
func (n *Node) LogFile() string { return n.proc.Log }

// Logged counts the lines of the current run's log that contain all the texts.
func (n *Node) Logged(texts ...string) int {
	n.t.Helper()
	data, err := os.ReadFile(n.proc.Log)
	if err != nil {
		n.t.Fatal(err)
	}
	lines := 0
	for line := range strings.Lines(string(data)) {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
			lines++
		}
	}
	return lines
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
	client, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka), kgo.RequestRetries(0)) // the client's own backoff grows to seconds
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
