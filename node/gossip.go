package node

import (
	"context"
	"slices"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

// discover finds peers by gossip: their addresses go into the cluster port's book, so that a node is reached at a new
// address before its registration tells it, and one that knows a single seed reaches all voters. An address that leads nowhere
// does not take the place of one that may: it is but what the node was told to say.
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

// heard are the other nodes that gossip knows to run.
func (n *node) gossipPeers() (all []raftmeta.Server) {
	if g := n.gossip.Load(); g != nil {
		peers, _ := g.Peers()
		for _, p := range peers {
			all = append(all, raftmeta.Server{ID: p.Directory, Addr: p.Addr})
		}
	}
	return all
}

// outsideRaft says that this node knows a Raft configuration, and that a directory is not in it.
func (n *node) outsideRaft(d id.DirectoryID) bool {
	members := n.raft.Members()
	return len(members) > 0 && !slices.ContainsFunc(members, func(m raftmeta.Member) bool { return m.ID == d })
}

// dismissed says that a directory is a broker's, and does not get the metadata log.
func (n *node) dismissed(d id.DirectoryID) bool {
	_, known := n.raft.View().BrokerByDirectory(d)
	return known && n.outsideRaft(d)
}

// forgotten says that a directory was unregistered or replaced, and that nobody is to look for it.
func (n *node) forgotten(d id.DirectoryID) bool {
	return n.outsideRaft(d) && !isMember(n.raft.View(), d)
}
