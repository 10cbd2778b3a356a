package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/balance"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/throttle"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// Reassignments run in batches, so that no broker copies everything at once.
const (
	reassignBatchSize    = 50
	reassignPollInterval = 200 * time.Millisecond
	pollsPerDiagnosis    = 10 // polls between calls to blockedReassignment and measureCopies
)

// reassignment is the work of one command that moves replicas.
type reassignment struct {
	moves []balance.Move // those that the command starts
	begun []balance.Move // those in progress that it waits for, such as those of an interrupted run
	// selected has the partitions that the command is about, and led those that end with their preferred leader.
	selected, led kadm.TopicsSet
	// topics are those of the plan. One that has another ID by now was deleted.
	topics kadm.TopicDetails
	// acceptsBegun decides on the outcome of the begun moves, which may be somebody else's.
	acceptsBegun placementCheck
}

// placementCheck reports whether the replicas with which a move has ended serve the command.
type placementCheck func(m balance.Move, replicas []int32) bool

func reachedTarget(m balance.Move, replicas []int32) bool { return slices.Equal(replicas, m.To) }

// avoids accepts any replicas that are not on the leaving brokers.
func avoids(leaving kadm.BrokerDetails) placementCheck {
	return func(_ balance.Move, replicas []int32) bool {
		return !slices.ContainsFunc(leaving, func(b kadm.BrokerDetail) bool { return slices.Contains(replicas, b.NodeID) })
	}
}

// newReassignment returns the work of a command that plans the moves for the selected partitions.
func (l layout) newReassignment(moves []balance.Move, selected kadm.TopicsSet) reassignment {
	begun := slices.DeleteFunc(slices.Clone(l.moving), func(m balance.Move) bool { return !selected.Lookup(m.Topic, m.Number) })
	return reassignment{moves: moves, begun: begun, selected: selected, led: selected, topics: l.topics, acceptsBegun: reachedTarget}
}

func partitionsOf(moves []balance.Move) (all kadm.TopicsSet) {
	for _, m := range moves {
		all.Add(m.Topic, m.Number)
	}
	return all
}

// run executes the moves in batches, waits for those that had begun, and elects the preferred leaders.
// t is nil without a throttle.
func (r reassignment) run(ctx context.Context, out *output.Printer, cl *kgo.Client, t *throttle.Throttle) error {
	replanned := partitionsOf(r.moves)
	awaited := slices.DeleteFunc(slices.Clone(r.begun), func(m balance.Move) bool { return replanned.Lookup(m.Topic, m.Number) })
	progress := copyProgress{total: bytesToCopy(r.moves) + bytesToCopy(awaited)}
	done := 0
	for some := range slices.Chunk(r.moves, reassignBatchSize) {
		if err := r.applyBatch(ctx, out, cl, some, t, progress); err != nil {
			return err
		}
		done += len(some)
		progress.done += bytesToCopy(some)
		out.Progress("%d of %s reassigned; %s\n", done, display.Count(len(r.moves), "partition"), progress.describe(0))
	}
	if len(awaited) > 0 {
		if err := awaitMoves(ctx, out, cl, awaited, progress); err != nil {
			return err
		}
		if err := r.confirmMoves(ctx, cl, awaited, r.acceptsBegun); err != nil {
			return err
		}
		out.Progress("%s in progress ended\n", display.Count(len(awaited), "reassignment"))
	}
	return electPreferredLeaders(ctx, out, kadm.NewClient(cl), r.led)
}

