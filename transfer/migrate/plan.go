package migrate

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file plans the node's ID, its ports and its peers, and puts the resulting settings into plan.Derived.
//
// The inspection has the cluster as read from ZooKeeper, the plan being made, and the findings that block the
// migration or warn of something. pl.record is what earlier migrate commands have stored on this host, and
// pl.ZooKeeperOnly means that the host runs ZooKeeper and no broker. The cluster port connects barnabas's nodes.

// zooKeeperNodeBase plus myid is the node ID on a ZooKeeper host.
const zooKeeperNodeBase = 9000

const nodesRemedy = "list the cluster ports of all brokers on every host, as in --nodes 0@kafka0:7946,1@kafka1:7946"

// planNode derives the settings that Kafka's or ZooKeeper's file lacks.
func (pl *planner) planNode(ctx context.Context, in *inspection, tree *zkclient.Tree) error {
	p := &in.plan
	p.Overrides = map[string]string{}
	maps.Copy(p.Overrides, pl.record.Overrides)
	maps.Copy(p.Overrides, absoluteOverrides(pl.Overrides))
	p.Secret = cmp.Or(pl.Secret, pl.Config.Secret, pl.record.Secret)
	p.Derived = map[string]string{"barnabas.cluster.id": p.ClusterID}
	if pl.Config.Certificate == "" {
		p.Derived[secretKey] = cmp.Or(p.Secret, rand.Text())
	}
	namesMembers := len(pl.Config.Voters)+len(pl.Config.Join) > 0
	namesOtherCluster := pl.Config.ClusterID != "" && pl.Config.ClusterID != p.ClusterID
	if namesMembers || namesOtherCluster {
		in.findings.block("remove them",
			"barnabas.voters, barnabas.join and barnabas.cluster.id conflict with the migration, which forms the cluster")
	}
	pl.planHosts(in, tree.Live)
	pl.planPeers(in)
	if pl.ZooKeeperOnly {
		if err := pl.planController(ctx, in, tree); err != nil {
			return err
		}
	} else {
		pl.planBroker(in)
		pl.planZooKeeperPort(ctx, in)
	}
	p.Derived["node.id"] = fmt.Sprint(p.Node)
	p.Derived[kafkameta.SessionTimeoutKey] = pl.sessionTimeout(ctx, in)
	pl.planExistsACL(ctx, in)
	return nil
}

// requireSecret fails if several nodes have nothing to authenticate each other with.
func (imp *importer) requireSecret(p plan) error {
	canAuthenticate := p.Secret != "" || imp.Config.Certificate != ""
	isOnlyNode := len(p.Peers) == 1 && !imp.ZooKeeperOnly
	if canAuthenticate || isOnlyNode {
		return nil
	}
	return fmt.Errorf("the nodes need a shared secret to authenticate each other: run `openssl rand -hex 16 > secret` once, "+
		"copy the file to every host and pass --secret-file (or set %s)", secretKey)
}

// planHosts remembers the brokers' hosts, because their registrations disappear when they stop.
// live means that the znodes come from a running ZooKeeper. In its files, a registration may be outdated.
func (pl *planner) planHosts(in *inspection, live bool) {
	p := &in.plan
	p.Hostname = pl.record.Hostname
	p.Hosts = map[id.BrokerID]string{}
	maps.Copy(p.Hosts, pl.record.Hosts)
	_, own := pl.interBroker()
	hostname, _ := os.Hostname()
	holders := in.cluster.BrokerIDs()
	for _, b := range in.cluster.Brokers {
		// In ZooKeeper's files, a registration counts only if its broker has replicas.
		if !live && !slices.Contains(holders, b.ID) {
			continue
		}
		isSelf := !pl.ZooKeeperOnly && b.ID == p.Node
		for i, e := range endpointsOf(b) {
			if i == 0 || strings.EqualFold(e.Name, own.Name) {
				p.Hosts[b.ID] = e.Host
			}
			byDefault := func(l config.Listener) bool { return strings.EqualFold(l.Name, e.Name) && l.Host == hostname }
			if isSelf && slices.ContainsFunc(pl.Config.Advertised, byDefault) {
				p.Hostname = e.Host // Kafka advertises the canonical name
			}
		}
	}
	if !pl.ZooKeeperOnly && p.Hosts[p.Node] == "" {
		p.Hosts[p.Node] = own.Host
	}
}

// rank counts the brokers with a lower ID on the same host.
func (p *plan) rank(broker id.BrokerID) (n int) {
	for other, host := range p.Hosts {
		if other < broker && host == p.Hosts[broker] {
			n++
		}
	}
	return n
}

