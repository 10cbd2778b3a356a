package partition

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// Consumers may read from a follower in their rack (KIP-392). The leader tells them which; they come back to it when the follower refuses, and from time to time.

// nearby says whether a request may be answered by a follower: clients understand that from version 11 on, and only those with a rack are sent there. It does
// not ask for the follower's own setting: else its leader would send clients there in vain while the setting is switched on node by node.
func (req *FetchRequest) nearby() bool { return req.Version >= 11 && req.Rack != "" }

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
