package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A member that loses its data and is initialized again forms a second cluster at an address that
// clients still use. The two clusters cannot authenticate each other, so both only report the
// conflict: it fails /healthz, and never affects readiness or service.

const (
	conflictInterval = 2 * time.Second
	// misdialLifetime exceeds the longest interval at which any version dials a missing member.
	misdialLifetime = 40 * time.Second

	conflictRemedy = "Clients may be writing to both clusters. Keep every data directory. " +
		"If a member lost its data and was initialized again, " +
		"stop it and move its new data directory aside with `barnabas data set-aside` (`barnabas log dump` reads the records that it accepted); " +
		"then restore the original directory, " +
		"or start it with --replace, --node.id and the flags that `barnabas cluster token` prints on an intact node"
)

// WatchConflicts maintains hm.conflict.
func (hm *Monitor) WatchConflicts(ctx context.Context) error {
	suspects := hm.Config.Join // probed at startup, and then for as long as they conflict
	for {
		if hm.Dir.ClusterID() != "" {
			var why string
			suspects, why = hm.probeForConflicts(ctx, slices.Concat(suspects, hm.missingMembers()))
			if why = cmp.Or(why, hm.misdialed()); why != "" && hm.conflict.Text() == "" {
				hm.Log.Error("cluster conflict", "detail", why)
			}
			hm.conflict.Set(why)
		}
		if !clock.Sleep(ctx, conflictInterval) {
			return nil
		}
	}
}

// missingMembers returns the addresses of the Raft members that may be down.
func (hm *Monitor) missingMembers() (addrs []string) {
	v, leaderless := hm.Raft.View(), hm.Raft.Leader().ID == ""
	for _, m := range hm.Raft.Members() {
		b, known := v.BrokerByDirectory(m.ID)
		missing := leaderless || known && b.Liveness != state.Live && b.Liveness != state.Unregistered
		if addr, ok := hm.Cluster.Address(m.ID); ok && missing && m.ID != hm.Dir.Directory {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// probeForConflicts returns the addresses at which another cluster responds, and describes the first.
func (hm *Monitor) probeForConflicts(ctx context.Context, addrs []string) (conflicting []string, why string) {
	slices.Sort(addrs)
	addrs = slices.Compact(addrs)
	findings := make([]string, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			switch remote, err := hm.Cluster.Probe(ctx, peer.ToAddr(addr)); {
			case errors.Is(err, peer.ErrOtherCluster):
				findings[i] = "belongs to another cluster"
			case errors.Is(err, trust.ErrOtherAuthority):
				findings[i] = "has the same cluster ID but another CA (a member that missed a CA rotation only needs `barnabas cluster token --for`)"
			case err == nil && remote.Epoch != 0 && hm.isOutsider(remote.Directory):
				findings[i] = "belongs to another cluster with the same ID"
			}
		})
	}
	wg.Wait()
	for i, finding := range findings {
		if finding != "" {
			conflicting = append(conflicting, addrs[i])
			why = cmp.Or(why,
				fmt.Sprintf("this node's cluster %s expects a member at %s, but the node there %s. %s. "+
					"If the address in barnabas.join is wrong, correct it",
					hm.Dir.ClusterID(), addrs[i], finding, conflictRemedy))
		}
	}
	return conflicting, why
}

// isOutsider reports whether this node has current metadata that does not know the directory.
func (hm *Monitor) isOutsider(d id.DirectoryID) bool {
	_, epoch := hm.Life.BrokerEpoch()
	_, known := hm.Raft.View().BrokerByDirectory(d)
	return epoch != 0 && hm.Raft.Leader().ID != "" && !known && hm.Peers.OutsideRaft(d)
}

// misdialed describes a recent connection from another cluster, or returns "". Only a sole voter can
// be an accidental founder; elsewhere an unauthenticated dialer must not even affect /healthz.
// A misdial is an incoming connection that was meant for another node or cluster.
func (hm *Monitor) misdialed() string {
	m, ok := hm.Cluster.LastMisdial()
	if !ok || time.Since(m.At) > misdialLifetime || !hm.isOutsider(m.Directory) ||
		slices.ContainsFunc(hm.Raft.Members(), func(m raftmeta.Member) bool { return m.Voter && m.ID != hm.Dir.Directory }) {
		return ""
	}
	return fmt.Sprintf("an unauthenticated node at %s expects a member of another cluster at this address, "+
		"so this node may have created cluster %s by mistake. %s",
		m.From, hm.Dir.ClusterID(), conflictRemedy)
}
