package replica

import (
	"context"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file has the planned transfers of leadership: when this broker shuts down, is demoted, or cannot write. A
// leader whose own log is unusable resigns instead (resign.go). Package stepaside decides from the fault and the
// condition of the candidates whether the leader should Go or Stay (elector.go).

// maxElections bounds the leadership transfers in one command.
const maxElections = 1024

// TransferLeadership elects another ISR member for each chosen replica that leads. It returns the
// number of transfers, and whether some remain to be retried.
func (s *Set) TransferLeadership(
	ctx context.Context, fault stepaside.Fault, chosen func(*Replica) bool,
) (transferred int, again bool) {
	var elections []*statepb.Election
	// The candidates' fetches have reported their disks, so one probe of each broker is enough.
	probed := map[id.BrokerID]stepaside.Condition{}
	probe := func(b id.BrokerID) stepaside.Condition {
		if _, known := probed[b]; !known {
			probed[b] = stepaside.Unknown
			reachable := s.elector.reachable(ctx, b)
			if reachable {
				probed[b] = stepaside.Working
			}
		}
		return probed[b]
	}
	for _, r := range s.All() {
		if !chosen(r) {
			continue
		}
		r.mu.Lock()
		row, writers := r.lead.writableSuccessors()
		r.mu.Unlock()
		// No broker is probed if the leader would have to stay even with all candidates working.
		beforeProbes := stepaside.Situation{
			Fault: fault, Action: stepaside.Transfer, MinISR: r.Meta.minISR(),
			Others: stepaside.Tally{Unknown: len(writers)},
		}
		if stepaside.Decide(beforeProbes) == stepaside.Stay {
			continue
		}
		to, verdict := firstSuccessor(fault, writers, probe)
		if verdict != stepaside.Go {
			continue
		}
		if len(elections) == maxElections {
			again = true
			break
		}
		elections = append(elections, &statepb.Election{
			TopicId: r.TopicID[:], Partition: r.ID.Partition, PartitionEpoch: int32(row.Epoch), Leader: int32(to),
		})
	}
	if len(elections) == 0 {
		return 0, false
	}
	transferred = s.elector.elect(ctx, elections...)
	if transferred > 0 {
		s.env.Log.Info("transferred partition leadership", slog.Int("partitions", transferred),
			slog.Int("remaining", len(elections)-transferred), slog.String("reason", fault.String()))
	}
	return transferred, again || transferred < len(elections)
}

// writableSuccessors lists the other live ISR members that can write, longest log first, or none if
// this replica does not lead. It keeps leading until the election is applied, and stays in the ISR
// until its fetches ask the next leader to remove it.
func (ld *leadership) writableSuccessors() (row *state.Partition, successors []id.BrokerID) {
	row = ld.meta.Row()
	if ld.leads(-1) != nil || ld.tenure.resigning {
		return row, nil
	}
	var need id.Offset // after a disk fault, any successor is better than none
	if ld.shuttingDown.Load() {
		need = ld.tenure.acks.acked
	}
	return row, new(ld.input(0)).Successors(need)
}
