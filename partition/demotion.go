package partition

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// yieldWhileDemoted transfers leadership away for as long as this broker is demoted, including that of
// new partitions.
func (m *Manager) yieldWhileDemoted(ctx context.Context) {
	for range task.Ticks(ctx, m.env.Clock, m.env.CheckEvery()) {
		m.YieldIfDemoted(ctx, m.env.View())
	}
}

// YieldIfDemoted makes one attempt to transfer the leadership of this broker's partitions, if v shows it
// as demoted. A reassignment to this broker completes first, or the controller would elect it again.
func (m *Manager) YieldIfDemoted(ctx context.Context, v *state.View) {
	self, _ := m.env.Self()
	if !v.Demoted(self) {
		return
	}
	m.replicas.TransferLeadership(ctx, stepaside.SlowDisk, func(r *replica.Replica) bool {
		row, ok := v.Partition(r.ID.Topic, r.ID.Partition)
		return ok && row.Leader == self && !row.MovesTo(self)
	})
}
