package peers

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
)

// A broker needs a lease from the controller to act as a partition leader. Without one, a write waits for
// lease.ReplacedAfter if the controller is probably being replaced, and for lease.IsolatedAfter otherwise.

const (
	// methodLeased has no payload. The response is empty unless the callee holds its broker lease.
	methodLeased = "node.leased"

	isolationInterval = 400 * time.Millisecond
	// sharedLossLifetime is how long a response counts. It covers the time by which a new controller's
	// leases reach the brokers one after another.
	sharedLossLifetime = 2 * lease.Duration
	// maxAsked bounds the calls during an election in a large cluster.
	maxAsked = 7
)

// Isolation decides, for all partitions, why this broker has no lease. If it reaches another node that
// has none either, the controller is probably being replaced. Otherwise the broker is isolated. A wrong
// decision only changes how long writes wait. It is safe for concurrent use.
type Isolation struct {
	nw    *Network
	clock clock.Clock
	lease func() lease.Lease

	sharedUntil atomic.Int64 // the Boot time until which another node counts as having no lease
}

// NewIsolation registers an RPC handler, so it must be called before the cluster port starts.
func NewIsolation(nw *Network, c clock.Clock, brokerLease func() lease.Lease) *Isolation {
	is := &Isolation{nw: nw, clock: c, lease: brokerLease}
	nw.Cluster.Handle(methodLeased, func(context.Context, peer.Peer, []byte) ([]byte, error) {
		if is.leased() {
			return []byte{1}, nil
		}
		return nil, nil
	})
	return is
}

func (is *Isolation) leased() bool {
	_, held := is.lease().Held(is.clock.Boot())
	return held
}

// Isolated is partition.Deps.Isolated.
func (is *Isolation) Isolated() bool { return is.clock.Boot() >= time.Duration(is.sharedUntil.Load()) }

// Run asks the other nodes while this broker has no lease, until ctx ends. The calls also show them that it runs,
// so that they relay the fetches with which its successors as partition leader collect its last records
// (peer.CallOrRelay).
func (is *Isolation) Run(ctx context.Context) error {
	var calls sync.WaitGroup
	defer calls.Wait()
	for clock.Sleep(ctx, clock.UntilBeat(is.clock, isolationInterval)) {
		if is.leased() {
			continue
		}
		for _, other := range is.others() {
			calls.Go(func() { is.ask(ctx, other) })
		}
	}
	return nil
}

// others returns the nodes to ask, voters first.
func (is *Isolation) others() []id.DirectoryID {
	var all []id.DirectoryID
	for _, m := range is.nw.Raft.Members() {
		switch {
		case m.ID == is.nw.Dir.Directory:
		case m.Voter:
			all = slices.Insert(all, 0, m.ID)
		default:
			all = append(all, m.ID)
		}
	}
	return all[:min(len(all), maxAsked)]
}

func (is *Isolation) ask(ctx context.Context, other id.DirectoryID) {
	ctx, cancel := context.WithTimeout(ctx, lease.Duration)
	defer cancel()
	leased, err := is.nw.Cluster.Call(ctx, peer.ToDirectory(other), methodLeased, nil)
	if err == nil && len(leased) == 0 {
		is.sharedUntil.Store(int64(is.clock.Boot() + sharedLossLifetime))
	}
}