// applyBatch executes some moves, and elects their preferred leaders where that is possible at once.
func (r reassignment) applyBatch(
	ctx context.Context, out *output.Printer, cl *kgo.Client, moves []balance.Move, t *throttle.Throttle, progress copyProgress,
) error {
	adm := kadm.NewClient(cl)
	req := kadm.AlterPartitionAssignmentsReq{}
	for _, m := range moves {
		req.Assign(m.Topic, m.Number, m.To)
	}
	if err := t.List(ctx, moves); err != nil {
		return fmt.Errorf("set the throttle: %w", err)
	}
	res, err := adm.AlterPartitionAssignments(ctx, req)
	if err != nil {
		return fmt.Errorf("reassign %s: %w", display.Count(len(moves), "partition"), err)
	}
	for _, r := range res.Sorted() {
		if r.Err != nil && !errors.Is(r.Err, kerr.UnknownTopicOrPartition) { // its topic may have been deleted since
			return fmt.Errorf("reassign %s-%d: %w: %s", r.Topic, r.Partition, r.Err, r.ErrMessage)
		}
	}
	if err := awaitMoves(ctx, out, cl, moves, progress); err != nil {
		return err
	}
	if err := r.confirmMoves(ctx, cl, moves, reachedTarget); err != nil { // a cancellation also stops the later batches
		return err
	}
	if err := t.Unlist(ctx, moves); err != nil {
		return fmt.Errorf("remove the throttle: %w", err)
	}
	if _, err := adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, partitionsOf(moves)); err != nil {
		return fmt.Errorf("elect preferred leaders: %w", err)
	}
	return nil
}

// awaitMoves waits until each of the moves has ended, and shows the bytes copied meanwhile.
func awaitMoves(ctx context.Context, out *output.Printer, cl *kgo.Client, moves []balance.Move, progress copyProgress) error {
	adm := kadm.NewClient(cl)
	screen := out.Stdout
	if out.IsJSON() {
		screen = io.Discard
	}
	status := output.NewStatusLine(screen)
	defer status.Start()()
	moving := partitionsOf(moves)
	polls := 0
	reported := ""
	return pollUntil(ctx, func() bool {
		polls++
		if polls%pollsPerDiagnosis == 0 {
			why := blockedReassignment(ctx, adm, moving)
			if why != reported && why != "" {
				status.Println(why)
			}
			reported = why
			if bytes, ok := measureCopies(ctx, adm, moves); ok {
				status.Set(progress.describe(bytes))
			}
		}
		left, err := reassignmentsOf(ctx, adm, moving)
		if err == nil {
			moving = nil
			left.Each(func(r kadm.ListPartitionReassignmentsResponse) { moving.Add(r.Topic, r.Partition) })
		}
		return len(moving) == 0
	})
}

// confirmMoves fails unless the partitions have acceptable replicas or were deleted, because a
// reassignment also ends when it is cancelled. It allows time for the brokers' metadata to catch up.
func (r reassignment) confirmMoves(ctx context.Context, cl *kgo.Client, moves []balance.Move, accepts placementCheck) error {
	req := kmsg.NewPtrMetadataRequest() // kadm's cache may predate the end of the moves
	for _, topic := range partitionsOf(moves).Topics() {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	deadline := time.Now().Add(connect.ResponseTimeout)
	for {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return fmt.Errorf("confirm the reassignment: %w", err)
		}
		deleted, replicas := map[string]bool{}, map[id.TopicPartition][]int32{}
		for _, t := range resp.Topics {
			recreated := t.ErrorCode == 0 && t.TopicID != r.topics[deref(t.Topic)].ID
			deleted[deref(t.Topic)] = recreated || t.ErrorCode == kerr.UnknownTopicOrPartition.Code
			for _, p := range t.Partitions {
				replicas[id.TopicPartition{Topic: deref(t.Topic), Partition: p.Partition}] = p.Replicas
			}
		}
		i := slices.IndexFunc(moves, func(m balance.Move) bool {
			return !deleted[m.Topic] && !accepts(m, replicas[id.TopicPartition{Topic: m.Topic, Partition: m.Number}])
		})
		switch {
		case i < 0:
			return nil
		case time.Now().After(deadline):
			return fmt.Errorf("%s-%d is not on brokers %s: its reassignment was cancelled or replaced",
				moves[i].Topic, moves[i].Number, joinInts(moves[i].To))
		case !clock.Sleep(ctx, reassignPollInterval):
			return ctx.Err()
		}
	}
}

// blockedReassignment describes the first reassignment that is waiting for an offline broker, or
// returns "".
func blockedReassignment(ctx context.Context, adm *kadm.Client, moving kadm.TopicsSet) string {
	m, _ := adm.Metadata(ctx, moving.Topics()...) // best effort: empty after an error
	moves, _ := reassignmentsOf(ctx, adm, moving)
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
			return fmt.Sprintf("%s-%d is waiting for offline brokers: %v", move.Topic, move.Partition, offline)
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
