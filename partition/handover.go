package partition

import (
	"context"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// maxGiven is how many leaderships go with one command.
const maxGiven = 1024

// giveAway hands over those of the chosen replicas that others can lead; again says that there is more to do soon.
func (m *Manager) giveAway(ctx context.Context, why string, chosen func(*replica) bool) (given int, again bool) {
	var elections []*statepb.Election
	asked := map[id.BrokerID]bool{}
	answers := func(b id.BrokerID) bool {
		if _, known := asked[b]; !known {
			asked[b] = m.answers(ctx, b)
		}
		return asked[b]
	}
	for _, r := range m.all() {
		if !chosen(r) {
			continue
		}
		row, writers := r.writers()
		i := slices.IndexFunc(writers, answers)
		if i < 0 {
			continue
		}
		if again = len(elections) == maxGiven; again {
			break
		}
		elections = append(elections, &statepb.Election{TopicId: r.topicID[:], Partition: r.tp.Partition, PartitionEpoch: int32(row.Epoch), Leader: int32(writers[i])})
	}
	if len(elections) == 0 {
		return 0, false
	}
	given = m.elect(ctx, elections...)
	if given > 0 {
		m.log.Info("transferred partition leadership", slog.Int("partitions", given), slog.Int("remaining", len(elections)-given), slog.String("reason", why))
	}
	return given, again || given < len(elections)
}

// writers are the other live members of the ISR that can write, by their last fetches, longest log first; none if this replica does
// not lead. It leads on until an election is applied, and stays in the ISR, which its own fetches ask the next leader to leave.
func (r *replica) writers() (row *state.Partition, can []id.BrokerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	row = r.row.Load()
	if r.leadsLocked(-1) != nil || r.s.lead.resigning {
		return row, nil
	}
	var need id.Offset // after a disk fault, any successor is better than none
	if r.m.leaving.Load() {
		need = r.s.lead.acked
	}
	return row, new(r.leaderLocked(0)).Successors(need)
}
