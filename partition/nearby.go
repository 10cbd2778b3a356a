package partition

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Consumers may read from a follower in their rack (KIP-392). The leader tells them which; they come back to it when the follower refuses, and from time to time.

// nearby says whether a request may be answered by a follower: clients understand that from version 11 on, and only those with a rack are sent there. It does
// not ask for the follower's own setting: else its leader would send clients there in vain while the setting is switched on node by node.
func (req *FetchRequest) nearby() bool { return req.Version >= 11 && req.Rack != "" }

// readableLocked says whether a consumer may read here: from a leader, or from a follower that is in sync and hears of the cluster. One that does not would
// keep its readers from what is new for as long as they do not ask the leader. One that has not heard of this leader what is committed might show less
// than was shown before.
func (r *replica) readableLocked(req *FetchRequest, epoch id.LeaderEpoch) error {
	if r.s.role != following || !req.nearby() {
		return r.leadsLocked(epoch)
	}
	if err := r.epochLocked(epoch); err != nil {
		return err
	}
	self, _ := r.m.deps.Self()
	_, leased := r.m.deps.Lease().Held(r.m.deps.Clock.Boot())
	if row := r.row.Load(); row.LeaderEpoch != r.s.epoch || !slices.Contains(row.ISR, self) || !leased || !r.s.marked || r.s.damagedAt >= 0 {
		return fmt.Errorf("%w: %s is a follower of broker %d and may be out of sync", ErrNotLeader, r, row.Leader)
	}
	return nil
}

// nearbyLocked is the replica that a client should read from in place of this leader; nil: none. Followers of builds of level 1 refuse consumers, and franz-go
// would ask one again and again for half an hour after its node has gone back.
func (r *replica) nearbyLocked(req *FetchRequest, item *FetchItem) *id.BrokerID {
	if r.s.role != leading || item.bound.stays || !r.m.cfg.ReadNearby || !req.nearby() || r.m.view().Level() < state.NearbyLevel {
		return nil
	}
	leader := r.leaderLocked(r.m.deps.Clock.Boot())
	if b := leader.Nearby(req.Rack, req.Listener, item.Offset); b != id.NoBroker {
		return &b
	}
	return nil
}

// A fence cuts off one connection, and only the leader knows which one got a record. So whoever fetches from the address of a consumer by ZooKeeper that
// owns the partition reads from the leader (docs/design/zookeeper-groups.md).

// sendBackFor is how long a follower refuses such a connection in one leader epoch. The leader has heard of the claim by then. If it still sends the client here, it sees it
// at another address, and the client would go to and fro for ever.
const sendBackFor = 10 * time.Second

// bound is what ties a fetch to the leader.
type bound struct {
	stays    bool // the leader does not send it elsewhere
	goesBack bool // a follower refuses it
}

// claim is what a connection's last fetch of a partition has met.
type claim struct {
	holds bool
	epoch id.LeaderEpoch // a former leader, or the follower of a new one, has not sent it back yet
	since time.Duration
}

// bind notes whether a partition is claimed from the connection's host. The connection stays with the leader when the claim has ended: its fence comes only then.
func (c *clientConn) bind(tp id.TopicPartition, claimed bool, epoch id.LeaderEpoch, now time.Duration) bound {
	last, ever := c.claims[tp]
	if claimed != last.holds || claimed && epoch != last.epoch {
		if c.claims == nil {
			c.claims = map[id.TopicPartition]claim{}
		}
		last = claim{holds: claimed, epoch: epoch, since: now}
		c.claims[tp] = last
	}
	return bound{stays: ever || claimed, goesBack: claimed && now-last.since < sendBackFor}
}
