package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
)

const electHelp = `Elect partition leaders.

By default, leadership returns to each partition's first replica if that is in sync. This loses nothing.

--unclean brings offline partitions back with the longest log among the running replicas. Records that only other replicas
have are lost, so first start every broker that you can. Name the partitions, or use --all for those that have no leader or
wait for lost brokers after "cluster recover". A partition whose leader has lost its log must be named.`

func (a *app) topicElect() *cobra.Command {
	var b connect.Brokers
	var all, unclean bool
	cmd := &cobra.Command{
		Use:     "elect [TOPIC[:PARTITION,...]...]",
		Short:   "Elect preferred leaders, or bring offline partitions back",
		Long:    electHelp,
		Args:    cobra.ArbitraryArgs,
		Example: "  barnabas topic elect --all\n  barnabas topic elect orders:3 --unclean",
		RunE: b.WithClient(func(cmd *cobra.Command, args []string, cl *kgo.Client) error {
			if all == (len(args) > 0) {
				return usagef("either name partitions, such as orders:3, or use --all")
			}
			if i := slices.IndexFunc(args, func(arg string) bool { return !strings.Contains(arg, ":") }); unclean && i >= 0 {
				return usagef("--unclean can lose records: name the partitions, such as %s:0,1, or use --all", args[i])
			}
			selected, err := selectPartitions(cmd.Context(), cl, args)
			if err != nil {
				return err
			}
			req := kmsg.NewPtrElectLeadersRequest()
			scope := "all offline partitions"
			if !all { // a null list lets the broker select the partitions
				scope = strings.Join(args, ", ")
				for _, t := range selected.Topics.Sorted() {
					req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{
						Topic:      t.Topic,
						Partitions: slices.Sorted(slices.Values(t.Partitions.Numbers())),
					})
				}
			}
			if unclean {
				req.ElectionType = int8(kadm.ElectLiveReplica)
				if err := prompt.Confirm(cmd, "accept the loss of records that no running replica has for "+scope); err != nil {
					return err
				}
			}
			verb, outcomes := "elected a leader for", []outcome(nil)
			if cmdline.IsDryRun(cmd) {
				verb, outcomes = "would elect a leader for", previewElection(selected, unclean, all)
			} else if outcomes, err = elect(cmd.Context(), cl, req); err != nil {
				return fmt.Errorf("elect leaders: %w", err)
			}
			// Metadata does not show why a leader refuses to serve, and so whether --all covers it.
			if unclean && all && (cmdline.IsDryRun(cmd) || len(outcomes) == 0) {
				if unserved := unavailablePartitions(cmd.Context(), cl, selected); len(unserved) > 0 {
					return errors.Join(reportOutcomes(a.out, verb, outcomes), reportUnserved(a.out, unserved, cmdline.IsDryRun(cmd)))
				}
			}
			if len(outcomes) == 0 {
				a.out.Progress("no election is needed\n")
			}
			return reportOutcomes(a.out, verb, outcomes)
		}),
	}
	prompt.SafeguardFlags(cmd)
	cmd.Annotations[prompt.Annotation] = "--unclean"
	b.AddFlags(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "select every partition that needs an election")
	cmd.Flags().BoolVar(&unclean, "unclean", false, "allow a replica that is not in sync to lead, which can lose records")
	return cmd
}

func reportUnserved(out *output.Printer, unserved []string, dryRun bool) error {
	list := strings.Join(unserved, "\n  ")
	if dryRun {
		_, err := fmt.Fprintf(out.Stderr, "these unavailable partitions would be included if they wait for brokers after `cluster recover`:\n  %s\n", list)
		return err
	}
	return fmt.Errorf("these partitions have a leader but are unavailable; "+
		"if `barnabas cluster doctor` reports lost logs, name them as TOPIC:PARTITION:\n  %s", list)
}

// selectPartitions returns the metadata of the partitions named as TOPIC[:PARTITION,...], which must
// exist, or of all partitions if args is empty.
func selectPartitions(ctx context.Context, cl *kgo.Client, args []string) (m kadm.Metadata, err error) {
	wanted, err := partitionSets(args)
	if err != nil {
		return m, err
	}
	if m, err = kadm.NewClient(cl).Metadata(ctx, wanted.names()...); err != nil {
		return m, fmt.Errorf("describe topics: %w", err)
	}
	for name, numbers := range wanted {
		t, listed := m.Topics[name]
		if !listed {
			t.Err = kerr.UnknownTopicOrPartition
		}
		if t.Err != nil {
			return m, fmt.Errorf("topic %s: %w", name, t.Err)
		}
		for n := range numbers {
			if _, ok := t.Partitions[n]; !ok {
				return m, fmt.Errorf("topic %s has no partition %d", name, n)
			}
		}
		for n := range t.Partitions {
			if len(numbers) > 0 && !numbers[n] {
				delete(t.Partitions, n)
			}
		}
	}
	return m, nil
}

// elect returns the outcomes for the partitions that needed an election.
func elect(ctx context.Context, cl *kgo.Client, req *kmsg.ElectLeadersRequest) ([]outcome, error) {
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	out := []outcome{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			o := outcome{Name: fmt.Sprintf("%s-%d", t.Topic, p.Partition)}
			if err := kerr.ErrorForCode(p.ErrorCode); errors.Is(err, kerr.ElectionNotNeeded) {
				continue
			} else if err != nil {
				o.Error = output.ErrorText(err, deref(p.ErrorMessage))
			}
			out = append(out, o)
		}
	}
	return out, kerr.ErrorForCode(resp.ErrorCode)
}

// previewElection predicts the outcomes of elect, whose request has no validate-only mode.
func previewElection(m kadm.Metadata, unclean, all bool) []outcome {
	out, live := []outcome{}, m.Brokers.NodeIDs()
	for _, t := range m.Topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			if len(p.Replicas) == 0 {
				continue
			}
			preferred := p.Replicas[0]
			running := slices.DeleteFunc(slices.Clone(p.Replicas), func(b int32) bool { return !slices.Contains(live, b) })
			o := outcome{Name: fmt.Sprintf("%s-%d", t.Topic, p.Partition)}
			switch {
			case unclean && all && p.Leader >= 0, !unclean && p.Leader == preferred:
				continue
			case unclean && len(running) == 0:
				o.Error = "all replicas are offline"
			case unclean && p.Leader >= 0:
				o.note = " among brokers " + joinInts(running) + ", unless its leader is serving"
			case unclean:
				o.note = " among brokers " + joinInts(running)
			case slices.Contains(running, preferred) && slices.Contains(p.ISR, preferred):
				o.note = fmt.Sprintf(": broker %d", preferred)
			default:
				o.Error = fmt.Sprintf("the preferred leader, broker %d, is offline or out of sync", preferred)
			}
			out = append(out, o)
		}
	}
	return out
}
