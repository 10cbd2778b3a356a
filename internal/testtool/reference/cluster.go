package reference

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Release is a version of Apache Kafka that runs with ZooKeeper.
type Release string

var releases = []Release{"0.8.2.2", "0.9.0.1", "0.10.2.2", "1.1.1", "2.8.2", "3.5.2", "3.9.1"}

// AtLeast reports whether r is the given release or a later one.
func (r Release) AtLeast(other Release) bool {
	return slices.Index(releases, r) >= slices.Index(releases, other)
}

// Command runs a class of the release, or of the ZooKeeper that it ships with.
func (r Release) Command(t testing.TB, class string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := testtool.JavaCommand(context.Background(), t, testtool.Tool("kafka-"+r), class, args...)
	if !r.AtLeast("1.1.1") { // these use classes that Java 11 removed
		cmd.Path = filepath.Join(testtool.Dir(t), "java-8", "bin", "java")
		cmd.Args[0] = cmd.Path
	}
	if r.AtLeast("2.8.2") { // these bring no logging backend
		jars, _ := filepath.Glob(filepath.Join(testtool.Need(t, testtool.Kafka111), "*log4j*.jar")) // the pattern is valid
		jars = append(jars, filepath.Join(testtool.Root(t), "internal", "testtool", "logging", "log4j1"))
		cmd.Args[slices.Index(cmd.Args, "-cp")+1] += ":" + strings.Join(jars, ":")
	}
	return cmd
}

// Layout describes a cluster of Kafka with ZooKeeper.
type Layout struct {
	Release    Release
	Brokers    int
	ZooKeepers int      // size of the ensemble; 0 means 1
	Separate   bool     // ZooKeeper has hosts of its own; otherwise it shares those of the first brokers
	LogDirs    int      // per broker; 0 means 1
	Chroot     string   // such as /kafka; the caller creates it
	Zxid       int64    // ZooKeeper starts above it
	Dir        string   // a temporary directory when empty
	JVM        []string // additional options for the brokers
	// Properties returns additional lines of a broker's server.properties.
	Properties func(*Host) []string

	ZooKeeperJars   string   // the directory of a ZooKeeper to run instead of the one that Release ships with
	ZooKeeperConfig []string // additional lines of zoo.cfg, which override earlier ones
}

// Ports are the same on every host of a cluster.
type Ports struct{ Kafka, Secure, ZooKeeper, Cluster, Admin, peer, election int }

// Host stands for one machine. It has its own loopback address and directory.
type Host struct {
	ID    int // the broker id, if it runs a broker
	IP    string
	Ports Ports
	Dir   string

	Config  string // server.properties; empty without a broker
	LogDirs []string
	Kafka   *testtool.Process

	ZooConfig string // zoo.cfg; empty without ZooKeeper
	ZooData   string
	ZooKeeper *testtool.Process
}

// Addr returns the address of a port of the host.
func (h *Host) Addr(port int) string { return fmt.Sprintf("%s:%d", h.IP, port) }

// Cluster is a real cluster that can be stopped and started again with its data.
type Cluster struct {
	Release                  Release
	Dir, Chroot              string
	Hosts, Brokers, Ensemble []*Host

	t             testing.TB
	jvm           []string
	zooKeeperJars string
}

// NewCluster writes the configuration files of a cluster and starts nothing.
func NewCluster(t testing.TB, l Layout) *Cluster {
	t.Helper()
	probe, err := net.Listen("tcp", "127.0.0.11:0")
	if err != nil {
		t.Skipf("needs the loopback addresses 127.0.0.11 to 127.0.0.19, which Linux has by default: %v", err)
	}
	probe.Close()
	c := &Cluster{Release: l.Release, Dir: l.Dir, Chroot: l.Chroot, t: t, jvm: l.JVM, zooKeeperJars: l.ZooKeeperJars}
	if c.Dir == "" {
		c.Dir = testtool.Folder(t)
	}
	first := 0
	if l.Separate {
		first = l.Brokers
	}
	end, p := first+max(l.ZooKeepers, 1), testtool.FreePorts(t, 7)
	for i := range max(l.Brokers, end) {
		c.Hosts = append(c.Hosts, &Host{ID: i, IP: fmt.Sprint("127.0.0.", 11+i), Dir: c.mkdir(c.Dir, fmt.Sprint("host", i)),
			Ports: Ports{p, p + 1, p + 2, p + 3, p + 4, p + 5, p + 6}})
	}
	c.Brokers, c.Ensemble = c.Hosts[:l.Brokers:l.Brokers], c.Hosts[first:end:end]
	for _, h := range c.Ensemble {
		c.configureZooKeeper(h, l)
	}
	for _, h := range c.Brokers {
		c.configureBroker(h, l)
	}
	return c
}

