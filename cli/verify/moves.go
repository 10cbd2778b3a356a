package verify

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// moves are an administrator who gives the partitions of the records to other replicas. The other kinds judge what comes of it.
type moves struct{ *load }

func (m moves) start(context.Context) error {
	if !m.o.NoMoves && m.serves(alterPartitionReassignments) && m.o.Replicas > 1 {
		m.writers.wg.Go(m.movePartitions)
	}
	return nil
}

// movePartitions reassigns one partition after the other. Half of them first lose a replica, but only for a moment: such a partition may fall
// below min.insync.replicas at any fault.
func (m moves) movePartitions() {
	ctx, random := m.writers.ctx, m.random("moves")
	for pause(ctx, m.paced(200)) {
		partition := random.Int32N(m.o.Partitions)
		if random.IntN(2) == 0 {
			m.move(partition, m.o.Replicas-1, random)
			pause(ctx, time.Second)
		}
		for !m.move(partition, m.o.Replicas, random) && pause(ctx, time.Second) {
		}
	}
}

func (m moves) move(partition int32, replicas int16, random *rand.Rand) (begun bool) {
	ctx, cancel := context.WithTimeout(m.writers.ctx, 10*time.Second)
	defer cancel()
	brokers, err := m.admin.ListBrokers(ctx)
	ids := brokers.NodeIDs()
	if err != nil || len(ids) < int(m.o.Replicas) { // some are away, and the rest is needed
		return false
	}
	random.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	req := kadm.AlterPartitionAssignmentsReq{}
	req.Assign(m.recordsTopic, partition, ids[:replicas])
	moved, err := m.admin.AlterPartitionAssignments(ctx, req)
	if begun = err == nil && moved.Error() == nil; begun {
		m.ledger.moved()
	}
	return begun
}

func (moves) judge(context.Context, *Verdict) error { return nil }
func (moves) left() leftovers                       { return leftovers{} }
