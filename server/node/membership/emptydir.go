package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
)

// A node of barnabas.voters with an empty directory is either new or has lost its votes and
// acknowledged writes. In the second case it must neither vote (it could undo committed entries)
// nor resume its broker identity (its empty logs would count as in sync). It therefore asks the
// other voters first. At least one knows each committed registration, so it waits for all of them.

// methodKnows asks a voter whether the caller's directory has registered before. The response is
// knows, knowsNot or notYet.
const methodKnows = "node.knows"

// asInitialVoter is the payload of methodKnows from a node of barnabas.voters. If the Raft configuration
// lacks such a node, it was replaced or removed.
const asInitialVoter = "v"

const (
	knowsNot = 'n' // never registered, or no cluster exists yet
	knows    = 'y'
	notYet   = 'l' // the callee has not caught up
)

const (
	knowsPause = 50 * time.Millisecond
	knowsLimit = 2 * time.Second // timeout of one call
)

func (mm *Manager) handleKnows(_ context.Context, p peer.Peer, payload []byte) ([]byte, error) {
	_, registered := mm.Raft.View().BrokerByDirectory(p.Directory)
	isInitialVoter := string(payload) == asInitialVoter
	if registered || isInitialVoter && mm.Peers.OutsideRaft(p.Directory) {
		return []byte{knows}, nil
	}
	select {
	case <-mm.Life.Registered: // the view holds all that was committed before this node's start
		return []byte{knowsNot}, nil
	default:
	}
	if mm.Life.Blank {
		return []byte{knowsNot}, nil
	}
	return []byte{notYet}, nil
}

// AwaitVotingAllowed blocks until this node may take part in Raft. It fails if the node must not do
// so under its current ID.
func (mm *Manager) AwaitVotingAllowed(ctx context.Context) error {
	// Raft state shows that the votes were kept, and a generated ID cannot have been used before.
	if !mm.Life.Blank || mm.Config.DirectoryID == "" {
		return nil
	}
	namesExistingCluster := len(mm.Config.Join) > 0 || mm.Config.Token != ""
	if len(mm.Config.Voters) > 0 && mm.Config.Replace && namesExistingCluster {
		return mm.retireIdentity() // the cluster exists, and may not respond to a node without a certificate
	}
	for _, seed := range mm.Config.Join {
		if answer, _ := mm.askKnows(ctx, peer.ToAddr(seed), nil); answer == knows {
			return mm.retireIdentity()
		}
	}
	var unconfirmed []config.Voter // the voters that have not confirmed that this node is new
	for _, v := range mm.Config.Voters {
		if v.Directory != mm.Dir.Directory {
			unconfirmed = append(unconfirmed, v)
		}
	}
	warnAt := time.Now().Add(lifecycle.UnreadyLogDelay)
	for {
		var left []config.Voter
		var waits []string
		for _, v := range unconfirmed {
			answer, why := mm.askVoter(ctx, v)
			switch answer {
			case knowsNot:
			case knows:
				return mm.retireIdentity()
			default:
				left = append(left, v)
				waits = append(waits, fmt.Sprintf("%s: %v", v.Directory, why))
			}
		}
		unconfirmed = left
		if len(unconfirmed) == 0 {
			return nil
		}
		if !warnAt.IsZero() && time.Now().After(warnAt) {
			warnAt = time.Time{}
			mm.Log.Warn("the data directory is empty: waiting for all other voters to confirm that this node is new",
				"waits for", strings.Join(waits, "; "))
		}
		if !clock.Sleep(ctx, knowsPause) {
			return ctx.Err()
		}
	}
}

// askVoter asks an initial voter or its replacement. Only the former can confirm that this node is new.
func (mm *Manager) askVoter(ctx context.Context, v config.Voter) (answer byte, why error) {
	answer, why = mm.askKnows(ctx, peer.ToDirectory(v.Directory), []byte(asInitialVoter))
	if errors.Is(why, peer.ErrWrongPeer) {
		if other, _ := mm.askKnows(ctx, peer.ToAddr(v.Address), []byte(asInitialVoter)); other == knows {
			return knows, nil
		}
	}
	return answer, why
}

func (mm *Manager) askKnows(ctx context.Context, to peer.Target, payload []byte) (answer byte, why error) {
	ctx, cancel := context.WithTimeout(ctx, knowsLimit)
	defer cancel()
	b, err := mm.Cluster.Call(ctx, to, methodKnows, payload)
	switch {
	case peer.CodeOf(err) == peer.CodeDuplicate:
		return knows, err
	case err != nil:
		return 0, err
	case len(b) != 1 || b[0] == notYet:
		return notYet, errors.New("it has not caught up yet")
	}
	return b[0], nil
}

// A node with a configured directory ID, as in compose.yaml, cannot reuse it after losing its data:
// Raft would count on the lost log and votes. With --replace it derives a new ID from the configured
// one and joins like any other replacement, so the rest of its configuration can stay.

// ErrNewIdentity makes node.Run start the node again.
var ErrNewIdentity = errors.New("the data directory has a new ID")

// AsReplacement turns the other initial voters into seeds.
func AsReplacement(cfg config.Config) config.Config {
	cfg.Join = slices.Clone(cfg.Join)
	for _, v := range cfg.Voters {
		if v.Directory != cfg.DirectoryID {
			cfg.Join = append(cfg.Join, v.Address)
		}
	}
	cfg.Voters, cfg.DirectoryID = nil, ""
	return cfg
}

// retireIdentity handles a node without a metadata log whose ID has been used before. It always
// returns an error: ErrNewIdentity once the directory has a new ID.
func (mm *Manager) retireIdentity() error {
	d, lost := mm.Dir, mm.Dir.Directory
	if !mm.Config.Replace || mm.Life.WasMember {
		remedy := "start it with --replace (BARNABAS_REPLACE=true) and its node.id"
		if mm.Life.WasMember {
			remedy = "move the remaining files aside (`barnabas data set-aside`) and " + remedy
		}
		return fmt.Errorf("the data directory %s has no metadata log, but this node (%s) was a cluster member: "+
			"mount or restore its data directory or, only if that is permanently lost, %s", d.Path, lost, remedy)
	}
	next, err := d.Retire()
	if err != nil {
		return err
	}
	return fmt.Errorf("%w: %s replaces the lost %s", ErrNewIdentity, next, lost)
}

// Displaced asks the voters whether this node was replaced or unregistered, or is a copy, and returns an
// explanation. It returns "" unless one of them confirms it.
func (mm *Manager) Displaced(ctx context.Context) string {
	if !mm.Life.WasMember || mm.Raft.Leader().ID != "" {
		return ""
	}
	for _, m := range mm.Raft.Members() {
		if !m.Voter || m.ID == mm.Dir.Directory {
			continue
		}
		answer, err := mm.askKnows(ctx, peer.ToDirectory(m.ID), nil)
		if peer.CodeOf(err) == peer.CodeDuplicate {
			return "the voters refuse this node: " + err.Error()
		}
		if errors.Is(err, peer.ErrUnregistered) {
			return "this node was unregistered: to rejoin, start it with a join token (`barnabas cluster token` on a cluster member)"
		}
		if answer == knowsNot || errors.Is(err, peer.ErrRemoved) {
			return fmt.Sprintf("another data directory has replaced %s (--replace), or `cluster recover` restored metadata from before this node joined: "+
				"start this node with the other directory, or move this one aside (`barnabas data set-aside`) and join as a new node. "+
				"Keep %s: it may hold the only copy of some partitions",
				mm.Dir.Path, mm.Dir.PartitionsDir())
		}
	}
	return ""
}
