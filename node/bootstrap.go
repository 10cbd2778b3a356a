package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// An empty node cannot tell whether it is new or a member that lost its data. It therefore does not
// bootstrap a cluster while it knows of a peer that may belong to one.

const contactPollInterval = 200 * time.Millisecond

// contactFile records that a cluster expected a member at the address of this empty node.
func (d *dataDir) contactFile() string { return filepath.Join(d.path, "expected-by") }

// contact describes the cluster that has looked for a member here in this run, or returns "".
func (n *node) contact() string {
	if p, ok := n.cluster.SoughtBy(); ok {
		return fmt.Sprintf("cluster %.22q at %.260q", p.ClusterID, p.Addr) // unauthenticated input
	}
	return ""
}

// saveContact makes an empty node remember a contact, because it may restart while that cluster is down.
func (n *node) saveContact(ctx context.Context) error {
	for !n.member && len(n.raft.Members()) == 0 {
		if contact := n.contact(); contact != "" {
			if err := vfs.WriteFileAtomic(n.dir.fs, n.dir.contactFile(), []byte(contact)); err != nil {
				n.log.Warn("failed to record that a cluster expects a member here", "error", err)
			}
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(contactPollInterval):
		}
	}
	return nil
}

// lostData explains that a cluster expects a member in place of this empty node, or returns "".
func (n *node) lostData() string {
	contact := n.contact()
	if contact == "" {
		saved, err := vfs.ReadFile(n.dir.fs, n.dir.contactFile())
		if errors.Is(err, vfs.ErrNotExist) {
			return ""
		} else if err != nil {
			return "data directory: " + err.Error()
		}
		contact = string(saved)
	}
	return fmt.Sprintf("%s has a member at this address, but its data is not in %s: mount or restore its data directory or, if that is permanently lost, "+
		"start this node with --replace, --node.id and the flags that `barnabas cluster token` prints there; "+
		"to create a new cluster here instead, stop the old cluster's nodes, remove the file %s and restart this node", contact, n.dir.path, n.dir.contactFile())
}

// checkCanBootstrap fails if any known peer may already belong to a cluster.
func (n *node) checkCanBootstrap(ctx context.Context) error {
	for _, seed := range n.cfg.Join {
		if seed == n.advertised() { // all nodes may share one list
			continue
		}
		switch peer, err := n.cluster.Probe(ctx, cluster.ToAddr(seed)); {
		case errors.Is(err, cluster.ErrSelf):
		case err != nil:
			return fmt.Errorf("this node is configured to join %s (barnabas.join), which may belong to a cluster already: if the cluster is new, "+
				"start all listed nodes first, or restart this one without barnabas.join (%w)", seed, err)
		case peer.ClusterID != "":
			return fmt.Errorf("this node is configured to join %s (barnabas.join), which belongs to cluster %s already: init is for the first node of a cluster", seed, peer.ClusterID)
		}
	}
	if lost := n.lostData(); lost != "" {
		return errors.New(lost)
	}
	return nil
}
