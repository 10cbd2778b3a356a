package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
)

const cleanupHelp = `Delete the transactional IDs, groups or znodes that an application has left behind.

KIND is transactional-ids, groups or znodes. MATCH is a prefix of the names, or a pattern as "barnabas cluster doctor"
prints it. For znodes it is the path whose descendants are deleted.

Anything written within --idle is kept. So are open transactions, groups with members, ephemeral znodes, and znodes whose
parent has an ACL. A write to any znode of a group keeps the whole group. A deleted group loses its committed offsets,
also those in topics that can still be undeleted.` + adminAccessHelp

func (a *app) clusterCleanup() *cobra.Command {
	var admin connect.AdminPort
	var idle time.Duration
	cmd := &cobra.Command{
		Use:   "cleanup KIND MATCH",
		Short: "Delete unused transactional IDs, groups or znodes",
		Long:  cleanupHelp,
		Args:  cobra.ExactArgs(2),
		Example: "  barnabas cluster cleanup transactional-ids orders-sink- --dry-run\n" +
			"  barnabas cluster cleanup groups console-consumer- --idle 24h",
		RunE: func(cmd *cobra.Command, args []string) error {
			req := usage.Cleanup{Kind: args[0], Match: args[1], IdleMs: idle.Milliseconds(), DryRun: cmdline.IsDryRun(cmd)}
			if err := req.Validate(); err != nil {
				return usagef("%v", err)
			}
			if err := prompt.Confirm(cmd, fmt.Sprintf("delete the %s that match %q and were idle for %s", req.Kind, req.Match, idle)); err != nil {
				return err
			}
			// A request may delete only a part, and then sets More. Deleted is summed, and the other fields
			// are those of the last response.
			total := usage.Cleaned{More: true}
			for total.More {
				var step usage.Cleaned
				if err := admin.Post(cmd.Context(), "cluster cleanup", "/v1/cluster/cleanup", req, &step); err != nil {
					return err
				}
				step.Deleted += total.Deleted
				total = step
			}
			verb, examples := "deleted", ""
			if req.DryRun {
				verb = "would delete"
			}
			if len(total.Examples) > 0 {
				examples = ", such as " + output.Escape(strings.Join(total.Examples, ", "))
			}
			return a.out.Result(total, "%s %d%s\nkept %d that are in use, protected, or idle for less than %s (--idle)\n",
				verb, total.Deleted, examples, total.Kept, idle)
		},
	}
	admin.AddFlags(cmd, "admin address of a node")
	cmd.Flags().DurationVar(&idle, "idle", time.Hour, "keep what was written within this time")
	prompt.SafeguardFlags(cmd)
	return cmd
}
