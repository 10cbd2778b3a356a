package cli

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/interop/javatext"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func (a *app) groupExplain() *cobra.Command {
	var admin connect.AdminPort
	var noLag bool
	cmd := &cobra.Command{
		Use:   "explain GROUP",
		Short: "Show why a group lags, its stalled partitions and the causes of its last 100 rebalances",
		Args:  cobra.ExactArgs(1),
		Long: "Show the causes of a group's last 100 rebalances, its stalled partitions, and why it lags.\n\n" +
			"A group that is behind is measured for 12 s, and one that keeps up for about 2 s.\n" +
			"A cause is named only if the measurements prove it.",
		Example: "  barnabas group explain readers -b kafka1:9092",
		RunE: func(cmd *cobra.Command, args []string) error {
			var got adminapi.GroupExplanation
			name := state.GroupName(javatext.Decode(args[0]))
			// Dots are escaped too, or the server would resolve the names "." and ".." as path segments.
			path := "/v1/groups/" + strings.ReplaceAll(url.PathEscape(name), ".", "%2E") + "/rebalances"
			if err := admin.Get(cmd.Context(), "group explain", path, &got); err != nil {
				return err
			}
			if a.out.IsJSON() {
				if !noLag {
					got.Lag = measureLag(cmd.Context(), a.out, admin, path)
				}
				return a.out.JSON(got)
			}
			for _, r := range got.Events {
				a.out.Printf("%s  %s  %s: %s\n", r.Time.Local().Format(time.DateTime), generationLabel(r), r.Cause, r.Why)
				a.out.Printf("    members %d -> %d, waited %s", r.Before, r.After, time.Duration(r.WaitedMs)*time.Millisecond)
				if r.WaitedFor != "" {
					a.out.Printf(", longest for %s", r.WaitedFor)
				}
				fmt.Fprintln(a.out.Stdout)
				for _, part := range []struct {
					word string
					list []string
				}{{"joined", r.Joined}, {"left", r.Left}, {"held", r.Holds}} {
					if len(part.list) > 0 {
						a.out.Printf("    %s: %s\n", part.word, strings.Join(part.list, ", "))
					}
				}
				for _, moved := range r.Moved {
					a.out.Printf("    moved: %s\n", moved)
				}
				for _, note := range r.Notes {
					a.out.Printf("    note: %s\n", note)
				}
			}
			printAssignment(a.out, got.Assignment)
			for _, warning := range got.Warnings {
				a.out.Printf("%s\n", warning)
			}
			if len(got.Stalls) > 0 {
				a.out.Printf("%s\n", display.DescribeStalls(got.Stalls))
			}
			if noLag {
				return nil
			}
			if report := measureLag(cmd.Context(), a.out, admin, path); report != nil {
				return printLag(a.out, report)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&noLag, "no-lag", false, "do not measure the lag")
	admin.AddFlags(cmd, "admin addresses of nodes, host:port,...; uses the first that responds")
	return cmd
}

// generationLabel says which generation an entry of a group's history began.
func generationLabel(r display.Rebalance) string {
	if r.Kind == display.KindMixed {
		return "mixed group"
	}
	return strings.TrimSpace(fmt.Sprintf("%s generation %d", r.Kind, r.Generation))
}
