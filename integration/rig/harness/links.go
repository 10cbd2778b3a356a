package harness

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
)

// clientEnd names all Kafka clients in Links.
const clientEnd = "client"

// Links injects network faults between the ends of a cluster: each Node.Name, and "client" for all
// Kafka clients. See proxy.Network for the methods.
type Links interface {
	Cut(from, to string)
	Delay(from, to string, by time.Duration)
	LimitPackets(from, to string, bytes int)
	Restore(from, to string)
	Isolate(name string, others ...string)
	Reset(a, b string)
	Heal()
}

// virtualLinks implements Links on the network of a world.
type virtualLinks struct {
	world   *virtual.World
	cluster *Cluster
}

// hosts returns the hosts of an end. The nodes of other clusters are clients of this one.
func (l virtualLinks) hosts(end string) (hosts []*memnet.Host) {
	names := map[*virtual.Machine]string{}
	for _, n := range l.cluster.Nodes {
		names[n.Machine()] = n.Name
	}
	if end == clientEnd {
		hosts, end = append(hosts, l.world.Clients.Host), ""
	}
	for _, m := range l.world.Machines() {
		if names[m] == end {
			hosts = append(hosts, m.Host)
		}
	}
	if hosts == nil {
		panic(fmt.Sprintf("the cluster has no end %q", end))
	}
	return hosts
}

func (l virtualLinks) each(from, to string, visit func(from, to *memnet.Host)) {
	for _, a := range l.hosts(from) {
		for _, b := range l.hosts(to) {
			visit(a, b)
		}
	}
}

func (l virtualLinks) change(from, to string, edit func(*memnet.Link)) {
	l.each(from, to, func(a, b *memnet.Host) { l.world.Net.Change(a, b, edit) })
}

func (l virtualLinks) Cut(from, to string) {
	l.change(from, to, func(link *memnet.Link) { link.Cut = true })
}

func (l virtualLinks) Delay(from, to string, by time.Duration) {
	l.change(from, to, func(link *memnet.Link) { link.Delay = by })
}

func (l virtualLinks) LimitPackets(from, to string, bytes int) {
	l.change(from, to, func(link *memnet.Link) { link.MaxPacket = bytes })
}

func (l virtualLinks) Restore(from, to string) {
	l.change(from, to, func(link *memnet.Link) { *link = memnet.Link{} })
}

func (l virtualLinks) Isolate(name string, others ...string) {
	for _, other := range others {
		l.Cut(name, other)
		l.Cut(other, name)
	}
}

func (l virtualLinks) Reset(a, b string) { l.each(a, b, l.world.Net.Reset) }

func (l virtualLinks) Heal() {
	for _, n := range l.cluster.Nodes {
		l.Restore(clientEnd, n.Name)
		l.Restore(n.Name, clientEnd)
		for _, other := range l.cluster.Nodes {
			l.Restore(n.Name, other.Name)
		}
	}
}
