package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/balance"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const balanceHelp = `Plan a partition reassignment that balances the brokers, and execute it with --yes.

The plan spreads each partition over as many racks as possible, and balances disk usage and replica counts while copying as
little data as possible. It evens out the leaders of each topic and their totals, and balances each broker's log.dirs.

Partitions stay available: a replica is removed only when its replacement is in sync. With --yes the command waits for completion,
and elects the preferred leader of every partition. Ctrl-C does not cancel the reassignment. --cancel does, for all
reassignments in progress, whichever command has started them.` + throttleHelp

func (a *app) clusterBalance() *cobra.Command {
	var b connect.Brokers
	var cancel, yes bool
	var limit throttleFlag
	cmd := &cobra.Command{
		Use:     "balance",
		Short:   "Balance replicas and leaders across brokers",
		Long:    balanceHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas cluster balance\n  barnabas cluster balance --throttle 50MB --yes\n  barnabas cluster balance --cancel --yes",
		RunE: b.WithClient(func(cmd *cobra.Command, _ []string, cl *kgo.Client) error {
			if cancel {
				m, err := selectPartitions(cmd.Context(), cl, nil)
				if err != nil {
					return err
				}
				return cancelSelected(cmd.Context(), a.out, cl, m, yes)
			}
			return a.reassign(cmd.Context(), cl, kadm.BrokerDetails{}, yes, limit, shell.Barnabas("cluster balance"))
		}),
	}
	b.AddFlags(cmd)
	limit.addTo(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "execute the plan")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel all reassignments in progress and keep the original replicas")
	cmd.MarkFlagsMutuallyExclusive("throttle", "cancel")
	return cmd
}

// reassign prints a plan that drains the leaving brokers, or balances the cluster if there are none,
// and executes it if yes is set. A dry run suggests command with the flags that execute it.
func (a *app) reassign(ctx context.Context, cl *kgo.Client, leaving kadm.BrokerDetails, yes bool, limit throttleFlag, command shell.Command) error {
	now, err := fetchLayout(ctx, cl)
	if err != nil {
		return err
	}
	parts, all := now.parts, now.brokers
	for _, gone := range leaving {
		i := slices.IndexFunc(all, func(b balance.Broker) bool { return b.ID == gone.NodeID })
		if i < 0 { // an offline broker is absent from Metadata but may have replicas
			if err := checkAllTopicsVisible(ctx, cl); err != nil {
				return fmt.Errorf("broker %d is offline and cannot report its replicas: %w", gone.NodeID, err)
			}
			i = len(all)
			all = append(all, balance.Broker{ID: gone.NodeID})
		}
		all[i].Leave = true
	}
	moves, short := balance.Plan(parts, all)
	if len(short) > 0 {
		p := short[0]
		return fmt.Errorf("cannot place %s, starting with %s-%d with %s: too few other brokers are live",
			display.Count(len(short), "partition"), p.Topic, p.Number, display.Count(len(p.Replicas), "replica"))
	}
	var within []dirMove // can be planned only when no moves between brokers remain
	if len(moves) == 0 && len(leaving) == 0 {
		within = now.dirs.plan()
	}
	if err := showPlan(a.out, parts, all, now.dirs, moves, within); err != nil {
		return err
	}
	work := now.newReassignment(moves, now.partitions())
	work.acceptsBegun = avoids(leaving)
	elections := 0 // of partitions that do not move
	if len(leaving) > 0 {
		work.led = partitionsOf(slices.Concat(work.begun, moves))
	} else {
		moved := partitionsOf(moves)
		now.toElect.Each(func(topic string, partition int32) {
			if !moved.Lookup(topic, partition) {
				elections++
			}
		})
	}
	if elections > 0 {
		a.out.Progress("%s to return to the preferred leader without a reassignment\n", display.Count(elections, "partition"))
	}
	if !yes {
		if len(moves)+len(within)+elections > 0 {
			a.out.Progress("\ndry run; to execute the plan: %s\n", limit.repeatIn(command).Flag("--yes"))
		}
		return nil
	}
	if len(now.moving) > 0 {
		a.out.Progress("waiting for reassignments in progress\n")
	}
	if err := executeMoves(ctx, a.out, cl, work, limit); err != nil || len(leaving) > 0 {
		return err
	}
	return balanceLogDirs(ctx, a.out, cl)
}

func showPlan(out *output.Printer, parts []balance.Partition, all []balance.Broker, dirs brokerDirs, moves []balance.Move, within []dirMove) error {
	then := slices.Clone(parts)
	bytes := bytesToCopy(moves)
	copies := 0
	index := map[id.TopicPartition]int{}
	for i, p := range parts {
		index[id.TopicPartition{Topic: p.Topic, Partition: p.Number}] = i
	}
	for _, m := range moves {
		then[index[id.TopicPartition{Topic: m.Topic, Partition: m.Number}]].Replicas = m.To
		copies += len(m.Copied())
	}
	if out.IsJSON() {
		return out.JSON(struct {
			Moves  []balance.Move `json:"moves"`
			Bytes  int64          `json:"bytes"`
			Within []dirMove      `json:"withinBrokers,omitempty"`
		}{moves, bytes, within})
	}
	if len(within) > 0 {
		return printDirMoves(out, within)
	}
	if len(moves) == 0 {
		_, err := fmt.Fprintln(out.Stdout, "no reassignment is needed")
		return err
	}
	rows := [][]string{{"PARTITION", "REPLICAS", "TARGET", "SIZE"}}
	for _, m := range moves {
		rows = append(rows, []string{fmt.Sprintf("%s-%d", m.Topic, m.Number), fmt.Sprint(m.Replicas), fmt.Sprint(m.To), size(m.Bytes)})
	}
	if err := out.Table(rows); err != nil {
		return err
	}
	rows = [][]string{{"BROKER", "REPLICAS", "SIZE", "PREFERRED LEADER OF"}}
	now, later := balance.Loads(parts, all), balance.Loads(then, all)
	for i := range now {
		now[i].Bytes -= dirs.growthOn(now[i].Broker, parts) // replicas that stay in place are not converted
		later[i].Bytes -= dirs.growthOn(now[i].Broker, then)
		rows = append(rows, []string{
			strconv.Itoa(int(now[i].Broker)),
			fmt.Sprintf("%d -> %d", now[i].Replicas, later[i].Replicas),
			fmt.Sprintf("%s -> %s", size(now[i].Bytes), size(later[i].Bytes)),
			fmt.Sprintf("%d -> %d", now[i].Leaders, later[i].Leaders),
		})
	}
	fmt.Fprintln(out.Stdout)
	if err := out.Table(rows); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out.Stdout, "\n%s to reassign; %s to copy, %s\n",
		display.Count(len(moves), "partition"), display.Count(copies, "replica"), size(bytes))
	return err
}

// size formats a byte count with decimal units.
func size(bytes int64) string {
	const unit = 1000
	if bytes < unit {
		return fmt.Sprintf("%d B", bytes)
	}
	n, at := float64(bytes)/unit, 0
	for ; n >= unit; at++ {
		n /= unit
	}
	return fmt.Sprintf("%.1f %cB", n, "kMGTPE"[at])
}
