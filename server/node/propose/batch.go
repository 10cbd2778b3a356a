package propose

import (
	"context"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// change describes committed commands that the other brokers should apply before a client learns of them.
type change struct {
	index      id.Index // of the last command; 0 if there is none
	makesTopic bool
	deadline   time.Time // for the wait
}

// batch combines the changes of one request.
type batch struct {
	mu  sync.Mutex
	all change
}

type batchKey struct{}

func (b *batch) add(c change) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all.index, b.all.makesTopic = max(b.all.index, c.index), b.all.makesTopic || c.makesTopic
	if c.deadline.After(b.all.deadline) {
		b.all.deadline = c.deadline
	}
}

// Batch returns a context under which Propose does not wait for the other brokers. Call finish after
// the last Propose has returned: it waits once for all the commands.
func (p *Proposer) Batch(ctx context.Context) (_ context.Context, finish func()) {
	b := &batch{}
	return context.WithValue(ctx, batchKey{}, b), func() {
		if b.all.index != 0 {
			p.awaitChange(ctx, b.all)
		}
	}
}

// committed waits for the other brokers to apply a command, or leaves that to the batch of ctx.
func (p *Proposer) committed(ctx context.Context, index id.Index, makesTopic bool) {
	c := change{index, makesTopic, time.Now().Add(othersLimit)}
	if deadline, ok := ctx.Deadline(); ok {
		c.deadline = deadline
	}
	if b, ok := ctx.Value(batchKey{}).(*batch); ok {
		b.add(c)
	} else {
		p.awaitChange(ctx, c)
	}
}

// awaitChange waits for the other live brokers to apply c: for up to othersLimit after the creation of a topic,
// and otherwise for only administrativeLimit.
func (p *Proposer) awaitChange(ctx context.Context, c change) {
	ctx, cancel := context.WithDeadline(ctx, c.deadline)
	defer cancel()
	if c.makesTopic {
		p.AwaitOthers(ctx, c.index)
	} else {
		p.awaitBriefly(ctx, c.index)
	}
}
