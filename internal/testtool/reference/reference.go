// Package reference runs Apache ZooKeeper and Apache Kafka as reference implementations for tests.
// Server is a single process, and Cluster a restartable Kafka cluster with ZooKeeper. They use the
// jars from `make tools`, listen on free loopback ports, and are killed when their test ends. For
// tests and benchmarks only; ServerJVM chooses the JVM options for each.
package reference

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// startLimit is the startup timeout of a JVM, allowing for a busy machine.
const startLimit = 90 * time.Second

// Server is one real server.
type Server struct {
	*testtool.Process
	Addr string // host:port for clients
	Dir  string // its data

	jars  testtool.Tool // of a ZooKeeper
	kraft bool
}

// ZooKeeper starts a stand-alone ZooKeeper 3.9.5 and returns when it serves. Tick time 2 s, as
// barnabas has; four-letter words are all allowed. Extra lines are added to its zoo.cfg.
func ZooKeeper(t testing.TB, extra ...string) *Server {
	t.Helper()
	return ZooKeeperOf(t, testtool.ZooKeeper395, extra...)
}

// ZooKeeperOf is like ZooKeeper, but runs the version in jars, such as one bundled with Kafka.
func ZooKeeperOf(t testing.TB, jars testtool.Tool, extra ...string) *Server {
	t.Helper()
	dir, port := testtool.Folder(t), testtool.FreePort(t)
	config := append([]string{
		"dataDir=" + filepath.Join(dir, "data"),
		"clientPortAddress=127.0.0.1",
		fmt.Sprintf("clientPort=%d", port),
		"tickTime=2000", "initLimit=10", "syncLimit=5", "maxClientCnxns=0",
		"admin.enableServer=false", "4lw.commands.whitelist=*",
	}, extra...)
	write(t, dir, "zoo.cfg", config)
	s := &Server{Addr: fmt.Sprintf("127.0.0.1:%d", port), Dir: dir, jars: jars}
	s.StartZooKeeper(t)
	return s
}

// StartZooKeeper restarts a stopped ZooKeeper with its existing data.
func (s *Server) StartZooKeeper(t testing.TB) {
	t.Helper()
	cmd := testtool.JavaCommand(context.Background(), t, s.jars,
		"org.apache.zookeeper.server.quorum.QuorumPeerMain", filepath.Join(s.Dir, "zoo.cfg"))
	s.Process = testtool.Start(t, "zookeeper", ServerJVM(t, cmd))
	s.await(t, zooKeeperServes)
}

// zooKeeperServes checks that the server accepts sessions. "ruok" succeeds before it does.
func zooKeeperServes(conn net.Conn) error {
	if _, err := conn.Write([]byte("srvr")); err != nil {
		return err
	}
	if response, err := io.ReadAll(conn); !strings.Contains(string(response), "Mode:") {
		return fmt.Errorf("response to srvr: %q, %v", response, err)
	}
	return nil
}

// DialZooKeeper is a dialer for clients that reconnect while a ZooKeeper restarts. It connects only
// once the server accepts sessions. ZooKeeper 3.9.5 neither answers nor closes a connection that
// arrives before its database exists, and go-zookeeper then waits for almost seven session timeouts.
func DialZooKeeper(network, addr string, timeout time.Duration) (net.Conn, error) {
	probe, err := net.DialTimeout(network, addr, timeout)
	if err != nil {
		return nil, err
	}
	defer probe.Close()
	if err := probe.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return nil, err
	}
	if err := zooKeeperServes(probe); err != nil {
		return nil, err
	}
	return net.DialTimeout(network, addr, timeout)
}

