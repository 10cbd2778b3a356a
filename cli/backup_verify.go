package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const backupVerifyHelp = `Check that a recovery point can be restored.

The cluster downloads all data of the recovery point, and reports missing objects, wrong checksums and gaps between offsets.
The command exits with status 1 if it finds any.

--repair makes the brokers upload the affected records again now, instead of in the next round, so that later recovery points are intact.
It cannot repair existing recovery points, or tiered records that are no longer on a broker.` + adminAccessHelp

func (a *app) backupVerify() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "verify",
		Short:   "Check that a recovery point can be restored",
		Long:    backupVerifyHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas backup verify\n  barnabas backup verify --at 2d\n  barnabas backup verify --repair",
	}
	c := newBackupClient(cmd, a.out)
	var req backupapi.Request
	addPointFlag(cmd, &req.Selector, "the last complete recovery point")
	cmd.Flags().BoolVar(&req.Repair, "repair", false, "upload partitions with missing or corrupt objects again")
	cmd.RunE = func(*cobra.Command, []string) error {
		resp, err := c.verify(req)
		if err != nil {
			return err
		}
		return errors.Join(printVerification(a.out, resp), verificationError(resp.Verification.Problems, req.Repair))
	}
	return cmd
}

// verify follows the cursor to the end of a point, and returns the totals.
func (c *backupClient) verify(req backupapi.Request) (*backupapi.Response, error) {
	defer c.progress.Start()()
	c.progress.Set("verifying")
	var total backupapi.Verification
	for {
		resp, err := c.do(backupapi.Verify, req)
		if err != nil {
			return nil, err
		}
		part := resp.Verification
		total.TotalPartitions = part.TotalPartitions
		total.Partitions += part.Partitions
		total.Objects += part.Objects
		total.Bytes += part.Bytes
		total.Problems = append(total.Problems, part.Problems...)
		if part.Cursor == "" {
			return &backupapi.Response{Point: resp.Point, Verification: &total, Warnings: c.warnings}, nil
		}
		req.Selector, req.Cursor = backupapi.Selector{Point: resp.Point.Name}, part.Cursor // newer points appear meanwhile
		c.progress.Set(fmt.Sprintf("verified %d of %d partitions, %s", total.Partitions, total.TotalPartitions, size(total.Bytes)))
	}
}

func printVerification(out *output.Printer, resp *backupapi.Response) error {
	v := resp.Verification
	if out.IsJSON() || len(v.Problems) == 0 {
		return out.Result(resp, "%s is intact: %s, %s, %s\n", describePoint(*resp.Point),
			display.Count(v.Partitions, "partition"), display.Count(v.Objects, "object"), size(v.Bytes))
	}
	out.Printf("%s cannot be fully restored\n\n", describePoint(*resp.Point))
	rows := [][]string{{"PROBLEM", "PARTITION", "OBJECT", "DETAIL"}}
	for _, p := range v.Problems {
		where := "-"
		if p.Topic != "" {
			where = fmt.Sprintf("%s-%d", p.Topic, p.Partition)
		}
		rows = append(rows, []string{p.Kind, where, cmp.Or(p.Key, "-"), p.Detail})
	}
	return out.Table(rows)
}

func verificationError(problems []backupapi.Problem, repair bool) error {
	found := display.Count(len(problems), "problem")
	switch {
	case len(problems) == 0:
		return nil
	case !repair:
		return fmt.Errorf("found %s: run the command with --repair on the cluster that writes the backup, or choose another recovery point with --at", found)
	case slices.ContainsFunc(problems, func(p backupapi.Problem) bool { return !p.Repairing }):
		return fmt.Errorf("found %s, and the brokers cannot upload everything again: recover the objects from the bucket's versions or replicas", found)
	}
	return fmt.Errorf("found %s, which the next recovery point will not have: run `barnabas backup create`, then verify again", found)
}
