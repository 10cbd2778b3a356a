package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/base/batch"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

func (a *app) groupCommand() *cobra.Command {
	return group("group", "Manage consumer groups",
		a.groupList(), a.groupDescribe(), a.groupExplain(), a.groupReset(), a.groupMove(), a.groupJoinSides(), a.groupDelete())
}

func (a *app) groupList() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List groups of all types with their state, members and lag",
		Args:    cobra.NoArgs,
		Example: "  barnabas group list -b kafka1:9092",
		RunE: func(cmd *cobra.Command, _ []string) error {
			infos, err := allGroups(cmd.Context(), &b)
			if err != nil {
				return err
			}
			if a.out.IsJSON() {
				return a.out.JSON(infos)
			}
			return a.out.Table(groupTable(infos))
		},
	}
	b.AddFlags(cmd)
	return a.watchable(cmd)
}

// groupTable has a column for notes only if a lag needs one.
func groupTable(infos []groupInfo) [][]string {
	rows := [][]string{{"GROUP", "TYPE", "STATE", "MEMBERS", "LAG", "LAG SECONDS"}}
	hasNotes := false
	for _, g := range infos {
		for _, v := range g.listed() {
			row := []string{v.Name, v.Type, v.State, strconv.Itoa(len(v.Members)), v.lagText(), v.lagTimeText()}
			if notes := v.total.BriefNotes(); len(notes) > 0 {
				row, hasNotes = append(row, strings.Join(notes, "; ")), true
			}
			rows = append(rows, row)
		}
	}
	if !hasNotes {
		return rows
	}
	rows[0] = append(rows[0], "NOTE")
	for i, row := range rows {
		if len(row) < len(rows[0]) {
			rows[i] = append(row, "")
		}
	}
	return rows
}

func (a *app) groupDescribe() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "describe GROUP...",
		Short:   "Show members, assignments, committed offsets and lag",
		Args:    cobra.MinimumNArgs(1),
		Example: "  barnabas group describe readers --watch",
		RunE: b.WithClient(func(cmd *cobra.Command, names []string, cl *kgo.Client) error {
			infos, err := describeGroups(cmd.Context(), cl, names...)
			if err != nil {
				return err
			}
			for i := range infos {
				if err := infos[i].addAssignment(cmd.Context(), cl); err != nil {
					return err
				}
			}
			if a.out.IsJSON() {
				return a.out.JSON(infos)
			}
			for i, v := range infos {
				if i > 0 {
					fmt.Fprintln(a.out.Stdout)
				}
				if err := printGroup(a.out, v); err != nil {
					return err
				}
			}
			return nil
		}),
	}
	b.AddFlags(cmd)
	return a.watchable(cmd)
}

func printGroup(out *output.Printer, v groupInfo) error {
	if v.ZooKeeperSide == nil || v.ZooKeeperSide.isImplied {
		return printSide(out, v.Name, v)
	}
	if v.State == deadState {
		out.Printf("%s, Kafka side: no members or offsets\n", v.Name)
	} else if err := printSide(out, v.Name+", Kafka side", v); err != nil {
		return err
	}
	return printSide(out, v.Name+", separate ZooKeeper side", *v.ZooKeeperSide)
}

// printSide prints a group with shared sides, or one side of a group.
func printSide(out *output.Printer, title string, v groupInfo) error {
	out.Printf("%s: %s, %s", title, v.Type, v.State)
	if v.Strategy != "" {
		out.Printf(", strategy %s", v.Strategy)
	}
	out.Printf(", %s, lag %s\n", display.Count(len(v.Members), "member"), v.lagText())
	for _, note := range v.Notes {
		out.Printf("%s\n", note)
	}
	printAssignment(out, v.Assignment)
	if len(v.Members) > 0 {
		rows := [][]string{{"MEMBER", "KIND", "CLIENT", "HOST", "PARTITIONS"}}
		for _, m := range v.Members {
			rows = append(rows, []string{m.ID, m.Kind, m.Client, m.Host, m.Partitions})
		}
		if err := out.Table(rows); err != nil {
			return err
		}
	}
	if len(v.Offsets) == 0 {
		return nil
	}
	rows := [][]string{{"TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"}}
	for _, o := range v.Offsets {
		end, records := strconv.FormatInt(o.End, 10), orDash(o.Lag)
		if o.End < 0 {
			end = "-"
		}
		if o.isUnknown {
			records = "unknown"
		}
		rows = append(rows, []string{
			o.Topic,
			strconv.Itoa(int(o.Partition)),
			orDash(o.Committed),
			end,
			records,
			o.Member,
		})
	}
	return out.Table(rows)
}

func (a *app) groupDelete() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "delete GROUP...",
		Short:   "Delete empty groups and their committed offsets",
		Args:    cobra.MinimumNArgs(1),
		Example: "  barnabas group delete readers",
		RunE: b.WithClient(func(cmd *cobra.Command, names []string, cl *kgo.Client) error {
			if err := prompt.Confirm(cmd, "delete group "+strings.Join(names, ", ")); err != nil {
				return err
			}
			if cmdline.IsDryRun(cmd) {
				return previewGroupDeletion(cmd.Context(), a.out, cl, names)
			}
			out, err := deleteGroups(cmd.Context(), cl, names)
			if err != nil {
				return fmt.Errorf("delete groups: %w", err)
			}
			return reportOutcomes(a.out, "deleted", out)
		}),
	}
	prompt.SafeguardFlags(cmd)
	b.AddFlags(cmd)
	return cmd
}

// deleteGroups stops at the first request that fails, and gives its error to each group without a response. It returns
// the error instead if no group has a response.
func deleteGroups(ctx context.Context, cl *kgo.Client, names []string) (out []outcome, err error) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	results := kadm.DeleteGroupResponses{}
	for some := range batch.Split(names, groupWeight) {
		var got kadm.DeleteGroupResponses
		got, err = connect.DeleteWholeGroups(ctx, cl, some)
		maps.Copy(results, got)
		if err != nil {
			break
		}
	}
	if len(results) == 0 {
		return nil, err
	}
	for _, name := range names {
		_, responded := results[name]
		if err != nil && !responded {
			results[name] = kadm.DeleteGroupResponse{Group: name, Err: err}
		}
	}
	for _, g := range results.Sorted() {
		o := outcome{Name: g.Group}
		if g.Err != nil {
			o.Error = g.Err.Error()
		}
		out = append(out, o)
	}
	return out, nil
}

// orDash formats an optional number for a table.
func orDash(n *int64) string {
	if n == nil {
		return "-"
	}
	return strconv.FormatInt(*n, 10)
}
