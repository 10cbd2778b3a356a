package replica

import (
	"context"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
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
// leadState.resigning ensures that.
func (r *Replica) resign(epoch id.LeaderEpoch, heir id.BrokerID) {
	r.env.Go(func(ctx context.Context) {
		for r.resignOnce(ctx, epoch, heir) {
			if !clock.Sleep(ctx, env.RetryBackoff) {
				return
			}
		}
	})
}

// resignOnce makes one attempt, and reports whether to retry.
func (r *Replica) resignOnce(ctx context.Context, epoch id.LeaderEpoch, heir id.BrokerID) (again bool) {
	self, _ := r.env.Self()
	row := r.row.Load()
	if row.Leader != self || row.LeaderEpoch != epoch || r.Status().Role == Closed { // a closed replica gets no metadata updates
		return false
	}
	if heir == id.NoBroker && r.cancelResignation(epoch) {
		return false
	}
	if heir != id.NoBroker && !r.env.IsLive(heir) {
		r.compareWithout(epoch, heir)
		return false
	}
	to, isr := r.successor(ctx, row, self, heir)
	if to == id.NoBroker {
		return true
	}
	e := &statepb.Election{TopicId: r.TopicID[:], Partition: r.ID.Partition, PartitionEpoch: int32(row.Epoch), Leader: int32(to),
		Unclean: !row.HasCommitted(to), Resigned: r.stoppedAt(epoch)}
	for _, b := range isr {
		e.Isr = append(e.Isr, int32(b))
	}
	if r.elect(ctx, e) == 0 {
		return true
	}
	r.Logger().Info("resigned as leader", slog.Int("epoch", int(epoch)), slog.Int("to", int(to)), slog.Any("isr", isr))
	return false
}

// elect proposes elections and returns how many were accepted, or 0 if the outcome is unknown.
func (s *shared) elect(ctx context.Context, elections ...*statepb.Election) (accepted int) {
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	res, err := s.env.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion, Level: state.MinLevel,
		Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: elections}},
	})
	if err != nil {
		return 0
	}
	for _, part := range res.Parts {
		if part.Code == statepb.Code_OK {
			accepted++
		}
	}
	return accepted
}

// successor returns the next leader and ISR, or NoBroker. It prefers heir, then the first reachable
// ISR member. A sole ISR member chooses, in order:
//   - itself, if its log has been reopened;
//   - an eligible replica, if it can no longer lead;
//   - any replica, if its log has failed and an unclean election is allowed. That replica compares
//     logs with all live ones before it leads.
func (r *Replica) successor(ctx context.Context, row *state.Partition, self, heir id.BrokerID) (id.BrokerID, []id.BrokerID) {
	if heir == self {
		return self, row.ISR
	}
	rest := slices.DeleteFunc(slices.Clone(row.ISR), func(b id.BrokerID) bool { return b == self })
	if heir != id.NoBroker && !slices.Contains(rest, heir) {
		return heir, []id.BrokerID{heir}
	}
	first := func(of []id.BrokerID) id.BrokerID {
		for _, b := range row.Replicas {
			if b != self && slices.Contains(of, b) && r.reachable(ctx, b) {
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
		r.mu.Lock()
		role := r.s.role
		r.mu.Unlock()
		if role == Idle {
			return self, []id.BrokerID{self}
		}
		if role != Leading { // a corrupt leader may still have more than they do
			to = first(row.Eligible)
		}
		if to == id.NoBroker && role == Failed && (row.Unclean || r.conf.Load().Unclean) {
			to = first(row.Replicas)
		}
		if to != id.NoBroker {
			rest = []id.BrokerID{to}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.s.role == Leading && r.s.epoch == row.LeaderEpoch {
		r.s.lead.resigning = to != id.NoBroker // safe to clear: the successor's death changed the row, which voids earlier proposals
	}
	return to, rest
}

// stoppedAt reports whether this replica has permanently stopped serving in epoch.
func (r *Replica) stoppedAt(epoch id.LeaderEpoch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.s.role != Leading && r.s.finishedEpoch >= epoch
}

// cancelResignation resumes serving if the corruption disappeared before a successor took over. If
// an earlier proposal still commits, the next leader waits for this one's lease to expire.
func (r *Replica) cancelResignation(epoch id.LeaderEpoch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.s.role != Leading || r.s.epoch != epoch || r.s.corruptFrom >= 0 {
		return false
	}
	r.s.lead.resigning = false
	return true
}

// reachable probes a broker with an empty replica fetch. The metadata learns of a crash late, and a
// partition handed to a dead broker could stay leaderless until that returns.
func (s *shared) reachable(ctx context.Context, b id.BrokerID) bool {
	if !s.env.IsLive(b) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, lease.Duration)
	defer cancel()
	req := peerwire.Request{Replica: id.NoBroker, SessionEpoch: peerwire.NoSession}
	_, err := s.env.Call(ctx, b, peerwire.MethodFetch, req.AppendTo(peerwire.Header()))
	return err == nil
}
