package harness

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/proxy"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// placeOnLoopback makes each node a process, and returns the nodes' addresses.
func (c *Cluster) placeOnLoopback(t testing.TB, o Options, directories []string) (all []addresses) {
	t.Helper()
	var binary string
	switch {
	case o.Binary != "":
		binary = o.Binary
	case o.Struck:
		binary = StruckBinary(t)
	default:
		binary = Binary(t, o.Race)
	}
	names := map[string]string{}
	for i, n := range c.Nodes {
		names[directories[i]] = n.Name
	}
	first := choosePorts(t, o.FirstPort, 4*o.Nodes)
	if o.Proxied {
		c.Net = proxy.New()
		c.Links = c.Net
		t.Cleanup(c.Net.Close)
	}
	for i, n := range c.Nodes {
		port := func(kind int) string { return fmt.Sprintf("127.0.0.1:%d", first+kind*o.Nodes+i) }
		at := addresses{port(0), port(0), port(1), port(2), port(3), port(3)}
		if o.Proxied {
			at.advertisedCluster = c.link(t, "cluster", n.Name, at.cluster, proxy.ClusterPeer(names))
			at.advertisedKafka = c.link(t, "kafka", n.Name, at.kafka, proxy.Always(clientEnd))
			c.Net.ForwardRefusals("kafka", n.Name)
		}
		all = append(all, at)
		n.host = &processHost{node: n, openFiles: o.Files}
		n.Use(binary)
	}
	return all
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

// link starts a proxy in front of a node's listener at target, and returns the proxy's address. identify names
// the end from which a connection comes.
func (c *Cluster) link(t testing.TB, kind, name, target string, identify proxy.Identify) string {
	t.Helper()
	addr, err := c.Net.Add(kind, name, target, identify)
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// processHost runs a node as a process of this machine.
type processHost struct {
	node      *Node
	command   func() *exec.Cmd
	openFiles int // 0 inherits the test's limit
	latest    *testtool.Process
}

func (h *processHost) start(logFile string) (_ process, err error) {
	n := h.node
	if n.cluster.Net != nil {
		testtool.Eventually(n.t, time.Minute, func() error { return n.cluster.Net.Up(n.Name) }) // an outgoing connection may hold the port
	}
	if err := os.RemoveAll(h.journal()); err != nil { // only a kill loses directory operations
		return nil, err
	}
	cmd := h.command()
	cmd.Env = append(os.Environ(), "GORACE=halt_on_error=1", "GOTRACEBACK=all", "BARNABAS_STRIKE="+h.faultFile())
	if n.cluster.Apart {
		platform.OwnGroup(cmd)
	}
	h.latest, err = testtool.StartIn(filepath.Dir(logFile), strings.TrimSuffix(filepath.Base(logFile), ".log"), cmd)
	return h.latest, err
}

func (h *processHost) kill() {
	h.latest.Kill()
	h.exited()
	h.undoUnsyncedDirOps()
}

func (h *processHost) exited() {
	if links := h.node.cluster.Net; links != nil {
		links.Down(h.node.Name)
	}
}

// faultFile returns the path of the file from which a binary with fault injection reads its faults.
func (h *processHost) faultFile() string { return filepath.Join(h.node.dir, "orders") }

func (h *processHost) inject(faults string) error {
	return os.WriteFile(h.faultFile(), []byte(faults), 0o644)
}

func (*processHost) files() vfs.FS { return vfs.OS() }

// journal returns the path where a fault injection binary records its unsynced directory
// operations.
func (h *processHost) journal() string { return h.faultFile() + vfs.JournalSuffix }

// undoUnsyncedDirOps completes the simulated power failure after a kill. Half the time it undoes
// every eligible operation, otherwise a random subset. They are listed next to the run's log.
func (h *processHost) undoUnsyncedDirOps() {
	rng := rand.New(rand.NewPCG(rand.Uint64(), 0))
	undone, err := vfs.LoseNames(h.journal(), rng, []float64{0, 0.5}[rng.IntN(2)])
	if err == nil && len(undone) > 0 {
		err = os.WriteFile(filepath.Join(h.node.dir, h.latest.Name+".undone"), []byte(strings.Join(undone, "\n")+"\n"), 0o644)
	}
	if err != nil {
		h.node.t.Errorf("the power cut of node %d: %v", h.node.ID, err)
	}
}
