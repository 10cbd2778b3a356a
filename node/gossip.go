package node

import (
	"context"
	"slices"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

// discover adds gossiped addresses to the cluster port's address book, so that a node that moved is
// reachable before it registers again, and one seed suffices to reach all voters. An advertised
// address may be misconfigured, so it replaces a known one only after a successful probe.
func (n *node) discover(ctx context.Context) error {
	seeds := append([]string(nil), n.cfg.Join...)
	for _, v := range n.cfg.Voters {
		if v.Directory != n.dir.Directory {
			seeds = append(seeds, v.Address)
		}
	}
	var g *cluster.Gossip
	err := n.retryDNS(ctx, func() (err error) {
		g, err = n.cluster.StartGossip(cluster.GossipConfig{Seeds: seeds, Gone: n.forgotten})
		return err
	})
	if err != nil {
		return err
	}
	n.gossip.Store(g)
	defer func() {
		if err := g.Stop(); err != nil {
			n.log.Debug("failed to stop discovery cleanly", "error", err)
		}
	}()
	for {
		peers, changed := g.Peers()
		for _, p := range peers {
			if old, known := n.cluster.Address(p.Directory); !known || old != p.Addr && n.dial(ctx, p.Directory, p.Addr) == nil {
				n.cluster.SetAddress(p.Directory, p.Addr)
			}
		}
		if slices.ContainsFunc(peers, func(p cluster.Identity) bool { return n.dismissed(p.Directory) }) {
			n.quorum.Look()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// gossipPeers returns the other nodes that gossip considers alive.
func (n *node) gossipPeers() (all []raftmeta.Server) {
	if g := n.gossip.Load(); g != nil {
		peers, _ := g.Peers()
		for _, p := range peers {
			all = append(all, raftmeta.Server{ID: p.Directory, Addr: p.Addr})
		}
	}
	return all
}

// outsideRaft reports whether this node has a Raft configuration and d is not in it.
func (n *node) outsideRaft(d id.DirectoryID) bool {
	members := n.raft.Members()
	return len(members) > 0 && !slices.ContainsFunc(members, func(m raftmeta.Member) bool { return m.ID == d })
}

// dismissed reports whether d is a known broker's directory but not in the Raft configuration.
func (n *node) dismissed(d id.DirectoryID) bool {
	_, known := n.raft.View().BrokerByDirectory(d)
	return known && n.outsideRaft(d)
}

// forgotten reports whether d was unregistered or replaced, so that gossip can stop dialing it.
func (n *node) forgotten(d id.DirectoryID) bool {
	return n.outsideRaft(d) && !isMember(n.raft.View(), d)
}