// planPeers gives every broker that is not lost the address of its cluster port. Unless --nodes has it, that is
// this host's port plus the broker's rank, so that all hosts derive the same addresses.
func (pl *planner) planPeers(in *inspection) {
	p := &in.plan
	p.Nodes = pl.Nodes
	if p.Nodes == nil {
		p.Nodes = pl.record.Nodes
	}
	p.Peers = map[id.BrokerID]string{}
	for b, addr := range p.Nodes {
		host, _ := splitAddress(addr)
		p.Hosts[b] = cmp.Or(p.Hosts[b], host)
	}
	_, port := splitAddress(pl.Config.ClusterAdvertise)
	hasOwnPort := pl.setsAny("cluster.port", "cluster.listener", "cluster.advertised.listener")
	for _, b := range slices.Sorted(maps.Keys(p.Hosts)) {
		p.Peers[b] = cmp.Or(p.Nodes[b], joinAddress(p.Hosts[b], port+p.rank(b)))
		addsRank := p.Nodes[b] == "" && p.rank(b) > 0
		if hasOwnPort && addsRank {
			in.findings.block(nodesRemedy,
				"broker %d shares its host with another, and the cluster port is not the default", b)
		}
	}
	holders := in.cluster.BrokerIDs()
	for _, b := range holders {
		if p.Peers[b] == "" && !slices.Contains(pl.Without, b) {
			remedy := fmt.Sprintf("run `migrate prepare` while it is up, or %s; "+
				"if it is permanently lost, pass %s", nodesRemedy, shell.Option("--without", b))
			in.findings.block(remedy,
				"broker %d holds replicas but is not registered in ZooKeeper, so its address is unknown", b)
		}
	}
	for _, b := range pl.Without {
		isSelf := !pl.ZooKeeperOnly && b == p.Node
		isKnown := p.Peers[b] != "" || slices.Contains(holders, b)
		if isSelf || !isKnown {
			in.findings.block("list only lost brokers", "--without %d names this broker or an unknown one", b)
			continue
		}
		delete(p.Peers, b)
	}
}

// planBroker places the cluster port on the inter-broker network, and keeps the ports of brokers on
// one host apart.
func (pl *planner) planBroker(in *inspection) {
	p := &in.plan
	bound, advertised := pl.interBroker()
	host, port := splitAddress(p.Peers[p.Node])
	listen := cmp.Or(pl.Properties["cluster.listener"], joinAddress(bound.Host, port))
	given := pl.Properties["cluster.port"]
	isListed := p.Nodes[p.Node] != "" // in --nodes
	portDiffers := given != "" && given != strconv.Itoa(port)
	if isListed && portDiffers {
		in.findings.block("make them equal", "cluster.port is %s, but --nodes has %s for this broker",
			given, p.Nodes[p.Node])
	}
	// The cluster port has the host of the first listener by default, so a full address is derived only if the
	// inter-broker listener has another.
	if bound.Host != pl.Config.Listeners[0].Host {
		p.Derived["cluster.listener"] = listen
	} else {
		p.Derived["cluster.port"] = strconv.Itoa(port)
	}
	if isListed || advertised.Host != pl.Config.Advertised[0].Host {
		p.Derived["cluster.advertised.listener"] = joinAddress(host, port)
	}
	in.probePort(listen, "cluster.port")
	if pl.Config.AdminListen != "" {
		in.probePort(pl.planAdminPort(p), "admin.port")
	}
}

// planAdminPort adds the broker's rank to a default admin port, and returns the address.
func (pl *planner) planAdminPort(p *plan) string {
	rank := p.rank(p.Node)
	if rank == 0 || pl.setsAny("admin.port", "admin.listener") {
		return pl.Config.AdminListen
	}
	host, port := splitAddress(pl.Config.AdminListen)
	p.Derived["admin.port"] = strconv.Itoa(port + rank)
	return joinAddress(host, port+rank)
}

// probePort only warns, because Kafka or ZooKeeper may be what holds the port.
func (in *inspection) probePort(addr, key string) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		in.findings.warn("unless it becomes free when Kafka and ZooKeeper stop, pass "+shell.Option("--override", key+"=PORT")+" on every host",
			"%s cannot be opened (%v)", key, err)
		return
	}
	listener.Close()
}

// planZooKeeperPort takes over the ZooKeeper server on this host, if there is one. Other hosts get
// no such port, because their firewalls do not expect it.
func (pl *planner) planZooKeeperPort(ctx context.Context, in *inspection) {
	p := &in.plan
	wildcard := isWildcard(pl.Config.Listeners[0].Host)
	var local []string     // where the nodes on this host will listen, by rank
	var elsewhere []string // the servers on hosts without a broker
	for _, addr := range slices.Sorted(slices.Values(pl.ZooKeeper.Addrs)) {
		host, port := splitAddress(addr)
		onBroker := func(broker string) bool { return sameHost(ctx, host, broker) }
		own := onBroker(p.Hosts[p.Node])
		switch {
		case own && !wildcard:
			local = append(local, addr)
		case own, isThisMachine(ctx, host, p.Hosts[p.Node]):
			local = append(local, joinAddress("", port)) // ZooKeeper's default
		case !slices.ContainsFunc(slices.Collect(maps.Values(p.Hosts)), onBroker):
			_, clusterPort := splitAddress(pl.Config.ClusterAdvertise)
			elsewhere = append(elsewhere, addr)
			p.SeparateServers = append(p.SeparateServers, joinAddress(host, clusterPort))
		}
	}
	rank := p.rank(p.Node) // several brokers on one host each take over one of its servers
	taken := ""
	if rank < len(local) {
		taken = local[rank]
		p.Derived["zookeeper.listener"] = taken
	} else {
		p.Derived["zookeeper.port"] = "-1"
	}
	if p.SharedEnsemble {
		pl.requireOwnZooKeeperPort(in, taken)
	}
	if len(elsewhere) > 0 && len(p.LeftZnodes) == 0 {
		in.findings.warn("to keep serving its clients, run the same commands there with --config zoo.cfg, "+
			"and use one --secret-file on all hosts",
			"ZooKeeper at %s is not on a broker's host", strings.Join(elsewhere, ", "))
	}
}

