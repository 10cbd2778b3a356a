package harness

import (
	"maps"
	"net"
	"strings"
)

// UseHostNames makes the nodes of a virtual cluster know each other by name. Call it before they start.
func (c *Cluster) UseHostNames() {
	var pairs []string
	for _, n := range c.Nodes {
		n.Machine().SetName(n.HostName())
		pairs = append(pairs, n.Property("cluster.advertised.listener"), net.JoinHostPort(n.HostName(), clusterPort))
	}
	for _, n := range c.Nodes {
		n.replaceIn(strings.NewReplacer(pairs...), "cluster.advertised.listener", "barnabas.voters", "barnabas.join")
	}
}

// HostName returns the name that UseHostNames gives the node.
func (n *Node) HostName() string { return "node-" + n.Name + ".test" }

// Copy returns a stopped node on a new virtual machine, with a snapshot of this node's disks. It listens
// on its own IP address and advertises the addresses of the original. It is not in Cluster.Nodes.
func (n *Node) Copy() *Node {
	m := n.Machine().Copy()
	moved := strings.NewReplacer(n.Machine().Addr.String()+":", m.Addr.String()+":")
	c := &Node{ID: n.ID, Name: n.Name, Kafka: moved.Replace(n.Kafka), ZooKeeper: moved.Replace(n.ZooKeeper), Admin: moved.Replace(n.Admin),
		t: n.t, cluster: n.cluster, dir: n.dir + "-copy-at-" + m.Addr.String(), keys: maps.Clone(n.keys)}
	c.host = virtualHost{Machine: m, node: c}
	c.replaceIn(moved, "listeners", "zookeeper.listener", "admin.listener", "cluster.listener")
	return c
}

// replaceIn edits those of the keys that are set.
func (n *Node) replaceIn(r *strings.Replacer, keys ...string) {
	for _, key := range keys {
		if value := n.Property(key); value != "" {
			n.Configure(map[string]string{key: r.Replace(value)})
		}
	}
}
