package harness

import (
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/base/faultinject"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/server/configload"
)

// Run runs a test whose clusters exist in virtual time, or as processes if BARNABAS_PROCESSES is
// set. The test must reach them through Dial, and must not call t.Run or t.Parallel.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if os.Getenv("BARNABAS_PROCESSES") != "" {
		test(t)
		return
	}
	virtual.Run(t, test)
}

// The ports of a virtual node.
const (
	kafkaPort     = "9092"
	zooKeeperPort = "2181"
	adminPort     = "8080"
	clusterPort   = "7946"
)

// dialTimeout is franz-go's default, which a custom dialer replaces.
const dialTimeout = 10 * time.Second

// Dial connects to a port of any cluster, virtual or not. It has the signature that kgo.Dialer and
// http.Transport expect.
func Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return dial(ctx, network, addr, strings.HasSuffix(addr, ":"+kafkaPort))
}

// DialTimeout is Dial with the signature of net.DialTimeout, which zk.WithDialer expects.
func DialTimeout(network, addr string, limit time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return Dial(ctx, network, addr)
}

// dial uses the links of the end "client" in a virtual cluster if asClient is set.
func dial(ctx context.Context, network, addr string, asClient bool) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	switch w := virtual.At(addr); {
	case w == nil:
		return new(net.Dialer).DialContext(ctx, network, addr)
	case asClient:
		return w.Clients.Dial(ctx, addr)
	default:
		return w.Operator.Dial(ctx, addr)
	}
}

// reach returns the options with which a client finds the brokers. Real brokers get no dialer,
// because franz-go refuses one beside DialTLSConfig.
func reach(brokers ...string) []kgo.Opt {
	if len(brokers) > 0 && virtual.At(brokers[0]) != nil {
		return []kgo.Opt{kgo.SeedBrokers(brokers...), kgo.Dialer(Dial)}
	}
	return []kgo.Opt{kgo.SeedBrokers(brokers...)}
}

// HTTP is a client for the admin port of any cluster. It keeps no connections, which could outlive
// a bubble.
var HTTP = &http.Client{Transport: &http.Transport{DialContext: Dial, DisableKeepAlives: true}}

// Machine returns the node's virtual machine, or nil if the node is a process.
func (n *Node) Machine() *virtual.Machine {
	h, _ := n.host.(virtualHost)
	return h.Machine
}

// placeInWorld gives each node a machine, and returns the nodes' addresses.
func (c *Cluster) placeInWorld(t testing.TB, w *virtual.World, o Options) (all []addresses) {
	t.Helper()
	if o.Binary != "" || o.Race || o.Files != 0 || o.FirstPort != 0 {
		t.Fatal("the options Binary, Race, Files and FirstPort need processes: do not use harness.Run")
	}
	c.Links = virtualLinks{w, c}
	for _, n := range c.Nodes {
		m := w.NewMachine()
		n.host = virtualHost{Machine: m, node: n, losesWrites: o.Struck}
		at := func(port string) string { return net.JoinHostPort(m.Addr.String(), port) }
		all = append(all, addresses{at(kafkaPort), at(kafkaPort), at(zooKeeperPort), at(adminPort), at(clusterPort), at(clusterPort)})
	}
	return all
}

// virtualHost runs a node in virtual time. Its configuration and its log are real files.
type virtualHost struct {
	*virtual.Machine
	node        *Node
	losesWrites bool
}

func (h virtualHost) start(logFile string) (process, error) {
	if err := h.Mount(h.node.LogDirs()); err != nil {
		return nil, err
	}
	log, err := os.Create(logFile)
	if err != nil {
		return nil, err
	}
	flags := pflag.NewFlagSet("server", pflag.ContinueOnError)
	configload.AddFlags(flags)
	cfg, err := configload.Sources{File: h.node.Config, Flags: flags}.Load()
	// An invalid configuration is passed on, so that the node fails as a real process would.
	return h.Start(cfg, err, log), nil
}

func (h virtualHost) kill() {
	if h.losesWrites {
		h.Process().KillAndLoseWrites()
	} else {
		h.Process().Kill()
	}
}

func (h virtualHost) exited() {}

func (h virtualHost) inject(faults string) error {
	h.Inject(faultinject.Parse(faults))
	return nil
}

func (h virtualHost) files() vfs.FS {
	if err := h.Mount(h.node.LogDirs()); err != nil {
		h.node.t.Fatal(err)
	}
	return h.FS()
}

// RealCopy returns a real directory with the content of one of the node's directories, for code
// that opens files itself. For a process that is the directory itself. Do not write to it.
func (n *Node) RealCopy(dir string) string {
	n.t.Helper()
	if n.Machine() == nil {
		return dir
	}
	to := filepath.Join(testtool.Folder(n.t), filepath.Base(dir))
	if err := copyOut(n.FS(), dir, to); err != nil {
		n.t.Fatal(err)
	}
	return to
}

func copyOut(from vfs.FS, name, to string) error {
	info, err := from.Stat(name)
	if err != nil {
		return err
	}
	if !info.IsDir {
		content, err := vfs.ReadFile(from, name)
		if err != nil {
			return err
		}
		return os.WriteFile(to, content, 0o600)
	}
	children, err := from.ReadDir(name)
	if err == nil {
		err = os.Mkdir(to, 0o700)
	}
	for i := 0; err == nil && i < len(children); i++ {
		err = copyOut(from, filepath.Join(name, children[i]), filepath.Join(to, children[i]))
	}
	return err
}

// Listen opens a free port on the node's host as another program would, until the test ends.
func (n *Node) Listen() net.Listener {
	n.t.Helper()
	network := machine.TCP()
	if m := n.Machine(); m != nil {
		network = m.Host.Start()
	}
	host, _, _ := strings.Cut(n.Kafka, ":")
	l, err := network.Listen(host + ":0")
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { l.Close() })
	return l
}
