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
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/internal/connect"
	"github.com/barnabas-mq/barnabas/cli/internal/output"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/display"
)

const movePollInterval = time.Second

func (a *app) groupMove() *cobra.Command {
	var b connect.Brokers
	var to string
	var wait time.Duration
	var check bool
	cmd := &cobra.Command{
		Use: "move GROUP --to new|zookeeper", Short: "Monitor a group's migration from ZooKeeper-based consumers to new ones, or back",
		Args: cobra.ExactArgs(1),
		Long: "Monitor a group while you replace its ZooKeeper-based consumers with new ones (classic or KIP-848), or the reverse.\n\n" +
			"The command does not start or stop consumers. Replace them one at a time; both types share one assignment meanwhile.\n" +
			"It prints the partition owners and each change. When only members of the target type remain and every partition has an owner,\n" +
			"it prints the new owners and verifies that no committed offset has decreased. If that takes longer than --wait, it fails\n" +
			"and lists the remaining steps.",
		Example: "  barnabas group move billing --to new\n  barnabas group move billing --to zookeeper --wait 1h\n  barnabas group move billing --to new --check",
		RunE: func(cmd *cobra.Command, args []string) error {
			if to != "new" && to != display.ZooKeeper {
				return usagef("--to must be new or zookeeper, not %q (see %s --help)", to, cmd.CommandPath())
			}
			adm, err := b.Admin(cmd.Context())
			if err != nil {
				return err
			}
			defer adm.Close()
			return moveGroup(cmd.Context(), a.out, adm, args[0], to, wait, check)
		},
	}
	b.AddFlags(cmd)
	f := cmd.Flags()
	f.StringVar(&to, "to", "", "new (classic and KIP-848 members) or zookeeper")
	f.DurationVar(&wait, "wait", 30*time.Minute, "maximum time to wait for the migration")
	f.BoolVar(&check, "check", false, "print the current progress and exit")
	return cmd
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

func moveGroup(ctx context.Context, out *output.Printer, adm *kadm.Client, name, to string, wait time.Duration, check bool) error {
	first, err := describeGroups(ctx, adm, name)
	if err != nil {
		return err
	}
	before, now := first[0], first[0]
	if !out.IsJSON() {
		if err := printGroup(out, before); err != nil {
			return err
		}
	}
	ends := time.Now().Add(wait)
	missing := remainingMoveSteps(now, to)
	reported := ""
	for !check && len(missing) > 0 && time.Now().Before(ends) {
		if line := moveLine(now); line != reported && !out.IsJSON() {
			out.Printf("%s  %s; waiting for: %s\n", time.Now().Format(time.TimeOnly), line, strings.Join(missing, "; "))
			reported = line
		}
		if !clock.Sleep(ctx, movePollInterval) {
			return ctx.Err()
		}
		views, err := describeGroups(ctx, adm, name)
		if err != nil {
			continue // possibly a failover; retry until the deadline
		}
		now = views[0]
		missing = remainingMoveSteps(now, to)
	}
	report := moveReport{Group: name, To: to, Done: len(missing) == 0, Missing: append([]string{}, missing...), Partitions: compareMoves(before, now)}
	if err := printMove(out, report); err != nil {
		return err
	}
	if back := regressedPartitions(report.Partitions); len(back) > 0 {
		return fmt.Errorf("move %s: committed offsets decreased: %s", name, strings.Join(back, ", "))
	}
	if !report.Done && !check {
		return fmt.Errorf("move %s: not complete within %s: %s", name, wait, strings.Join(missing, "; "))
	}
	return nil
}

// remainingMoveSteps lists what must still happen before the group's migration is complete.
func remainingMoveSteps(v groupView, to string) (missing []string) {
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
func moveLine(v groupView) string {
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

func compareMoves(before, after groupView) []movePartition {
	key := func(o offsetView) string { return o.Topic + "\x00" + strconv.Itoa(int(o.Partition)) }
	was := map[string]offsetView{}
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
		rows = append(rows, []string{p.Topic, strconv.Itoa(int(p.Partition)), p.Before, p.After, orDash(p.CommittedBefore), orDash(p.CommittedAfter), orDash(p.Lag)})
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
