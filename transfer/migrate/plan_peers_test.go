package migrate

import (
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// hostWith returns a host that has not begun a migration, with settings that are separated by spaces.
func hostWith(t *testing.T, settings string) *Host {
	t.Helper()
	h := reopenHost(t, t.TempDir())
	h.Properties = settingsOf(settings)
	var err error
	h.Config, err = config.Parse(h.Properties, "localhost")
	noError(t, err)
	return h
}

// inspectionWith is broker 1's view of a cluster in which brokers 0 and 1 hold replicas. hosts has those
// that are registered.
func inspectionWith(hosts map[id.BrokerID]string) *inspection {
	in := inspectionOf(kafkameta.Partition{Replicas: []id.BrokerID{0, 1}})
	in.plan.ClusterID = "c"
	in.plan.Derived = map[string]string{}
	for b, host := range hosts {
		in.cluster.Brokers = append(in.cluster.Brokers, kafkameta.Broker{ID: b, Endpoints: []string{"PLAINTEXT://" + host + ":9092"}})
	}
	return in
}

func TestPlanRefusesSettingsThatFormAnotherCluster(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*config.Config)
		blocker string
	}{
		"join":             {func(c *config.Config) { c.Join = []string{"127.0.0.1:7946"} }, "conflict with the migration"},
		"other cluster ID": {func(c *config.Config) { c.ClusterID = "other" }, "conflict with the migration"},
		"same cluster ID":  {func(c *config.Config) { c.ClusterID = "c" }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := hostWith(t, "listeners=PLAINTEXT://127.0.0.12:9092 admin.port=-1")
			c.change(&h.Config)
			in := inspectionWith(map[id.BrokerID]string{0: "127.0.0.11", 1: "127.0.0.12"})
			noError(t, h.newPlanner().planNode(t.Context(), in, &zkclient.Tree{Live: true}))
			expectFindings(t, blockersOf(in.findings), c.blocker)
		})
	}
}

func TestSecretIsNeededBetweenNodesWithoutACertificate(t *testing.T) {
	one := plan{Peers: map[id.BrokerID]string{1: ""}}
	two := plan{Peers: map[id.BrokerID]string{1: "", 2: ""}}
	h := &Host{Site: &Site{}}
	noError(t, h.newImporter().requireSecret(one))
	h.ZooKeeperOnly = true // it is a second node beside the only broker
	expectError(t, h.newImporter().requireSecret(one), "need a shared secret")
	h.Config.Certificate = "node.pem"
	noError(t, h.newImporter().requireSecret(two))
}

// ZooKeeper's files may hold the registration of a broker that was removed long ago.
func TestStoredRegistrationCountsOnlyForABrokerWithReplicas(t *testing.T) {
	h := hostWith(t, "listeners=PLAINTEXT://b:9092")
	in := inspectionWith(map[id.BrokerID]string{0: "a", 1: "b", 2: "removed"})
	h.newPlanner().planHosts(in, false)
	expectEqual(t, in.plan.Hosts, map[id.BrokerID]string{0: "a", 1: "b"})
}

// Until its node ID is planned, a ZooKeeper host has the ID of broker 0.
func TestOnlyABrokerKeepsItsCanonicalName(t *testing.T) {
	hostname, _ := os.Hostname()
	for zooKeeperOnly, want := range map[bool]string{false: "canonical.example", true: ""} {
		h := hostWith(t, "")
		h.ZooKeeperOnly = zooKeeperOnly
		h.Config.Advertised[0].Host = hostname
		in := inspectionWith(map[id.BrokerID]string{0: "canonical.example"})
		in.plan.Node = 0
		h.newPlanner().planHosts(in, true)
		expectEqual(t, in.plan.Hostname, want)
	}
}

func TestWithoutRemovesOnlyOtherKnownBrokers(t *testing.T) {
	type ids = []id.BrokerID
	for name, c := range map[string]struct {
		zooKeeperOnly  bool
		known, without ids // brokers 0 and 1 hold replicas, and the node ID is 0
		peers          ids
		blocker        string
	}{
		"known address":       {known: ids{0, 1}, without: ids{1}, peers: ids{0}},
		"unknown address":     {known: ids{0}, without: ids{1}, peers: ids{0}},
		"no replicas":         {known: ids{0, 1, 2}, without: ids{2}, peers: ids{0, 1}},
		"on a ZooKeeper host": {zooKeeperOnly: true, known: ids{0, 1}, without: ids{0}, peers: ids{1}},
		"this broker":         {known: ids{0, 1}, without: ids{0}, peers: ids{0, 1}, blocker: "--without 0 names"},
		"unknown broker":      {known: ids{0, 1}, without: ids{7}, peers: ids{0, 1}, blocker: "--without 7 names"},
	} {
		t.Run(name, func(t *testing.T) {
			h := hostWith(t, "")
			h.ZooKeeperOnly = c.zooKeeperOnly
			h.Without = c.without
			in := inspectionWith(nil)
			in.plan.Node = 0
			in.plan.Hosts = map[id.BrokerID]string{}
			for _, b := range c.known {
				in.plan.Hosts[b] = fmt.Sprint("kafka", b)
			}
			h.newPlanner().planPeers(in)
			expectFindings(t, in.findings, c.blocker)
			expectEqual(t, slices.Sorted(maps.Keys(in.plan.Peers)), c.peers)
		})
	}
}