func (c *Cluster) mkdir(elem ...string) string {
	dir := filepath.Join(elem...)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		c.t.Fatal(err)
	}
	return dir
}

func (c *Cluster) configureZooKeeper(h *Host, l Layout) {
	h.ZooData = c.mkdir(h.Dir, "zookeeper")
	lines := []string{"dataDir=" + h.ZooData, "clientPortAddress=" + h.IP, fmt.Sprint("clientPort=", h.Ports.ZooKeeper),
		"tickTime=2000", "initLimit=30", "syncLimit=15", "maxClientCnxns=0", "preAllocSize=256",
		"admin.enableServer=false", "4lw.commands.whitelist=*"}
	if len(c.Ensemble) > 1 {
		for i, peer := range c.Ensemble {
			lines = append(lines, fmt.Sprintf("server.%d=%s:%d", i+1, peer.Addr(peer.Ports.peer), peer.Ports.election))
		}
		write(c.t, h.ZooData, "myid", []string{fmt.Sprint(slices.Index(c.Ensemble, h) + 1)})
	}
	h.ZooConfig = write(c.t, h.Dir, "zoo.cfg", append(lines, l.ZooKeeperConfig...))
	if l.Zxid != 0 {
		file := filepath.Join(c.mkdir(h.ZooData, "version-2"), fmt.Sprintf("snapshot.%x", l.Zxid))
		if err := os.WriteFile(file, emptySnapshot(), 0o644); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *Cluster) configureBroker(h *Host, l Layout) {
	for i := range max(l.LogDirs, 1) {
		h.LogDirs = append(h.LogDirs, c.mkdir(h.Dir, fmt.Sprint("disk", i), "kafka-logs"))
	}
	replicas := min(l.Brokers, 3)
	lines := []string{fmt.Sprint("broker.id=", h.ID), "log.dirs=" + strings.Join(h.LogDirs, ","), "zookeeper.connect=" + c.Connect(),
		"zookeeper.connection.timeout.ms=60000", "offsets.topic.num.partitions=3", fmt.Sprint("offsets.topic.replication.factor=", replicas),
		"log.cleaner.enable=true", "log.cleaner.dedupe.buffer.size=4194304", "log.index.size.max.bytes=65536"}
	if c.Release.AtLeast("0.9.0.1") {
		lines = append(lines, "listeners=PLAINTEXT://"+h.Addr(h.Ports.Kafka))
	} else {
		lines = append(lines, "host.name="+h.IP, fmt.Sprint("port=", h.Ports.Kafka))
	}
	if c.Release.AtLeast("1.1.1") {
		lines = append(lines, "group.initial.rebalance.delay.ms=0", "transaction.state.log.num.partitions=3",
			fmt.Sprint("transaction.state.log.replication.factor=", replicas), "transaction.state.log.min.isr=1")
	}
	if l.Properties != nil {
		for _, line := range l.Properties(h) {
			key, _, _ := strings.Cut(line, "=")
			lines = append(slices.DeleteFunc(lines, func(old string) bool { return strings.HasPrefix(old, key+"=") }), line)
		}
	}
	h.Config = write(c.t, h.Dir, "server.properties", lines)
}

// Bootstrap returns the brokers' plaintext addresses.
func (c *Cluster) Bootstrap() (addrs []string) {
	for _, h := range c.Brokers {
		addrs = append(addrs, h.Addr(h.Ports.Kafka))
	}
	return addrs
}

// ZooKeeperAddrs returns the ensemble's client addresses.
func (c *Cluster) ZooKeeperAddrs() (addrs []string) {
	for _, h := range c.Ensemble {
		addrs = append(addrs, h.Addr(h.Ports.ZooKeeper))
	}
	return addrs
}

// Connect returns the value of zookeeper.connect.
func (c *Cluster) Connect() string { return strings.Join(c.ZooKeeperAddrs(), ",") + c.Chroot }

// Start starts a process that appends to dir/name.log and is killed when the test ends.
func (c *Cluster) Start(dir, name string, cmd *exec.Cmd) *testtool.Process {
	c.t.Helper()
	p, err := testtool.StartIn(dir, name, cmd)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(p.Kill)
	return p
}

// StartZooKeeper starts the ensemble and waits until every member serves.
func (c *Cluster) StartZooKeeper() {
	c.t.Helper()
	for _, h := range c.Ensemble {
		h.ZooKeeper = c.Start(h.Dir, "zookeeper", ServerJVM(c.t, c.zooKeeperCommand(h)))
	}
	for _, h := range c.Ensemble {
		(&Server{Process: h.ZooKeeper, Addr: h.Addr(h.Ports.ZooKeeper)}).await(c.t, zooKeeperServes)
	}
}

func (c *Cluster) zooKeeperCommand(h *Host) *exec.Cmd {
	const class = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
	if c.zooKeeperJars == "" {
		return c.Release.Command(c.t, class, h.ZooConfig)
	}
	// The version is unknown, so both logging libraries are configured. They default to DEBUG.
	logging := filepath.Join(testtool.Root(c.t), "internal", "testtool", "logging")
	path := []string{filepath.Join(logging, "new"), filepath.Join(logging, "log4j1"), filepath.Join(c.zooKeeperJars, "*")}
	return exec.Command(testtool.Need(c.t, testtool.Java), "-cp", strings.Join(path, ":"), class, h.ZooConfig)
}

// StopZooKeeper kills the ensemble, as zkServer.sh does.
func (c *Cluster) StopZooKeeper() {
	for _, h := range c.Ensemble {
		h.ZooKeeper.Kill()
	}
}

// StartKafka starts brokers and waits until each responds.
func (c *Cluster) StartKafka(hosts ...*Host) {
	c.t.Helper()
	for _, h := range hosts {
		cmd := ServerJVM(c.t, c.Release.Command(c.t, "kafka.Kafka", h.Config))
		cmd.Args = slices.Insert(cmd.Args, slices.Index(cmd.Args, "-cp"), c.jvm...)
		h.Kafka = c.Start(h.Dir, "kafka", cmd)
	}
	for _, h := range hosts {
		(&Server{Process: h.Kafka, Addr: h.Addr(h.Ports.Kafka)}).await(c.t, func(conn net.Conn) error {
			_, err := metadata(conn)
			return err
		})
	}
}

// AwaitMetadata waits until every broker lists a broker. A starting one lists none before its controller
// has sent it metadata. Kafka 0.8.2 also needs a topic.
func (c *Cluster) AwaitMetadata() {
	c.t.Helper()
	for _, h := range c.Brokers {
		(&Server{Process: h.Kafka, Addr: h.Addr(h.Ports.Kafka)}).await(c.t, func(conn net.Conn) error {
			brokers, err := metadata(conn)
			if err == nil && brokers == 0 {
				return fmt.Errorf("broker %d lists no broker yet", h.ID)
			}
			return err
		})
	}
}

// StopKafka sends a signal to the brokers at once and waits until they have exited.
func (c *Cluster) StopKafka(signal syscall.Signal, hosts ...*Host) {
	c.t.Helper()
	for _, h := range hosts {
		_ = h.Kafka.Signal(signal) // fails only if it has exited
	}
	for _, h := range hosts {
		select {
		case <-h.Kafka.Done():
		case <-time.After(2 * startLimit):
			c.t.Fatalf("broker %d did not exit:\n%s", h.ID, h.Kafka.Tail(30))
		}
	}
}
