package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const movePollInterval = time.Second

func (a *app) groupMove() *cobra.Command {
	var b connect.Brokers
	var o moveOptions
	cmd := &cobra.Command{
		Use:   "move GROUP --to new|zookeeper",
		Short: "Monitor a group's migration from ZooKeeper-based consumers to new ones, or back",
		Args:  cobra.ExactArgs(1),
		Long: "Monitor a group while you replace its ZooKeeper-based consumers with new ones (classic or KIP-848), or the reverse.\n\n" +
			"The command does not start or stop consumers. Replace them one at a time; both types share one assignment meanwhile.\n" +
			"It prints the partition owners and each change. When only members of the target type remain and every partition has an owner,\n" +
			"it prints the new owners and verifies that no committed offset has decreased. If that takes longer than --wait, it fails\n" +
			"and lists the remaining steps.\n\n" +
			"A group with separate sides cannot move. --join-sides first joins them, as `barnabas group join-sides` does.\n" +
			"It needs --offsets if a side with running members is ahead of the other.",
		Example: "  barnabas group move billing --to new\n" +
			"  barnabas group move billing --to zookeeper --wait 1h\n" +
			"  barnabas group move billing --to new --check",
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.to != "new" && o.to != display.ZooKeeper {
				return usagef("--to must be new or zookeeper, not %q (see %s --help)", o.to, cmd.CommandPath())
			}
			if cmd.Flags().Changed("offsets") && !o.join {
				return usagef("--offsets needs --join-sides")
			}
			cl, err := b.Client(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			before, err := prepareMove(cmd, a.out, cl, args[0], o)
			if err != nil {
				return err
			}
			return moveGroup(cmd.Context(), a.out, cl, before, o)
		},
	}
	b.AddFlags(cmd)
	f := cmd.Flags()
	f.StringVar(&o.to, "to", "", "new (classic and KIP-848 members) or zookeeper")
	f.DurationVar(&o.wait, "wait", 30*time.Minute, "maximum time to wait for the migration")
	f.BoolVar(&o.check, "check", false, "print the current progress and exit")
	f.BoolVar(&o.join, "join-sides", false, "first join the group's sides, if they are separate")
	f.StringVar(&o.offsets, "offsets", lowerOffsets, offsetsFlagUsage)
	cmd.MarkFlagsMutuallyExclusive("check", "join-sides")
	prompt.YesFlag(cmd)
	cmd.Annotations[prompt.Annotation] = "--join-sides"
	return cmd
}

// moveOptions are the flags of `group move`.
type moveOptions struct {
	to, offsets string
	wait        time.Duration
	check, join bool
}

// prepareMove returns the group at the start of its move, after joining its sides if that is requested.
func prepareMove(cmd *cobra.Command, out *output.Printer, cl *kgo.Client, name string, o moveOptions) (groupInfo, error) {
	infos, err := describeGroups(cmd.Context(), cl, name)
	if err == nil && o.join && infos[0].ZooKeeperSide != nil {
		_, err = joinSides(cmd, out, cl, infos[0], o.offsets)
		if err == nil {
			infos, err = describeGroups(cmd.Context(), cl, name)
		}
	}
	if err != nil {
		return groupInfo{}, err
	}
	return infos[0], nil
}

// moveReport is the JSON output of `group move`.
type moveReport struct {
	Group      string          `json:"group"`
	To         string          `json:"to"`
	Done       bool            `json:"done"`
	Missing    []string        `json:"missing"`
	Partitions []movePartition `json:"partitions"`
}

type movePartition struct {
	Topic           string `json:"topic"`
	Partition       int32  `json:"partition"`
	Before          string `json:"ownerBefore,omitempty"`
	After           string `json:"ownerAfter,omitempty"`
	CommittedBefore *int64 `json:"committedBefore"`
	CommittedAfter  *int64 `json:"committedAfter"`
	Lag             *int64 `json:"lag"`
}

