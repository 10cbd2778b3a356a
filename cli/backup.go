package cli

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

const backupStatusHelp = `Show the state of the backup and the age of the last recovery point.

The command works while the object store is down. It exits with status 1 if the backup is off, failing, overdue, or
known to need a missing or corrupt object.`

const backupListHelp = `List the recovery points in the object store, oldest first.

This also works on a new cluster whose object.storage.url names the backup of another. An idle cluster adds none.
In a partial recovery point, some partitions were offline or not fully uploaded; it is restored only if --at names it.`

const backupCreateHelp = `Create a recovery point now, and wait until it is in the object store.

It includes everything that was acknowledged before the command started. If nothing has changed, the last one is reported.
The command exits with status 1 if the recovery point is partial, or known to need a missing or corrupt object.` + adminAccessHelp

const backupTakeOverHelp = `Make this cluster the owner of its backup again, and create a recovery point.

Use it to reverse another cluster's take-over, or when this cluster was mistaken for a copy, as after all nodes changed their addresses.
Nothing is restored, and the other cluster's recovery points stay until they expire. The command is refused while the owner runs,
unless you add --force.` + adminAccessHelp

func (a *app) backupCommand() *cobra.Command {
	return group("backup", "Inspect and verify the backup in object storage",
		a.backupStatus(),
		a.backupList(),
		a.backupCreate(),
		a.backupVerify(),
		a.backupRelease(),
		a.backupTakeOver(),
	)
}

func (a *app) backupStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show the state and the age of the backup",
		Long:    backupStatusHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas backup status",
	}
	c := newBackupClient(cmd, a.out)
	cmd.RunE = func(*cobra.Command, []string) error {
		var s backupapi.Status
		if err := c.admin.Get(cmd.Context(), "backup status", backupapi.Path+"/status", &s); err != nil {
			return err
		}
		err := a.out.Result(s, "%s\n", output.Escape(s.String()))
		if s.State == backupapi.Off {
			return errors.Join(err, backupapi.ErrNotConfigured)
		}
		if problem := s.Problem(); problem != "" {
			return errors.Join(err, errors.New(problem))
		}
		return err
	}
	return cmd
}

func (a *app) backupList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the recovery points",
		Long:    backupListHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas backup list",
	}
	c := newBackupClient(cmd, a.out)
	cmd.RunE = func(*cobra.Command, []string) error {
		resp, err := c.do(backupapi.List, backupapi.Request{})
		if err != nil {
			return err
		}
		if a.out.IsJSON() || len(resp.Points) == 0 {
			return a.out.Result(resp, "no recovery points: see `barnabas backup status`\n")
		}
		rows := [][]string{{"POINT", "TIME", "GENERATION", "STATE"}}
		for _, p := range resp.Points {
			state := "complete"
			if p.Partial {
				state = "partial"
			}
			rows = append(rows, []string{p.Name, pointTime(p.Time), fmt.Sprint(p.Generation), state})
		}
		return a.out.Table(rows)
	}
	return cmd
}

func (a *app) backupCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "create",
		Short:   "Create a recovery point now",
		Long:    backupCreateHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas backup create",
	}
	c := newBackupClient(cmd, a.out)
	cmd.RunE = func(*cobra.Command, []string) error { return createPoint(a.out, c) }
	return cmd
}

func (a *app) backupTakeOver() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "take-over",
		Short:   "Make this cluster the owner of its backup again",
		Long:    backupTakeOverHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas backup take-over\n  barnabas backup take-over --force",
	}
	c := newBackupClient(cmd, a.out)
	var req backupapi.Request
	cmd.Flags().BoolVar(&req.Force, "force", false, "take over even if the owner is running, which ends its backup")
	prompt.YesFlag(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		if err := prompt.Confirm(cmd, "take the backup over from its current owner"); err != nil {
			return err
		}
		if _, err := c.do(backupapi.TakeOver, req); err != nil {
			return err
		}
		return createPoint(a.out, c)
	}
	return cmd
}

// createPoint waits for a recovery point, and reports it.
func createPoint(out *output.Printer, c *backupClient) error {
	defer c.progress.Start()()
	c.progress.Set("uploading")
	resp, err := c.do(backupapi.Create, backupapi.Request{})
	for err == nil && resp.Pending {
		resp, err = c.poll(backupapi.Create, backupapi.Request{})
	}
	c.progress.Set("")
	switch {
	case err != nil:
		return err
	case resp.Point == nil:
		return errors.New("no recovery point was created: see `barnabas backup status`")
	case resp.Point.Partial:
		return errors.Join(out.Result(resp, ""),
			fmt.Errorf("%s is partial, because some partitions could not be uploaded: run `barnabas cluster doctor`",
				describePoint(*resp.Point)))
	}
	return out.Result(resp, "%s is current\n", describePoint(*resp.Point))
}

// pointTime keeps the milliseconds, so that --at with this text selects the point and not the one
// before it.
func pointTime(t time.Time) string { return t.Local().Format("2006-01-02T15:04:05.000Z07:00") }

func describePoint(p backupapi.Point) string { return "recovery point " + output.Escape(p.Name) }
