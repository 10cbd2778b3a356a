package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
)

const mirrorMoveGroupHelp = `Stop all of the group's consumers first. The command waits until the group has no members on either side, and until the copy has
the records that they have consumed. It then copies their final offsets, so that they neither skip nor repeat a record.`

func (a *app) mirrorMoveGroup() *cobra.Command {
	var timeout time.Duration
	c := newMirrorCall(mirrorapi.MoveGroup, "Move the offsets of a stopped consumer group", mirrorMoveGroupHelp,
		"  barnabas mirror move-group old --group billing", func(c *mirrorCall) error {
			if c.req.Group == "" || timeout <= 0 {
				return usagef("--group is required, and --timeout must be positive")
			}
			resp, err := awaitReady(a.out, c, timeout, "the group is not ready, and was not moved")
			if err != nil {
				return err
			}
			return printMirrorResult(a.out, resp, "moved group "+output.Escape(c.req.Group)+" to this cluster")
		})
	c.Flags().StringVar(&c.req.Group, "group", "", "the group to move")
	c.Flags().DurationVar(&timeout, "timeout", 5*time.Minute, "start no further attempt after this time")
	c.dryRunFlag()
	return c.Command
}
