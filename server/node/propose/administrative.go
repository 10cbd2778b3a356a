package propose

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// administrativeLimit is how long the response to an administrative change waits for the other brokers
// to apply it. Tools read such a change back from any broker. One that takes longer is slow or
// unreachable, and must not hold up each change.
const administrativeLimit = 100 * time.Millisecond

// Some tools send one request for each item, as all do on the ZooKeeper port. After lateLimit
// consecutive waits for a broker have timed out, only one change in each latePause waits for it.
const (
	lateLimit = 3
	latePause = 2 * time.Second
)

// lateBrokers tracks the brokers that exceeded administrativeLimit at their last wait.
type lateBrokers struct {
	mu sync.Mutex
	by map[id.BrokerID]lateness
}

type lateness struct {
	timeouts int
	last     time.Time
}

func (l *lateBrokers) skips(b id.BrokerID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.by[b].timeouts >= lateLimit && time.Since(l.by[b].last) < latePause
}

// record takes the outcome of a wait. Concurrent timeouts count once, since one delay causes them all.
func (l *lateBrokers) record(b id.BrokerID, began time.Time, timedOut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !timedOut {
		delete(l.by, b)
	} else if !began.Before(l.by[b].last) {
		l.by[b] = lateness{l.by[b].timeouts + 1, time.Now()}
	}
}

// awaitBriefly waits up to administrativeLimit for the other brokers to apply index.
func (p *Proposer) awaitBriefly(ctx context.Context, index id.Index) {
	began := time.Now()
	briefly, cancel := context.WithTimeout(ctx, administrativeLimit)
	defer cancel()
	p.forOthers(func(b *state.Broker) {
		if p.late.skips(b.ID) {
			return
		}
		// A wait that the caller has cut short says nothing about the broker.
		if p.awaitOther(briefly, b, index); ctx.Err() == nil {
			p.late.record(b.ID, began, briefly.Err() != nil)
		}
	})
}

// isAdministrative reports whether c changes existing topics, configurations, quotas, credentials or
// ACLs. Such commands are rare, unlike writes of ordinary znodes.
func isAdministrative(c *statepb.Command) bool {
	path := ""
	switch body := c.GetBody().(type) {
	case *statepb.Command_SetConfig, *statepb.Command_DeleteTopic, *statepb.Command_CreatePartitions,
		*statepb.Command_ReassignPartitions, *statepb.Command_ElectLeaders:
		return true
	case *statepb.Command_Multi:
		return slices.ContainsFunc(body.Multi.Parts, isAdministrative) ||
			slices.ContainsFunc(body.Multi.Pipeline, func(step *statepb.PipelineStep) bool { return isAdministrative(step.Command) })
	case *statepb.Command_CreateZnode:
		path = body.CreateZnode.Path
	case *statepb.Command_SetZnode:
		path = body.SetZnode.Path
	case *statepb.Command_DeleteZnode:
		path = body.DeleteZnode.Path
	}
	return state.HoldsACLs(path) || strings.HasPrefix(path, "/delegation_token/")
}
