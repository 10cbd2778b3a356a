package peers

import (
	"context"
	"net"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Discover adds gossiped addresses to the cluster port's address book, so that a node that moved is
// reachable before it registers again, and one seed suffices to reach all voters. An advertised
// address may be misconfigured, so it replaces a known one only if the node responds there
// and no longer at the known one.
// onDismissed is called when a known broker is alive but missing from the Raft configuration.
func (nw *Network) Discover(ctx context.Context, onDismissed func()) error {
	// The seeds are the nodes to contact first, from barnabas.join and barnabas.voters.
	seeds := append([]string(nil), nw.Config.Join...)
	for _, v := range nw.Config.Voters {
		if v.Directory != nw.Dir.Directory {
			seeds = append(seeds, v.Address)
		}
	}
	var g *peer.Gossip
	err := nw.Life.RetryDNS(ctx, nw.Log, func() (err error) {
		g, err = nw.Cluster.StartGossip(peer.GossipConfig{Seeds: seeds, Gone: nw.forgotten})
		return err
	})
	if err != nil {
		return err
	}
	nw.gossip.Store(g)
	defer func() {
		if err := g.Stop(); err != nil {
			nw.Log.Debug("failed to stop discovery cleanly", "error", err)
		}
	}()
	for {
		peers, changed := g.Peers()
		for _, p := range peers {
			if old, known := nw.Cluster.Address(p.Directory); !known {
				nw.Cluster.SetAddress(p.Directory, p.Addr)
			} else if old != p.Addr {
				_ = nw.Dial(ctx, p.Directory, p.Addr) // after a failure, the known address stays
			}
		}
		if slices.ContainsFunc(peers, func(p peer.Identity) bool { return nw.dismissed(p.Directory) }) {
			onDismissed()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// GossipPeers returns the other nodes that gossip considers alive.
func (nw *Network) GossipPeers() (all []raftmeta.Server) {
	if g := nw.gossip.Load(); g != nil {
		peers, _ := g.Peers()
		for _, p := range peers {
			all = append(all, raftmeta.Server{ID: p.Directory, Addr: p.Addr})
		}
	}
	return all
}

// OutsideRaft reports whether this node has a Raft configuration and d is not in it.
func (nw *Network) OutsideRaft(d id.DirectoryID) bool {
	members := nw.Raft.Members()
	return len(members) > 0 && !slices.ContainsFunc(members, func(m raftmeta.Member) bool { return m.ID == d })
}

// dismissed reports whether d is a known broker's directory but not in the Raft configuration.
func (nw *Network) dismissed(d id.DirectoryID) bool {
	_, known := nw.Raft.View().BrokerByDirectory(d)
	return known && nw.OutsideRaft(d)
}

// forgotten reports whether d was unregistered or replaced, so that gossip can stop dialing it.
func (nw *Network) forgotten(d id.DirectoryID) bool {
	return nw.OutsideRaft(d) && !IsMember(nw.Raft.View(), d)
}

// LearnAddresses fills the cluster port's address book from the registered brokers.
func (nw *Network) LearnAddresses(v *state.View) {
	v.Brokers(func(b *state.Broker) bool {
		if b.Cluster.Port > 0 {
			nw.Cluster.SetAddress(b.Directory, HostPort(b.Cluster))
		}
		nw.Cluster.SetBroker(b.ID, b.Directory)
		return true
	})
}

// LearnMembers fills gaps in the address book from the Raft configuration.
func (nw *Network) LearnMembers() {
	for _, m := range append(nw.Raft.Members(), nw.Raft.Recovery.FormerMembers()...) {
		if _, known := nw.Cluster.Address(m.ID); !known && m.ID != nw.Dir.Directory {
			if _, _, err := net.SplitHostPort(m.Addr); err == nil {
				nw.Cluster.SetAddress(m.ID, m.Addr)
			}
		}
	}
}
