package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/node/config"
)

// A node of barnabas.voters with an empty directory is either new or has lost its votes and
// acknowledged writes. In the second case it must neither vote (it could undo committed entries)
// nor resume its broker identity (its empty logs would count as in sync). It therefore asks the
// other voters first. At least one knows each committed registration, so it waits for all of them.

// methodKnows asks a voter whether the caller's directory has registered before. The response is
// knows, knowsNot or notYet.
const methodKnows = "node.knows"

// asInitialVoter is the payload of methodKnows from a node of barnabas.voters. If the Raft configuration
// lacks such a node, it was replaced or removed. Version 0.2.0 ignores the payload.
const asInitialVoter = "v"

const (
	knowsNot = 'n' // never registered, or no cluster exists yet
	knows    = 'y'
	notYet   = 'l' // the callee has not caught up
)

const (
	knowsPause      = 50 * time.Millisecond
	knowsLimit      = 2 * time.Second // timeout of one call
	unreadyLogDelay = 5 * time.Second // a longer wait is logged
)

// isBlank reports whether Raft has never run in this directory.
func (d *dataDir) isBlank() (bool, error) {
	names, err := d.fs.ReadDir(d.raft())
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return false, fmt.Errorf("data directory: %w", err)
	}
	return len(names) == 0, nil
}

func (n *node) handleKnows(_ context.Context, p cluster.Peer, payload []byte) ([]byte, error) {
	if _, known := n.raft.View().BrokerByDirectory(p.Directory); known || string(payload) == asInitialVoter && n.outsideRaft(p.Directory) {
		return []byte{knows}, nil
	}
	select {
	case <-n.registered: // the view holds all that was committed before this node's start
		return []byte{knowsNot}, nil
	default:
	}
	if n.blank {
		return []byte{knowsNot}, nil
	}
	return []byte{notYet}, nil
}

// awaitVotingAllowed blocks until this node may take part in Raft. It fails if the node must not do
// so under its current ID.
func (n *node) awaitVotingAllowed(ctx context.Context) error {
	if !n.blank || n.cfg.DirectoryID == "" {
		return nil
	}
	if len(n.cfg.Voters) > 0 && n.cfg.Replace && (len(n.cfg.Join) > 0 || n.cfg.Token != "") {
		return n.retireIdentity() // the cluster exists, and may not respond to a node without a certificate
	}
	for _, seed := range n.cfg.Join {
		if answer, _ := n.askKnows(ctx, cluster.ToAddr(seed), nil); answer == knows {
			return n.retireIdentity()
		}
	}
	var ask []config.Voter
	for _, v := range n.cfg.Voters {
		if v.Directory != n.dir.Directory {
			ask = append(ask, v)
		}
	}
	say := time.Now().Add(unreadyLogDelay)
	for {
		var left []config.Voter
		var waits []string
		for _, v := range ask {
			answer, why := n.askVoter(ctx, v)
			switch answer {
			case knowsNot:
			case knows:
				return n.retireIdentity()
			default:
				left, waits = append(left, v), append(waits, fmt.Sprintf("%s: %v", v.Directory, why))
			}
		}
		if ask = left; len(ask) == 0 {
			return nil
		}
		if !say.IsZero() && time.Now().After(say) {
			say = time.Time{}
			n.log.Warn("the data directory is empty: waiting for all other voters to confirm that this node is new", "waits for", strings.Join(waits, "; "))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(knowsPause):
		}
	}
}

// askVoter asks an initial voter or its replacement. Only the former can confirm that this node is new.
func (n *node) askVoter(ctx context.Context, v config.Voter) (answer byte, why error) {
	answer, why = n.askKnows(ctx, cluster.ToDirectory(v.Directory), []byte(asInitialVoter))
	if errors.Is(why, cluster.ErrWrongPeer) {
		if other, _ := n.askKnows(ctx, cluster.ToAddr(v.Address), []byte(asInitialVoter)); other == knows {
			return knows, nil
		}
	}
	return answer, why
}

func (n *node) askKnows(ctx context.Context, to cluster.Target, payload []byte) (answer byte, why error) {
	ctx, cancel := context.WithTimeout(ctx, knowsLimit)
	defer cancel()
	b, err := n.cluster.Call(ctx, to, methodKnows, payload)
	switch {
	case err != nil:
		return 0, err
	case len(b) != 1 || b[0] == notYet:
		return notYet, errors.New("it has not caught up yet")
	}
	return b[0], nil
}
