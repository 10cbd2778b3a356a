package node

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// clientProposer proposes commands for the Kafka and ZooKeeper ports. It adds this broker's
// partition limit and delete delay, and waits for all live brokers to learn of a new topic.
type clientProposer struct{ n *node }

func (p clientProposer) Propose(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	makesTopic := limitPartitions(c, p.n.cfg.Topics.MaxPartitions)
	p.n.addDeleteDelay(c)
	res, err := p.n.raft.Propose(ctx, c)
	if err == nil && res.Code == statepb.Code_OK && makesTopic {
		p.n.awaitOthers(ctx, id.Index(res.Index))
	}
	return res, err
}

func limitPartitions(c *statepb.Command, most int32) (makesTopic bool) {
	switch b := c.Body.(type) {
	case *statepb.Command_CreateTopic:
		b.CreateTopic.Most = most
		return true
	case *statepb.Command_UndeleteTopic:
		b.UndeleteTopic.Most = most
		return true
	case *statepb.Command_CreatePartitions:
		b.CreatePartitions.Most = most
	case *statepb.Command_Multi:
		for _, part := range b.Multi.Parts {
			makesTopic = limitPartitions(part, most) || makesTopic
		}
	}
	return makesTopic
}

// methodApplied returns once the callee has applied the Raft index in the 8-byte payload.
const methodApplied = "node.applied"

const (
	othersLimit = 5 * time.Second // an unresponsive broker is fenced by then
	othersPause = 50 * time.Millisecond
)

// awaitOthers waits until every other broker has applied index or is no longer live, in which case
// it serves no metadata until it catches up (see broker.Deps.InTouch). A client that switches
// brokers thus never sees the earlier state.
func (n *node) awaitOthers(ctx context.Context, index id.Index) {
	ctx, cancel := context.WithTimeout(ctx, othersLimit)
	defer cancel()
	self := n.selfID()
	var wg sync.WaitGroup
	for _, b := range n.raft.View().LiveBrokers() {
		if b.ID != self {
			wg.Go(func() { n.awaitOther(ctx, b, index) })
		}
	}
	wg.Wait()
}

func (n *node) awaitOther(ctx context.Context, b *state.Broker, index id.Index) {
	for {
		call, cancel := context.WithTimeout(ctx, time.Second) // it may be fenced meanwhile
		_, err := n.cluster.Call(call, cluster.ToBroker(b.ID), methodApplied, binary.BigEndian.AppendUint64(nil, uint64(index)))
		cancel()
		now, ok := n.raft.View().Broker(b.ID)
		if err == nil || !ok || now.Epoch != b.Epoch || now.Liveness != state.Live {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(othersPause):
		}
	}
}

func (n *node) handleApplied(ctx context.Context, _ cluster.Peer, payload []byte) ([]byte, error) {
	if len(payload) != 8 {
		return nil, errors.New("an index has 8 bytes")
	}
	return nil, n.raft.WaitIndex(ctx, id.Index(binary.BigEndian.Uint64(payload)))
}
