package replica

import (
	"context"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// resign hands the leadership of an epoch to another live member of the ISR and leaves the ISR, since this replica's disk failed, has
// damaged bytes, or lost records: it must not lead, and it can be repaired only from another. heir, unless NoBroker, is the one whose log is the
// longest; this broker as its own heir only begins a new epoch. With nobody to take over it waits: a damaged leader goes on with what is whole; a failed one that is the last of the ISR
// begins a new epoch once its log is open again, which has all that ever counted as synced. The replica must not serve at this epoch any
// more when a proposal may be under way: one that leads stops by r.s.lead.resigning.
func (r *Replica) resign(epoch id.LeaderEpoch, heir id.BrokerID) {
	r.env.Go(func(ctx context.Context) {
		for r.resignOnce(ctx, epoch, heir) {
			if !task.Sleep(ctx, env.RetryBackoff) {
				return
			}
		}
	})
}

// resignOnce makes one attempt; again says that the replica still has the leadership by what is known here.
func (r *Replica) resignOnce(ctx context.Context, epoch id.LeaderEpoch, heir id.BrokerID) (again bool) {
	self, _ := r.env.Self()
	row := r.row.Load()
	if row.Leader != self || row.LeaderEpoch != epoch || r.Status().Role == Closed { // one that was released hears of no row any more
		return false
	}
	if heir == id.NoBroker && r.leadsAfterAll(epoch) {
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

// elect proposes elections, and returns how many were accepted. Without an answer it is none, though they may have been.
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

// successor says who is to lead next, with which ISR: the heir; else the first replica left in the ISR that answers. If there is none but this one, then
// itself at the next epoch if its log is open again; else, if it cannot go on with what is whole, an eligible replica; else any, if its log cannot be opened and an operator or
// unclean.leader.election.enable allows that: whoever it is compares with all that live before it begins. NoBroker: nobody can now.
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
			if b != self && slices.Contains(of, b) && r.answers(ctx, b) {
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
		if role != Leading { // which has more than they, if no record is whole that all have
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
		r.s.lead.resigning = to != id.NoBroker // no more when the heir has died: that changed the row, which no earlier proposal survives
	}
	return to, rest
}

// stoppedAt: this replica will never answer at that epoch, or never again.
func (r *Replica) stoppedAt(epoch id.LeaderEpoch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.s.role != Leading && r.s.overEpoch >= epoch
}

// leadsAfterAll: the damage has gone before anybody took over, so this replica serves on. Should an earlier proposal still come true, the next
// leader waits for this one's lease to end, as for any that did not stop by itself.
func (r *Replica) leadsAfterAll(epoch id.LeaderEpoch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.s.role != Leading || r.s.epoch != epoch || r.s.damagedAt >= 0 {
		return false
	}
	r.s.lead.resigning = false
	return true
}

// answers asks another broker, by an empty replica fetch, whether it runs. The metadata learns of a death only after a while, and a partition that is
// given to a dead broker has no leader until that one is back.
func (s *shared) answers(ctx context.Context, b id.BrokerID) bool {
	if !s.env.IsLive(b) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, lease.Duration)
	defer cancel()
	req := peerwire.Request{Replica: id.NoBroker, SessionEpoch: peerwire.NoSession}
	_, err := s.env.Call(ctx, b, peerwire.MethodFetch, req.AppendTo(peerwire.Header()))
	return err == nil
}
