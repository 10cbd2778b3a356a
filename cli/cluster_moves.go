package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/cli/balance"
	"github.com/barnabas-mq/barnabas/cli/internal/output"
	"github.com/barnabas-mq/barnabas/cli/internal/throttle"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/display"
)

// Reassignments run in batches, so that no broker copies everything at once.
const (
	reassignBatchSize    = 50
	reassignPollInterval = 200 * time.Millisecond
	pollsPerDiagnosis    = 10 // polls between calls to blockedReassignment
)

// applyMoves executes the reassignments in batches and elects the preferred leaders after each.
// t is nil without a throttle.
func applyMoves(ctx context.Context, out *output.Printer, adm *kadm.Client, moves []balance.Move, t *throttle.Throttle) error {
	done := 0
	for some := range slices.Chunk(moves, reassignBatchSize) {
		req := kadm.AlterPartitionAssignmentsReq{}
		topics := kadm.TopicsSet{}
		for _, m := range some {
			req.Assign(m.Topic, m.Number, m.To)
			topics.Add(m.Topic, m.Number)
		}
		if err := t.List(ctx, some); err != nil {
			return fmt.Errorf("set the throttle: %w", err)
		}
		res, err := adm.AlterPartitionAssignments(ctx, req)
		if err != nil {
			return fmt.Errorf("reassign %s: %w", display.Count(len(some), "partition"), err)
		}
		for _, r := range res.Sorted() {
			if r.Err != nil && !errors.Is(r.Err, kerr.UnknownTopicOrPartition) { // its topic may have been deleted since
				return fmt.Errorf("reassign %s-%d: %w: %s", r.Topic, r.Partition, r.Err, r.ErrMessage)
			}
		}
		if err := awaitMoves(ctx, out, adm, topics); err != nil {
			return err
		}
		if err := t.Unlist(ctx, some); err != nil {
			return fmt.Errorf("remove the throttle: %w", err)
		}
		done += len(some)
		if _, err := adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, topics); err != nil {
			return fmt.Errorf("elect preferred leaders: %w", err)
		}
		out.Progress("%d of %s reassigned\n", done, display.Count(len(moves), "partition"))
	}
	return nil
}

// awaitMoves waits until the reassignment of each partition has finished.
func awaitMoves(ctx context.Context, out *output.Printer, adm *kadm.Client, moving kadm.TopicsSet) error {
	polls := 0
	reported := ""
	return pollUntil(ctx, func() bool {
		polls++
		if polls%pollsPerDiagnosis == 0 {
			if why := blockedReassignment(ctx, adm, moving); why != reported {
				reported = why
				out.Progress("%s", why)
			}
		}
		if left, err := adm.ListPartitionReassignments(ctx, moving); err == nil {
			moving = nil
			left.Each(func(r kadm.ListPartitionReassignmentsResponse) { moving.Add(r.Topic, r.Partition) })
		}
		return len(moving) == 0
	})
}

// blockedReassignment describes the first reassignment that is waiting for an offline broker, or
// returns "".
func blockedReassignment(ctx context.Context, adm *kadm.Client, moving kadm.TopicsSet) string {
	m, _ := adm.Metadata(ctx, moving.Topics()...) // best effort: empty after an error
	moves, _ := adm.ListPartitionReassignments(ctx, moving)
	live := m.Brokers.NodeIDs()
	for _, move := range moves.Sorted() {
		p, known := m.Topics[move.Topic].Partitions[move.Partition]
		// A move needs its new replicas. Without a leader there is no source to copy from, so any offline
		// replica may be the cause.
		needed := move.AddingReplicas
		if p.Leader < 0 {
			needed = move.Replicas
		}
		offline := slices.DeleteFunc(needed, func(b int32) bool { return slices.Contains(live, b) })
		if known && len(offline) > 0 {
			return fmt.Sprintf("%s-%d is waiting for offline brokers: %v\n", move.Topic, move.Partition, offline)
		}
	}
	return ""
}

func pollUntil(ctx context.Context, done func() bool) error {
	for !done() {
		if !clock.Sleep(ctx, reassignPollInterval) {
			return fmt.Errorf("reassignments in progress continue on the brokers: %w", ctx.Err())
		}
	}
	return nil
}