// planController plans a node without partitions on a ZooKeeper host. It joins once the brokers
// have formed the cluster.
func (pl *planner) planController(ctx context.Context, in *inspection, tree *zkclient.Tree) error {
	p := &in.plan
	myID, err := readMyID(pl.disks[0].source)
	if err != nil {
		return err
	}
	p.Node = pl.Config.NodeID
	if p.Node == id.NoBroker {
		p.Node = id.BrokerID(zooKeeperNodeBase + myID)
	}
	if p.Hosts[p.Node] != "" {
		in.findings.block("pass --override node.id=N", "node ID %d belongs to a broker", p.Node)
	}
	// The node's host is the address that ZooKeeper binds. If that is a wildcard, it is the one in server.N.
	bind := pl.controllerBindHost()
	host := hostOfServer(pl.Properties[fmt.Sprintf("server.%d", myID)])
	if !isWildcard(bind) || isWildcard(host) {
		host = bind
	}
	if !pl.setsAny("clientport", "zookeeper.port", "zookeeper.listener") {
		in.findings.block("pass --override zookeeper.port=PORT", "%s has no clientPort", pl.File)
	}
	// The listeners are never opened; they give the other ports their host.
	p.Derived["listeners"] = "PLAINTEXT://" + joinAddress(bind, 9092)
	advertised := host
	mayChooseAddress := isWildcard(host) && pl.Config.Certificate == "" // a standalone server's file does not name its host
	if mayChooseAddress && len(p.Peers) > 0 {
		name, _ := os.Hostname()
		if onlyLocal(resolve(ctx, name)) {
			advertised = sourceAddress(ctx, slices.Min(slices.Collect(maps.Values(p.Peers))))
		}
	}
	if !isWildcard(advertised) {
		p.Derived["advertised.listeners"] = "PLAINTEXT://" + joinAddress(advertised, 9092)
	}
	p.Derived["process.roles"] = "controller"
	p.Derived["admin.port"] = "-1" // a zoo.cfg has no users to protect it with
	p.Derived["zookeeper.chroots"] = p.Chroot
	p.Derived["barnabas.join"] = strings.Join(slices.Sorted(maps.Values(p.Peers)), ",")
	// A zoo.cfg does not show the brokers' settings, and a refusal would come after ZooKeeper has stopped.
	// The node leads the quorum only until a broker can, so unclean elections are left to the brokers.
	p.Derived["barnabas.allow.different.settings"] = "true"
	p.Derived[setting.UncleanLeaderElectionEnable.Broker] = "false"
	if len(tree.Nodes[p.Chroot+"/brokers/topics"].ACL) > 0 {
		p.Derived["zookeeper.set.acl"] = "true"
	}
	for _, dir := range pl.zooKeeperDirs(pl.Properties) {
		p.ZooKeeperDirs = append(p.ZooKeeperDirs, filepath.Join(dir, "version-2"))
	}
	if len(p.Peers) == 0 {
		in.findings.block(nodesRemedy, "no broker is known")
	}
	isOwnHost := func(peer string) bool {
		if sameHost(ctx, peer, host) {
			return true
		}
		return isWildcard(bind) && isThisMachine(ctx, peer, "")
	}
	_, port := splitAddress(pl.Config.ClusterListen)
	for b, addr := range p.Peers {
		peer, peerPort := splitAddress(addr)
		if peerPort == port && isOwnHost(peer) {
			in.findings.block("run the commands only with its server.properties",
				"broker %d runs on this host and will serve the ZooKeeper port", b)
		}
	}
	in.probePort(joinAddress(bind, port), "cluster.port")
	return nil
}

// controllerBindHost returns the host at which the ZooKeeper server of a zoo.cfg serves its clients.
func (pl *planner) controllerBindHost() string {
	bind, _ := splitAddress(pl.Config.ZooKeeperListen)
	if !isWildcard(bind) || pl.setsAny(zooKeeperListenerKey) {
		return bind
	}
	server, err := readServer(absolute(pl.File), pl.zooKeeperWorkDir(pl.Origin.Sighting.JVM))
	if err != nil { // planServer reports it
		return bind
	}
	own, _ := splitAddress(server.ClientAddress)
	return cmp.Or(own, bind)
}

// hostOfServer returns the host in a server.N value of a zoo.cfg, such as zk1:2888:3888 or [::1]:2888:3888.
func hostOfServer(value string) string {
	bracketed, _, isClosed := strings.Cut(value, "]")
	if isClosed && value[0] == '[' {
		return bracketed[1:]
	}
	host, _, _ := strings.Cut(value, ":")
	return host
}
