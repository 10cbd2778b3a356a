package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/balance"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const reassignHelp = `Add replicas to partitions, move them to given brokers, or cancel their reassignment.

Name the topics, or use --all. With --all, --replication-factor skips the partitions that have more replicas.

Without --yes the command only prints the plan. With --yes it waits for completion, and elects the preferred leaders of the
selected partitions. Ctrl-C does not cancel the reassignment.
Partitions stay available: a replica is removed only when the new ones are in sync. A cancellation takes effect once the
partition has a leader.` + throttleHelp

func (a *app) topicReassign() *cobra.Command {
	var b connect.Brokers
	var factor int
	var target []int32
	var all, cancel, yes bool
	var limit throttleFlag
	cmd := &cobra.Command{
		Use:   "reassign [TOPIC[:PARTITION,...]...]",
		Short: "Change the replicas of partitions",
		Long:  reassignHelp,
		Args: func(_ *cobra.Command, args []string) error {
			if all == (len(args) > 0) {
				return usagef("either name topics or partitions, such as orders or orders:3, or use --all")
			}
			return nil
		},
		Example: "  barnabas topic reassign orders --replication-factor 3 --yes\n" +
			"  barnabas topic reassign --all --replication-factor 3 --throttle 50MB --yes\n" +
			"  barnabas topic reassign orders:3 --brokers 4,5,6 --yes\n" +
			"  barnabas topic reassign orders --cancel --yes",
		RunE: b.WithClient(func(cmd *cobra.Command, args []string, cl *kgo.Client) error {
			ctx := cmd.Context()
			m, err := selectPartitions(ctx, cl, args)
			if err != nil {
				return err
			}
			if cancel {
				return cancelSelected(ctx, a.out, cl, m, yes)
			}
			wanted := m.Topics.TopicsSet()
			now, err := fetchLayout(ctx, cl)
			if err != nil {
				return err
			}
			selected := slices.DeleteFunc(slices.Clone(now.parts), func(p balance.Partition) bool {
				hasMore := all && factor > 0 && len(p.Replicas) > factor
				return hasMore || !wanted.Lookup(p.Topic, p.Number)
			})
			var moves []balance.Move
			if len(target) > 0 {
				moves, err = now.planMoves(selected, target)
			} else {
				moves, err = now.planGrowth(selected, factor)
			}
			if err != nil {
				return err
			}
			if err := showPlan(a.out, now.parts, now.brokers, now.dirs, moves, nil); err != nil {
				return err
			}
			if !yes {
				if len(moves) > 0 {
					a.out.Progress("\ndry run; add --yes to execute the plan\n")
				}
				return nil
			}
			return executeMoves(ctx, a.out, cl, now.newReassignment(moves, wanted), limit)
		}),
	}
	b.AddFlags(cmd)
	limit.addTo(cmd)
	f := cmd.Flags()
	f.IntVarP(&factor, "replication-factor", "r", 0, "add replicas until each partition has this many, spread over racks")
	f.Int32SliceVar(&target, "brokers", nil, "IDs of the brokers that are to hold the replicas, the preferred leader first")
	f.BoolVar(&all, "all", false, "select every topic")
	f.BoolVar(&cancel, "cancel", false, "cancel reassignments in progress and keep the original replicas")
	f.BoolVar(&yes, "yes", false, "execute the plan")
	cmd.MarkFlagsOneRequired("replication-factor", "brokers", "cancel")
	cmd.MarkFlagsMutuallyExclusive("replication-factor", "brokers", "cancel")
	cmd.MarkFlagsMutuallyExclusive("throttle", "cancel")
	return cmd
}

func (l layout) planGrowth(selected []balance.Partition, factor int) ([]balance.Move, error) {
	if factor < 1 || factor > len(l.brokers) {
		return nil, usagef("--replication-factor must be between 1 and the number of live brokers, %d", len(l.brokers))
	}
	for _, p := range selected {
		if len(p.Replicas) > factor {
			return nil, usagef("%s-%d has %s: to remove some, list those to keep with --brokers",
				p.Topic, p.Number, display.Count(len(p.Replicas), "replica"))
		}
	}
	return balance.Grow(selected, l.parts, l.brokers, factor), nil
}

func (l layout) planMoves(selected []balance.Partition, target []int32) (moves []balance.Move, err error) {
	for i, id := range target {
		if slices.Contains(target[:i], id) {
			return nil, usagef("--brokers names broker %d twice", id)
		}
	}
	for _, p := range selected {
		move := balance.Move{Partition: p, To: target}
		for _, id := range move.Copied() {
			if !slices.ContainsFunc(l.brokers, func(b balance.Broker) bool { return b.ID == id }) {
				return nil, fmt.Errorf("broker %d is offline or unknown: see `barnabas cluster status`", id)
			}
		}
		if !slices.Equal(p.Replicas, target) {
			moves = append(moves, move)
		}
	}
	return moves, nil
}

// cancelSelected cancels the reassignments of the partitions in m, and reports a throttle that they leave behind.
func cancelSelected(ctx context.Context, out *output.Printer, cl *kgo.Client, m kadm.Metadata, yes bool) error {
	wanted := m.Topics.TopicsSet()
	err := cancelReassignments(ctx, out, kadm.NewClient(cl), wanted, yes)
	if err == nil && yes {
		reportThrottledTopics(ctx, out, cl.Broker(int(m.Controller)), wanted.Topics())
	}
	return err
}

func cancelReassignments(ctx context.Context, printer *output.Printer, adm *kadm.Client, wanted kadm.TopicsSet, yes bool) error {
	moving, err := reassignmentsOf(ctx, adm, wanted)
	if err != nil {
		return fmt.Errorf("list reassignments: %w", err)
	}
	req, out := kadm.AlterPartitionAssignmentsReq{}, []outcome{}
	for _, m := range moving.Sorted() {
		req.CancelAssign(m.Topic, m.Partition)
		out = append(out, outcome{Name: fmt.Sprintf("%s-%d", m.Topic, m.Partition)})
	}
	if len(out) == 0 {
		return printer.Result(out, "no reassignment is in progress\n")
	}
	if !yes {
		return reportOutcomes(printer, "--yes would cancel the reassignment of", out)
	}
	results, err := adm.AlterPartitionAssignments(ctx, req)
	if err != nil {
		return fmt.Errorf("cancel reassignments: %w", err)
	}
	for i, m := range moving.Sorted() {
		if r := results[m.Topic][m.Partition]; r.Err != nil {
			out[i].Error = output.ErrorText(r.Err, r.ErrMessage)
		}
	}
	return reportOutcomes(printer, "cancelled the reassignment of", out)
}

// addPartitionsOn implements `topic alter --brokers`. kadm cannot assign the new partitions.
func addPartitionsOn(ctx context.Context, printer *output.Printer, cl *kgo.Client, names []string, total int, replicas []int32) error {
	const mostAtOnce = 10_000 // the request lists each one, so a mistyped total must not be expanded
	topics, err := kadm.NewClient(cl).ListTopicsWithInternal(ctx, names...)
	if err != nil {
		return fmt.Errorf("describe topics: %w", err)
	}
	req := kmsg.NewPtrCreatePartitionsRequest()
	for _, name := range names {
		added := max(total-len(topics[name].Partitions), 0)
		if added > mostAtOnce {
			return usagef("--brokers adds at most %d partitions at a time", mostAtOnce)
		}
		assignment := slices.Repeat([]kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: replicas}}, added)
		req.Topics = append(req.Topics, kmsg.CreatePartitionsRequestTopic{Topic: name, Count: int32(total), Assignment: assignment})
	}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return fmt.Errorf("alter topics: %w", err)
	}
	var out []outcome
	for _, t := range resp.Topics {
		o := outcome{Name: t.Topic, note: fmt.Sprintf(" to %d partitions", total)}
		if err := kafkaError(t.ErrorCode, t.ErrorMessage); err != nil {
			o.Error = err.Error()
		}
		out = append(out, o)
	}
	return reportOutcomes(printer, "altered", out)
}