func TestSecondBrokerOfAHostKeepsThePortsThatTheOperatorChose(t *testing.T) {
	for port, blocker := range map[string]string{"7001": "", "7002": "but --nodes has 127.0.0.11:7001"} {
		h := hostWith(t, "listeners=PLAINTEXT://127.0.0.11:9093 admin.listener=127.0.0.11:8090 cluster.port="+port)
		h.Nodes = map[id.BrokerID]string{0: "127.0.0.11:7000", 1: "127.0.0.11:7001"}
		in := inspectionWith(nil)
		noError(t, h.newPlanner().planNode(t.Context(), in, &zkclient.Tree{}))
		expectFindings(t, blockersOf(in.findings), blocker)
		expectEqual(t, in.plan.Derived["cluster.advertised.listener"], h.Nodes[1])
		expectEqual(t, in.plan.Derived["admin.port"], "")
	}
}

func TestZooKeeperPortOfABroker(t *testing.T) {
	for name, c := range map[string]struct {
		file              string
		shared            bool
		listener, warning string
	}{
		"one interface":   {file: "listeners=PLAINTEXT://127.0.0.12:9092", listener: "127.0.0.12:2181"},
		"all interfaces":  {file: "listeners=PLAINTEXT://:9092", listener: ":2181"},
		"shared ensemble": {file: "listeners=PLAINTEXT://:9092", shared: true, listener: ":2181", warning: "needs ZooKeeper's address"},
		"moved port":      {file: "listeners=PLAINTEXT://:9092 zookeeper.port=2182", shared: true, listener: ":2181"},
	} {
		t.Run(name, func(t *testing.T) {
			h := hostWith(t, c.file)
			h.ZooKeeper.Addrs = []string{"127.0.0.12:2181"}
			in := inspectionWith(nil)
			in.plan.Hosts = map[id.BrokerID]string{1: "127.0.0.12"}
			in.plan.SharedEnsemble = c.shared
			h.newPlanner().planZooKeeperPort(t.Context(), in)
			expectEqual(t, in.plan.Derived[zooKeeperListenerKey], c.listener)
			expectFindings(t, in.findings, c.warning)
		})
	}
}

// No case looks up a name or connects to an address. 203.0.113.0/24 is reserved for documentation.
func TestAddressesOfAZooKeeperHost(t *testing.T) {
	const colocated = "broker 0 runs on this host"
	for name, c := range map[string]struct {
		bind, server, broker string
		certificate          bool
		advertised, blocker  string
	}{
		"IPv6 member":             {server: "[2001:db8::1]:2888:3888", broker: "203.0.113.2", advertised: "[2001:db8::1]"},
		"IPv6 client address":     {server: "203.0.113.1:2888:3888;[::]:2181", broker: "203.0.113.2", advertised: "203.0.113.1"},
		"name in a certificate":   {server: "0.0.0.0:2888:3888", broker: "127.0.0.1", certificate: true, blocker: colocated},
		"standalone, no broker":   {blocker: "no broker is known"},
		"broker at its address":   {bind: "127.0.0.1", broker: "127.0.0.1", advertised: "127.0.0.1", blocker: colocated},
		"broker at another":       {bind: "127.0.0.1", broker: "127.0.0.2", advertised: "127.0.0.1"},
		"broker under a wildcard": {server: "203.0.113.1:2888:3888", broker: "127.0.0.2", advertised: "203.0.113.1", blocker: colocated},
	} {
		t.Run(name, func(t *testing.T) {
			taken := openPort(t) // so that the plan's probe opens no port
			h := hostWith(t, "")
			putFile(t, "1\n", h.disks[0].source, "myid")
			h.Properties = map[string]string{"clientport": "2181", "server.1": c.server}
			h.Config.ZooKeeperListen = joinAddress(c.bind, 2181)
			h.Config.ClusterListen = taken.String()
			if c.certificate {
				h.Config.Certificate = "node.pem"
			}
			in := inspectionWith(nil)
			if c.broker != "" {
				in.plan.Peers = map[id.BrokerID]string{0: joinAddress(c.broker, taken.Port)}
			}
			noError(t, h.newPlanner().planController(t.Context(), in, &zkclient.Tree{}))
			advertised := strings.TrimPrefix(in.plan.Derived["advertised.listeners"], "PLAINTEXT://")
			expectEqual(t, strings.TrimSuffix(advertised, ":9092"), c.advertised)
			expectFindings(t, blockersOf(in.findings), c.blocker)
		})
	}
}

func TestHostsAreComparedByAddress(t *testing.T) {
	expectEqual(t, sameHost(t.Context(), "2001:db8::1", "2001:db8:0:0:0:0:0:1"), true)
	addrs, err := net.InterfaceAddrs()
	noError(t, err)
	for _, addr := range addrs {
		ip, _, _ := strings.Cut(addr.String(), "/")
		if !isThisMachine(t.Context(), ip, "") {
			t.Errorf("%s does not count as this machine", ip)
		}
		// A broker on loopback is on this machine too, but other loopback addresses stand for other machines.
		expectEqual(t, isThisMachine(t.Context(), ip, "127.0.0.12"), !net.ParseIP(ip).IsLoopback())
	}
}
