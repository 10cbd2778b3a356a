package cli

import (
	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

const backupReleaseHelp = `Let a recovery point expire that is kept because it has records which the cluster lost.

After an unclean election, the last recovery point with the lost records stays until you restore the topic from it or release it.
"barnabas cluster doctor" names such recovery points. Once released, one expires with backup.retention.ms, like any other.` + adminAccessHelp

func (a *app) backupRelease() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "release POINT",
		Short:   "Let a recovery point with lost records expire",
		Long:    backupReleaseHelp,
		Args:    cobra.ExactArgs(1),
		Example: "  barnabas backup release 1-42-20260131T120000.000Z",
	}
	c := newBackupClient(cmd, a.out)
	prompt.SafeguardFlags(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		point := describePoint(backupapi.Point{Name: args[0]})
		if err := prompt.Confirm(cmd, "give up the lost records in "+point); err != nil {
			return err
		}
		resp, err := c.do(backupapi.Release, backupapi.Request{Point: args[0], DryRun: cmdline.IsDryRun(cmd)})
		switch {
		case err != nil:
			return err
		case cmdline.IsDryRun(cmd):
			return a.out.Result(resp, "dry run: would release %s\n", point)
		}
		return a.out.Result(resp, "released %s\n", point)
	}
	return cmd
}