func moveGroup(ctx context.Context, out *output.Printer, cl *kgo.Client, before groupInfo, o moveOptions) error {
	name, now := before.Name, before
	if !out.IsJSON() {
		if err := printGroup(out, before); err != nil {
			return err
		}
	}
	if before.ZooKeeperSide != nil && !o.check {
		return fmt.Errorf("move %s: its sides are separate, so new members would not continue where the old ones stop: "+
			"add --join-sides, or see %s", name, shell.Barnabas("group join-sides", name).Flag("--dry-run").Code())
	}
	ends := time.Now().Add(o.wait)
	missing := remainingMoveSteps(now, o.to)
	reported := ""
	for !o.check && len(missing) > 0 && time.Now().Before(ends) {
		if line := moveLine(now); line != reported && !out.IsJSON() {
			out.Printf("%s  %s; waiting for: %s\n", time.Now().Format(time.TimeOnly), line, strings.Join(missing, "; "))
			reported = line
		}
		if !clock.Sleep(ctx, movePollInterval) {
			return ctx.Err()
		}
		infos, err := describeGroups(ctx, cl, name)
		if err != nil {
			continue // possibly a failover; retry until the deadline
		}
		now = infos[0]
		missing = remainingMoveSteps(now, o.to)
	}
	report := moveReport{
		Group:      name,
		To:         o.to,
		Done:       len(missing) == 0,
		Missing:    append([]string{}, missing...),
		Partitions: compareMoves(before, now),
	}
	if err := printMove(out, report); err != nil {
		return err
	}
	if back := regressedPartitions(report.Partitions); len(back) > 0 {
		return fmt.Errorf("move %s: committed offsets decreased: %s", name, strings.Join(back, ", "))
	}
	if !report.Done && !o.check {
		return fmt.Errorf("move %s: not complete within %s: %s", name, o.wait, strings.Join(missing, "; "))
	}
	return nil
}

// remainingMoveSteps lists what must still happen before the group's migration is complete.
func remainingMoveSteps(v groupInfo, to string) (missing []string) {
	if v.ZooKeeperSide != nil {
		return []string{"its separate sides to be joined with --join-sides"}
	}
	// fresh counts the members of the target type, and old the others, in either direction of the move.
	old, fresh := 0, 0
	for _, m := range v.Members {
		if (m.Kind == display.ZooKeeper) == (to == display.ZooKeeper) {
			fresh++
		} else {
			old++
		}
	}
	if old > 0 {
		missing = append(missing, display.Count(old, "old member")+" to stop")
	}
	if fresh == 0 {
		missing = append(missing, "a new member to start")
	}
	unowned := 0
	for _, o := range v.Offsets {
		if o.Member == "" {
			unowned++
		}
	}
	if unowned > 0 {
		missing = append(missing, "an owner of "+display.Count(unowned, "partition"))
	}
	return missing
}

// moveLine summarizes a group's state, members and partition ownership in one line.
func moveLine(v groupInfo) string {
	count := map[string]int{}
	for _, m := range v.Members {
		count[m.Kind]++
	}
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(count)) {
		parts = append(parts, fmt.Sprintf("%d %s", count[k], k))
	}
	owned := 0
	for _, o := range v.Offsets {
		if o.Member != "" {
			owned++
		}
	}
	if len(parts) == 0 {
		parts = []string{"no members"}
	}
	return fmt.Sprintf("%s, %s, %d of %s owned", v.State, strings.Join(parts, " and "), owned, display.Count(len(v.Offsets), "partition"))
}

func compareMoves(before, after groupInfo) []movePartition {
	key := func(o offsetInfo) string { return o.Topic + "\x00" + strconv.Itoa(int(o.Partition)) }
	was := map[string]offsetInfo{}
	for _, o := range before.Offsets {
		was[key(o)] = o
	}
	out := []movePartition{}
	for _, o := range after.Offsets {
		b := was[key(o)]
		out = append(out, movePartition{o.Topic, o.Partition, b.Member, o.Member, b.Committed, o.Committed, o.Lag})
	}
	return out
}

// regressedPartitions lists the partitions whose committed offset decreased or disappeared.
func regressedPartitions(ps []movePartition) (names []string) {
	for _, p := range ps {
		if p.CommittedBefore != nil && (p.CommittedAfter == nil || *p.CommittedAfter < *p.CommittedBefore) {
			names = append(names, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
		}
	}
	return names
}

func printMove(out *output.Printer, r moveReport) error {
	if out.IsJSON() {
		return out.JSON(r)
	}
	rows := [][]string{{"TOPIC", "PARTITION", "OWNER BEFORE", "OWNER NOW", "COMMITTED BEFORE", "COMMITTED NOW", "LAG"}}
	for _, p := range r.Partitions {
		rows = append(rows, []string{
			p.Topic,
			strconv.Itoa(int(p.Partition)),
			p.Before,
			p.After,
			orDash(p.CommittedBefore),
			orDash(p.CommittedAfter),
			orDash(p.Lag),
		})
	}
	if err := out.Table(rows); err != nil {
		return err
	}
	word := "moved"
	if !r.Done {
		word = "not moved yet (" + strings.Join(r.Missing, "; ") + ")"
	}
	_, err := fmt.Fprintf(out.Stdout, "group %s: %s\n", output.Escape(r.Group), output.Escape(word))
	return errors.Join(err)
}
