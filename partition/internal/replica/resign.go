package replica

import (
	"context"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// resign transfers leadership to another live ISR member and leaves the ISR, because this log has
// failed, is corrupt or has lost records, and can be repaired only as a follower. heir, unless
// NoBroker, has the longest log; if it is this broker, only the epoch changes.
//
// Without a successor it keeps trying. A corrupt leader meanwhile serves its intact records. A
// failed sole ISR member starts a new epoch once its log, which has all synced records, is
// reopened. The replica must not serve in this epoch while a proposal may be in flight;
// term.resigning ensures that.
func (p *proposer) resign(epoch id.LeaderEpoch, heir id.BrokerID) {
	p.env.Go(func(ctx context.Context) {
		for p.resignOnce(ctx, epoch, heir) {
			if !clock.Sleep(ctx, env.RetryBackoff) {
				return
			}
		}
	})
}

// resignOnce makes one attempt, and reports whether to retry.
func (p *proposer) resignOnce(ctx context.Context, epoch id.LeaderEpoch, heir id.BrokerID) (again bool) {
	self, _ := p.env.Self()
	row := p.meta.Row()
	p.mu.Lock()
	wanted := p.lead.reviewResignation(row, epoch, heir)
	p.mu.Unlock()
	if !wanted {
		return false
	}
	to, isr := p.successor(ctx, row, self, heir)
	if to == id.NoBroker {
		return true
	}
	p.mu.Lock()
	stopped := p.lead.stoppedAt(epoch)
	p.mu.Unlock()
	e := &statepb.Election{TopicId: p.meta.topicID[:], Partition: p.meta.tp.Partition, PartitionEpoch: int32(row.Epoch), Leader: int32(to),
		Unclean: !row.HasCommitted(to), Resigned: stopped}
	for _, b := range isr {
		e.Isr = append(e.Isr, int32(b))
	}
	if p.elector.elect(ctx, e) == 0 {
		return true
	}
	p.meta.logger().Info("resigned as leader", slog.Int("epoch", int(epoch)), slog.Int("to", int(to)), slog.Any("isr", isr))
	return false
}

// successor returns the next leader and ISR, or NoBroker. It prefers heir, then the first reachable
// ISR member. A sole ISR member chooses, in order:
//   - itself, if its log has been reopened;
//   - an eligible replica, if it can no longer lead;
//   - any replica, if its log has failed and an unclean election is allowed. That replica compares
//     logs with all live ones before it leads.
func (p *proposer) successor(ctx context.Context, row *state.Partition, self, heir id.BrokerID) (id.BrokerID, []id.BrokerID) {
	if heir == self {
		return self, row.ISR
	}
	rest := slices.DeleteFunc(slices.Clone(row.ISR), func(b id.BrokerID) bool { return b == self })
	if heir != id.NoBroker && !slices.Contains(rest, heir) {
		return heir, []id.BrokerID{heir}
	}
	first := func(of []id.BrokerID) id.BrokerID {
		for _, b := range row.Replicas {
			if b != self && slices.Contains(of, b) && p.elector.reachable(ctx, b) {
				return b
			}
		}
		return id.NoBroker
	}
	to := heir
	if to == id.NoBroker {
		to = first(rest)
	}
	if to == id.NoBroker && len(rest) == 0 {
		p.mu.Lock()
		role := p.lead.role
		p.mu.Unlock()
		if role == Idle {
			return self, []id.BrokerID{self}
		}
		if role != Leading { // a corrupt leader may still have more than they do
			to = first(row.Eligible)
		}
		if to == id.NoBroker && role == Failed && (row.Unclean || p.meta.Config().Unclean) {
			to = first(row.Replicas)
		}
		if to != id.NoBroker {
			rest = []id.BrokerID{to}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lead.successorChosen(row.LeaderEpoch, to)
	return to, rest
}

// stoppedAt reports whether this replica has permanently stopped serving in epoch.
func (ld *leadership) stoppedAt(epoch id.LeaderEpoch) bool {
	return ld.role != Leading && ld.finishedEpoch >= epoch
}

// reviewResignation reports whether a resignation from epoch is still needed, and otherwise undoes it.
func (ld *leadership) reviewResignation(row *state.Partition, epoch id.LeaderEpoch, heir id.BrokerID) (needed bool) {
	self, _ := ld.env.Self()
	switch {
	case row.Leader != self || row.LeaderEpoch != epoch || ld.role == Closed: // a closed replica gets no metadata updates
		return false
	case heir == id.NoBroker && ld.leadsIn(epoch) && !ld.repair.corrupt():
		// The corruption disappeared before a successor took over. If an earlier proposal still
		// commits, the next leader waits for this one's lease to expire.
		ld.term.resigning = false
		return false
	case heir != id.NoBroker && !ld.env.IsLive(heir):
		ld.compareWithout(epoch, heir)
		return false
	}
	return true
}

// successorChosen stops serving before an election is proposed. If there is no successor, serving
// resumes: an earlier successor's death changed the row, which voids the proposals that named it.
func (ld *leadership) successorChosen(epoch id.LeaderEpoch, to id.BrokerID) {
	if ld.leadsIn(epoch) {
		ld.term.resigning = to != id.NoBroker
	}
}
