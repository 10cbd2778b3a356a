// Package devcluster implements `barnabas dev`: Run starts one or three local brokers as child
// processes, as specified by Config, and describes them in a Cluster.
//
// One directory holds all state: dev.json (IDs and ports), <n>/barnabas.properties, <n>/data,
// <n>/barnabas.log, objects (the object store) and, while the cluster is up, cluster.json. The
// cluster and directory IDs are generated before the first start, so that all nodes bootstrap the
// same quorum. File locks allow one Run per directory and serialize updates of cluster.json.
//
// Run signals only its own children and waits for them to exit. It does not restart a child; the
// user can, with `barnabas server --config <n>/barnabas.properties`.
package devcluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
)

// Config specifies a local cluster. Node n listens on each base port + n - 1. A port of 0 selects
// the existing directory's value, or the default (Kafka 9092, ZooKeeper 2181, admin 8080, cluster
// 7946).
type Config struct {
	Dir                                           string
	Nodes                                         int // 1 or 3; 0: the existing cluster's size, or 1
	KafkaPort, ZooKeeperPort, AdminPort, PeerPort int
	Listen, Advertise                             string        // hosts of the client ports in this run; empty: loopback
	Set                                           []string      // key=value for all nodes, in this run
	NoObjectStore                                 bool          // create the cluster without backups and tiered topics
	Executable                                    string        // the barnabas binary
	ReadyTimeout                                  time.Duration // how long the nodes may take to become ready; 0: one minute
	StopTimeout                                   time.Duration // how long a node may take to stop before it is killed; 0: 20 s
	Log                                           *slog.Logger  // receives node lifecycle events
}

// Cluster is cluster.json.
type Cluster struct {
	Nodes []Node `json:"nodes"`
}

// Node is one broker process. Addresses are host:port, Config an absolute path.
type Node struct {
	ID        int    `json:"id"`
	PID       int    `json:"pid"`
	Kafka     string `json:"kafka"`
	ZooKeeper string `json:"zookeeper"`
	Admin     string `json:"admin"`
	Config    string `json:"config"`
}

// ErrNoBrokers is returned on platforms that support only the client commands.
var ErrNoBrokers = errors.New("brokers run only on Linux and macOS; on this system, connect to one with the other commands and -b host:9092")

// Run prepares the directory, starts the nodes, waits until all are ready, writes cluster.json and
// calls ready. It returns when ctx has ended and every child has stopped. It fails, leaving nothing
// running, if the directory holds unrelated files or is in use, a port is taken, or a node does not
// become ready.
func Run(ctx context.Context, c Config, ready func(Cluster)) error {
	if !platform.Brokers {
		return ErrNoBrokers
	}
	c, err := c.withDefaults()
	if err != nil {
		return err
	}
	dir, err := open(c)
	if err != nil {
		return err
	}
	defer dir.close()
	if err := dir.portsFree(); err != nil {
		return err
	}
	if err := os.Remove(dir.clusterFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s, err := start(c, dir)
	if err != nil {
		return err
	}
	if err := s.waitReady(ctx); err != nil {
		s.stop()
		return err
	}
	cluster := s.cluster()
	if err := writeCluster(dir.path, cluster); err != nil {
		s.stop()
		return err
	}
	s.reportDeaths()
	ready(cluster)
	<-ctx.Done()
	c.Log.Info("stopping ...")
	s.stop()
	return os.Remove(dir.clusterFile())
}

func (c Config) withDefaults() (Config, error) {
	var err error
	if c.Nodes != 0 && c.Nodes != 1 && c.Nodes != 3 {
		return c, fmt.Errorf("%d nodes: a local cluster has 1 or 3", c.Nodes)
	}
	for _, p := range []struct {
		name string
		port int
	}{{"Kafka", c.KafkaPort}, {"ZooKeeper", c.ZooKeeperPort}, {"admin", c.AdminPort}, {"cluster", c.PeerPort}} {
		if p.port < 0 || p.port > 65533 {
			return c, fmt.Errorf("the first %s port is %d: use 1 to 65533", p.name, p.port)
		}
	}
	if err := CheckHosts(c.Listen, c.Advertise); err != nil {
		return c, err
	}
	if c.Dir, err = filepath.Abs(c.Dir); err != nil {
		return c, err
	}
	if strings.ContainsAny(c.Dir, ",\\\n") || strings.Contains(c.Dir, "${") {
		return c, fmt.Errorf("the directory %q has a comma, a backslash or ${ in its path: use another", c.Dir)
	}
	if c.Executable == "" {
		if c.Executable, err = os.Executable(); err != nil {
			return c, err
		}
	}
	c.ReadyTimeout = cmp.Or(c.ReadyTimeout, time.Minute)
	c.StopTimeout = cmp.Or(c.StopTimeout, 20*time.Second)
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c, nil
}

// portsFree returns an error that lists every needed port that is already in use.
func (d *directory) portsFree() error {
	var taken []string
	for _, n := range d.manifest.Nodes {
		for _, p := range n.ports() {
			host := d.manifest.Hosts.bound()
			if p.port == n.Peer {
				host = loopback
			}
			l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(p.port)))
			if dns := (*net.DNSError)(nil); errors.Is(err, syscall.EADDRNOTAVAIL) || errors.As(err, &dns) {
				return fmt.Errorf("--listen %s is not an address of this machine: %w", host, err)
			}
			if err != nil {
				taken = append(taken, fmt.Sprintf("port %d (%s of node %d): %v", p.port, p.name, n.ID, err))
				continue
			}
			if err := l.Close(); err != nil {
				return err
			}
		}
	}
	if taken == nil {
		return nil
	}
	return fmt.Errorf("cannot listen on\n  %s\nStop the process that uses the port, such as a node that you restarted "+
		"yourself, or choose other ports with --kafka-port, --zk-port, --admin-port, --cluster-port and a new --dir",
		strings.Join(taken, "\n  "))
}

// Read returns the cluster.json of a directory.
func Read(dir string) (Cluster, error) {
	var c Cluster
	text, err := os.ReadFile(filepath.Join(dir, clusterName))
	if err != nil {
		return c, err
	}
	if err := json.Unmarshal(text, &c); err != nil {
		return c, fmt.Errorf("%s is not a valid cluster.json: %w", filepath.Join(dir, clusterName), err)
	}
	return c, nil
}

// Announce records the PID of the node that uses configFile in its cluster's cluster.json. It does
// nothing if the server is not part of a local cluster: cluster.json is absent or does not list
// configFile.
func Announce(configFile string, pid int) error {
	if configFile == "" {
		return nil
	}
	file, err := filepath.Abs(configFile)
	if err != nil {
		return err
	}
	dir := filepath.Dir(filepath.Dir(file))
	if _, err := os.Stat(filepath.Join(dir, clusterName)); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	unlock, err := lock(filepath.Join(dir, clusterLock), true)
	if err != nil {
		return err
	}
	defer unlock()
	c, err := Read(dir)
	if err != nil {
		return err
	}
	for i := range c.Nodes {
		if c.Nodes[i].Config == file && c.Nodes[i].PID != pid {
			c.Nodes[i].PID = pid
			return replace(filepath.Join(dir, clusterName), c, 0o644)
		}
	}
	return nil
}

// writeCluster writes cluster.json under its lock.
func writeCluster(dir string, c Cluster) error {
	unlock, err := lock(filepath.Join(dir, clusterLock), true)
	if err != nil {
		return err
	}
	defer unlock()
	return replace(filepath.Join(dir, clusterName), c, 0o644)
}
