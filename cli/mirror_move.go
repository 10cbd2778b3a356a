package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
)

const mirrorMoveGroupHelp = `Stop all of the group's consumers first. The command waits until the group has no members on either side, and until the copy has
the records that they have consumed. It then copies their final offsets, so that they neither skip nor repeat a record.

--back writes the offsets to the source instead. It needs a mirror with --forward, and a group that reads no promoted topic.`

func (a *app) mirrorMoveGroup() *cobra.Command {
	var timeout time.Duration
	c := newMirrorCall(mirrorapi.MoveGroup, "Move the offsets of a stopped consumer group", mirrorMoveGroupHelp,
		"  barnabas mirror move-group old --group billing\n  barnabas mirror move-group old --group billing --back", func(c *mirrorCall) error {
			if c.req.Group == "" || timeout <= 0 {
				return usagef("--group is required, and --timeout must be positive")
			}
			resp, err := awaitReady(a.out, c, timeout, "the group is not ready, and was not moved")
			if err != nil {
				return err
			}
			destination := "this cluster"
			if c.req.Back {
				destination = "the source"
			}
			return printMirrorResult(a.out, resp, "moved group "+output.Escape(c.req.Group)+" to "+destination)
		})
	c.Flags().StringVarP(&c.req.Group, "group", "g", "", "the group to move")
	c.Flags().BoolVar(&c.req.Back, "back", false, "move it from this cluster to the source")
	c.Flags().DurationVar(&timeout, "timeout", 5*time.Minute, "start no further attempt after this time")
	c.dryRunFlag()
	return c.Command
}