// Kafka starts one broker of testtool.Kafka082 or testtool.Kafka111 with id 0 on the ZooKeeper
// given (host:port, with or without chroot) and waits until it appears in Metadata. Extra lines are
// added to its server.properties.
func Kafka(t testing.TB, version testtool.Tool, zookeeper string, extra ...string) *Server {
	t.Helper()
	dir, port := testtool.Folder(t), testtool.FreePort(t)
	config := []string{
		"broker.id=0", "log.dirs=" + filepath.Join(dir, "data"), "zookeeper.connect=" + zookeeper,
		"zookeeper.connection.timeout.ms=60000", "zookeeper.session.timeout.ms=40000", "offsets.topic.num.partitions=1",
		"offsets.topic.replication.factor=1", "delete.topic.enable=true", "controlled.shutdown.enable=false",
		"log.retention.hours=2147483647", // never delete test records with old timestamps
	}
	if version == testtool.Kafka082 {
		config = append(config, "host.name=127.0.0.1", fmt.Sprintf("port=%d", port))
	} else {
		config = append(config, fmt.Sprintf("listeners=PLAINTEXT://127.0.0.1:%d", port), "group.initial.rebalance.delay.ms=0",
			"transaction.state.log.num.partitions=1", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1")
	}
	file := write(t, dir, "server.properties", append(config, extra...))
	cmd := ServerJVM(t, testtool.JavaCommand(context.Background(), t, version, "kafka.Kafka", file))
	s := &Server{Process: testtool.Start(t, string(version), cmd), Addr: fmt.Sprintf("127.0.0.1:%d", port), Dir: dir}
	s.await(t, func(conn net.Conn) error {
		brokers, err := metadata(conn)
		// In 0.8.2, metadata lists no brokers until the first topic exists.
		if err == nil && brokers == 0 && version != testtool.Kafka082 {
			err = fmt.Errorf("metadata names no broker yet")
		}
		return err
	})
	return s
}

// Kafka44 starts one Apache Kafka 4.4 in KRaft mode, broker and controller in one process, and
// returns when it serves.
func Kafka44(t testing.TB, extra ...string) *Server {
	t.Helper()
	// With the defaults, a JVM pause of 9 s fences the broker, and one of 5 s fails coordinator writes.
	timeouts := []string{"broker.session.timeout.ms=120000", "offsets.commit.timeout.ms=60000", "share.coordinator.write.timeout.ms=60000"}
	s := Kafka44Nodes(t, 1, append(timeouts, extra...)...)[0]
	s.AwaitMetadata(t) // the broker may listen before its own metadata shows it as unfenced
	return s
}

// Kafka44Nodes starts a KRaft cluster with node IDs from 1 and waits until all nodes listen. The
// internal topics for offsets, transactions and share groups are replicated to every node.
func Kafka44Nodes(t testing.TB, nodes int, extra ...string) []*Server {
	t.Helper()
	all := make([]*Server, nodes)
	for i, home := range FormatKafka44(t, nodes, extra...) {
		all[i] = &Server{Process: testtool.Start(t, fmt.Sprint("kafka-4.4-", i+1), home.Command(t)), Addr: home.Addr, Dir: home.Dir, kraft: true}
	}
	for _, s := range all {
		s.await(t, func(net.Conn) error { return nil })
	}
	return all
}

// Home is a formatted Kafka 4.4 node, for callers that manage its process themselves.
type Home struct {
	Addr   string // host:port for clients
	Dir    string
	Config string // its server.properties
}

// FormatKafka44 configures and formats the nodes of a cluster in one directory, without starting
// them.
func FormatKafka44(t testing.TB, nodes int, extra ...string) []Home {
	t.Helper()
	ports := testtool.FreePorts(t, 2*nodes)
	var voters []string
	for i := range nodes {
		voters = append(voters, fmt.Sprintf("%d@127.0.0.1:%d", i+1, ports+nodes+i))
	}
	all, parent := make([]Home, nodes), testtool.Folder(t)
	for i := range all {
		dir := filepath.Join(parent, fmt.Sprint(i+1))
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		file := write(t, dir, "server.properties", append([]string{
			"process.roles=broker,controller", fmt.Sprintf("node.id=%d", i+1), "log.dirs=" + filepath.Join(dir, "data"),
			fmt.Sprintf("listeners=PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%d", ports+i, ports+nodes+i),
			fmt.Sprintf("advertised.listeners=PLAINTEXT://127.0.0.1:%d", ports+i),
			"controller.quorum.voters=" + strings.Join(voters, ","), "controller.listener.names=CONTROLLER",
			"offsets.topic.num.partitions=1", fmt.Sprintf("offsets.topic.replication.factor=%d", nodes),
			"transaction.state.log.num.partitions=1", fmt.Sprintf("transaction.state.log.replication.factor=%d", nodes), "transaction.state.log.min.isr=1",
			"share.coordinator.state.topic.num.partitions=1",
			fmt.Sprintf("share.coordinator.state.topic.replication.factor=%d", nodes),
			"share.coordinator.state.topic.min.isr=1",
			"group.initial.rebalance.delay.ms=0", "log.retention.hours=2147483647",
		}, extra...))
		format := testtool.Start(t, "format", testtool.JavaCommand(context.Background(), t, testtool.Kafka44,
			"kafka.tools.StorageTool", "format", "-t", "AAAAAAAAAAAAAAAAAAAAAQ", "-c", file))
		if err := format.WaitFor(startLimit); err != nil {
			t.Fatalf("format: %v", err)
		}
		all[i] = Home{Addr: fmt.Sprintf("127.0.0.1:%d", ports+i), Dir: dir, Config: file}
	}
	return all
}

// Command runs the node, with the memory that Kafka's own start script gives it.
func (h Home) Command(t testing.TB) *exec.Cmd {
	t.Helper()
	cmd := testtool.JavaCommand(context.Background(), t, testtool.Kafka44, "kafka.Kafka", h.Config)
	cmd.Args = slices.Insert(cmd.Args, slices.Index(cmd.Args, "-cp"), "-Xmx1g")
	return ServerJVM(t, cmd)
}

func write(t testing.TB, dir, name string, lines []string) string {
	t.Helper()
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

// await returns when ask succeeds on a fresh connection.
func (s *Server) await(t testing.TB, ask func(net.Conn) error) {
	t.Helper()
	testtool.Eventually(t, startLimit, func() error {
		if !s.Alive() {
			t.Fatalf("%s exited during startup; see %s", s.Name, s.Log)
		}
		conn, err := net.DialTimeout("tcp", s.Addr, time.Second)
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
		return ask(conn)
	})
}

// metadata sends Metadata v0 and returns the number of brokers in the response.
func metadata(conn net.Conn) (brokers int, err error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{}
	response, err := roundTrip[*kmsg.MetadataResponse](conn, request)
	return len(response.Brokers), err
}
