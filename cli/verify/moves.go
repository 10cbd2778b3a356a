package verify

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// moves is the workload that reassigns partitions of the records topic. The other workloads detect
// any damage.
type moves struct{ *load }

func (m moves) start(context.Context) error {
	if !m.o.NoMoves && m.serves(alterPartitionReassignments) && m.o.Replicas > 1 {
		m.writers.wg.Go(m.movePartitions)
	}
	return nil
}

// movePartitions repeatedly reassigns a random partition. Half of the moves first drop a replica,
// but only briefly, since any failure could then violate min.insync.replicas.
func (m moves) movePartitions() {
	ctx, random := m.writers.ctx, m.random("moves")
	for clock.Sleep(ctx, m.paced(200)) {
		partition := random.Int32N(m.o.Partitions)
		if random.IntN(2) == 0 {
			m.move(partition, m.o.Replicas-1, random)
			clock.Sleep(ctx, time.Second)
		}
		for !m.move(partition, m.o.Replicas, random) && clock.Sleep(ctx, time.Second) {
		}
	}
}

func (m moves) move(partition int32, replicas int16, random *rand.Rand) (begun bool) {
	ctx, cancel := context.WithTimeout(m.writers.ctx, 10*time.Second)
	defer cancel()
	brokers, err := m.admin.ListBrokers(ctx)
	ids := brokers.NodeIDs()
	if err != nil || len(ids) < int(m.o.Replicas) { // too few live brokers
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

func (moves) verify(context.Context, *Verdict) error { return nil }
func (moves) left() leftovers                        { return leftovers{} }
