// Package propose submits the metadata commands of the Kafka, ZooKeeper and admin ports to Raft.
//
// Proposer adds this broker's defaults to each command. After creating a topic it waits until all
// live brokers know the topic, and briefly after other administrative changes. It is safe for concurrent use.
package propose

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
)

// Deps holds the dependencies of Proposer.
type Deps struct {
	// Config returns the configuration with the brokers' settings for topics, also on a controller-only node.
	Config  func() *config.Config
	Cluster *peer.Cluster
	Raft    *raftmeta.Node
	Life    *lifecycle.State
}

// Proposer proposes commands on behalf of clients. It is safe for concurrent use.
type Proposer struct {
	Deps
	late lateBrokers
}

// New registers RPC handlers, so it must be called before the cluster port starts.
func New(d Deps) *Proposer {
	p := &Proposer{Deps: d, late: lateBrokers{by: map[id.BrokerID]lateness{}}}
	p.Cluster.Handle(methodApplied, p.HandleApplied)
	return p
}

// Propose adds this broker's partition limit and delete delay to a command and proposes it. If it
// creates a topic, Propose waits for all live brokers to learn of that. After other administrative
// changes it waits for at most administrativeLimit. Within a Batch it leaves both waits to that.
func (p *Proposer) Propose(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	makesTopic := limitPartitions(c, p.Config().Topics.MaxPartitions)
	p.addDeleteDelay(c)
	if create := c.GetCreateTopic(); create != nil {
		p.awaitPurge(ctx, create.Name)
	}
	if undelete := c.GetUndeleteTopic(); undelete != nil && p.Raft.View().NeedsPreparation(undelete) {
		if res, err := p.prepareUndelete(ctx, undelete); err != nil || res.Code != statepb.Code_OK {
			return res, err
		}
	}
	res, err := p.Raft.Proposer.Propose(ctx, c)
	if err == nil && res.Code == statepb.Code_OK && (makesTopic || isAdministrative(c)) {
		p.committed(ctx, id.Index(res.Index), makesTopic)
	}
	return res, err
}

// CatchUp waits until this node has applied every entry that was committed before the call. It writes
// to the log only if the leader supplies no read index, as during an election.
// Clients without any permission can cause calls.
func (p *Proposer) CatchUp(ctx context.Context) error {
	if err := p.Raft.Reads.AwaitReadIndex(ctx); err == nil || ctx.Err() != nil {
		return err
	}
	_, err := p.Raft.Proposer.Propose(ctx, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	return err
}

// prepareUndelete restores a topic's offsets in steps, and returns the outcome of the last one. A
// request that times out can be repeated, and continues where it stopped.
func (p *Proposer) prepareUndelete(ctx context.Context, undelete *statepb.UndeleteTopic) (*statepb.Result, error) {
	for {
		res, err := p.Raft.Proposer.Propose(ctx, &statepb.Command{
			Body: &statepb.Command_PrepareUndelete{PrepareUndelete: undelete},
		})
		if err != nil || res.Code != statepb.Code_OK || res.Value == 0 {
			return res, err
		}
	}
}

// awaitPurge waits until the offsets of a deleted topic with this name are gone. Apply would otherwise
// remove them all at once, while every other client waits.
func (p *Proposer) awaitPurge(ctx context.Context, topic string) {
	for v := p.Raft.View(); v.Purging(topic); v = p.Raft.View() {
		if p.Raft.WaitIndex(ctx, v.Index()+1) != nil {
			return
		}
	}
}

// limitPartitions writes the cluster's partition limit into c and its parts, and reports whether any of them
// creates or undeletes a topic.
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
	othersLimit = 5 * time.Second // after such a silence, a broker gets no lease until it has caught up
	othersPause = 50 * time.Millisecond
)

// AwaitOthers waits until every other broker has applied index or is no longer live, in which case
// it serves no metadata until it catches up (see kafka.Deps.InTouch). A client that switches
// brokers thus never sees the earlier state.
func (p *Proposer) AwaitOthers(ctx context.Context, index id.Index) {
	ctx, cancel := context.WithTimeout(ctx, othersLimit)
	defer cancel()
	p.forOthers(func(b *state.Broker) { p.awaitOther(ctx, b, index) })
}

// forOthers calls f concurrently for every other live broker.
func (p *Proposer) forOthers(f func(*state.Broker)) {
	self := p.Life.BrokerID()
	var wg sync.WaitGroup
	for _, b := range p.Raft.View().LiveBrokers() {
		if b.ID != self {
			wg.Go(func() { f(b) })
		}
	}
	wg.Wait()
}

func (p *Proposer) awaitOther(ctx context.Context, b *state.Broker, index id.Index) {
	for {
		call, cancel := context.WithTimeout(ctx, time.Second) // it may be fenced meanwhile
		_, err := p.Cluster.Call(call, peer.ToBroker(b.ID), methodApplied, binary.BigEndian.AppendUint64(nil, uint64(index)))
		cancel()
		now, ok := p.Raft.View().Broker(b.ID)
		if err == nil || !ok || now.Epoch != b.Epoch || now.Liveness != state.Live {
			return
		}
		if !clock.Sleep(ctx, othersPause) {
			return
		}
	}
}

// HandleApplied returns once this node has applied the Raft index in the 8-byte payload.
func (p *Proposer) HandleApplied(ctx context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	if len(payload) != 8 {
		return nil, errors.New("malformed request: expected an 8-byte Raft index")
	}
	return nil, p.Raft.WaitIndex(ctx, id.Index(binary.BigEndian.Uint64(payload)))
}

// addDeleteDelay puts this broker's default delay into the topic deletions of a command.
func (p *Proposer) addDeleteDelay(c *statepb.Command) {
	if d := c.GetDeleteTopic(); d != nil {
		ms := p.Raft.View().BrokerSettings(p.Life.BrokerID()).Number(
			setting.FileDeleteDelayMs.Broker,
			float64(p.Config().Log.DeleteDelay.Milliseconds()),
		)
		d.DefaultDelayMs = int64(min(ms, 1<<62))
	}
	for _, part := range c.GetMulti().GetParts() {
		p.addDeleteDelay(part)
	}
}
