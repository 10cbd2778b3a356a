package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The request time quota covers only processing, so waits for Raft, coordinators, records and acks
// are subtracted. waitsKey is the context key of the call that accumulates them.

type waitsKey struct{}

// countWaits attaches c to ctx if quotas apply, so that waiting can record waits.
func countWaits(ctx context.Context, c *call) context.Context {
	if !c.hasQuotas {
		return ctx
	}
	return context.WithValue(ctx, waitsKey{}, c)
}

// waiting records wait time until the returned function is called.
func waiting(ctx context.Context) func() {
	c, _ := ctx.Value(waitsKey{}).(*call)
	if c == nil {
		return func() {}
	}
	begun := time.Now()
	return func() { c.waited.Add(int64(time.Since(begun))) }
}

// working records processing time until the returned function is called.
func (c *call) working() func() {
	begun := time.Now()
	return func() { c.handlingTime += time.Since(begun) }
}

// worked returns the processing time less the waits. It is clamped at 0, because waits can overlap.
func (c *call) worked() time.Duration { return max(0, c.handlingTime-time.Duration(c.waited.Load())) }

// timed wraps the blocking dependencies to record their wait time.
func timed(d Deps) Deps {
	d.Proposer, d.Groups, d.Partitions = timedProposer{d.Proposer}, timedGroups{d.Groups}, timedPartitions{d.Partitions}
	quorum := d.Quorum
	d.Quorum = func(ctx context.Context) Quorum { defer waiting(ctx)(); return quorum(ctx) }
	ends := d.LogEnds
	d.LogEnds = func(ctx context.Context, of []id.TopicPartition) []id.Offset {
		defer waiting(ctx)()
		return ends(ctx, of)
	}
	for _, ask := range []*func(context.Context) error{&d.ProveLeading, &d.InTouch} {
		if plain := *ask; plain != nil {
			*ask = func(ctx context.Context) error { defer waiting(ctx)(); return plain(ctx) }
		}
	}
	return d
}

type timedProposer struct{ Proposer }

func (p timedProposer) Propose(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error) {
	defer waiting(ctx)()
	return p.Proposer.Propose(ctx, cmd)
}

type timedGroups struct{ Groups }

func (g timedGroups) Do(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error) {
	defer waiting(ctx)()
	return g.Groups.Do(ctx, cmd)
}

func (g timedGroups) Commit(ctx context.Context, limit time.Duration, c *statepb.CommitOffsets) (*statepb.Result, error) {
	defer waiting(ctx)()
	return g.Groups.Commit(ctx, limit, c)
}

func (g timedGroups) Ask(ctx context.Context, clientID string, who acl.Client, req kmsg.Request) (kmsg.Response, error) {
	defer waiting(ctx)()
	return g.Groups.Ask(ctx, clientID, who, req)
}

type timedPartitions struct{ Partitions }

func (p timedPartitions) BeginAppend(items []partition.AppendItem, acks int16) Appending {
	return timedAppending{p.Partitions.BeginAppend(items, acks)}
}

type timedAppending struct{ Appending }

func (a timedAppending) Wait(ctx context.Context, timeout time.Duration) []partition.AppendResult {
	defer waiting(ctx)()
	return a.Appending.Wait(ctx, timeout)
}

// Fetch counts only the long poll as waiting; reading is work.
func (p timedPartitions) Fetch(ctx context.Context, req *partition.FetchRequest) []partition.FetchResult {
	out := p.Partitions.Fetch(ctx, req)
	if c, _ := ctx.Value(waitsKey{}).(*call); c != nil {
		c.waited.Add(int64(req.Waited))
	}
	return out
}

func (p timedPartitions) DeleteRecords(
	ctx context.Context,
	items []partition.DeleteItem,
	timeout time.Duration,
) []partition.DeleteResult {
	defer waiting(ctx)()
	return p.Partitions.DeleteRecords(ctx, items, timeout)
}

func (p timedPartitions) AbortHanging(ctx context.Context, in []id.TopicPartition) []error {
	defer waiting(ctx)()
	return p.Partitions.AbortHanging(ctx, in)
}
