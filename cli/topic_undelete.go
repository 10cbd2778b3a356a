package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const undeleteHelp = `Restore deleted topics with their records, settings and group offsets. Without a topic, list them.

A topic can be restored within the file.delete.delay.ms that it had when it was deleted. That defaults to the broker's
log.segment.delete.delay.ms, which is 0 unless set. A disk that runs short of space frees deleted topics early.
After the delay, "barnabas topic restore" restores a topic from object storage.
With an authorizer, --replace also needs the Delete permission on the topic.` + adminAccessHelp

func (a *app) topicUndelete() *cobra.Command {
	var admin connect.AdminPort
	var req adminapi.UndeleteRequest
	cmd := &cobra.Command{
		Use:     "undelete [TOPIC...]",
		Short:   "Restore or list topics within their delete delay",
		Long:    undeleteHelp,
		Args:    cobra.ArbitraryArgs,
		Example: "  barnabas topic undelete\n  barnabas topic undelete orders\n  barnabas topic undelete orders --replace",
		RunE: func(cmd *cobra.Command, names []string) error {
			switch {
			case req.ID != "" && len(names) != 1:
				return usagef("--id requires exactly one topic")
			case req.Replace && len(names) == 0:
				return usagef("--replace requires a topic")
			case req.DryRun && len(names) == 0:
				return usagef("--dry-run requires a topic")
			case len(names) == 0:
				return listDeleted(cmd.Context(), a.out, &admin)
			}
			var out []outcome
			for _, req.Name = range names {
				var done adminapi.Undeleted
				o := outcome{Name: req.Name}
				if err := admin.Post(cmd.Context(), "topic undelete", "/v1/topics/undelete", req, &done); err != nil {
					o.Error = err.Error()
				}
				o.note = fmt.Sprintf(" with %s and %s",
					display.Count(int(done.Partitions), "partition"), display.Count(int(done.Offsets), "group offset"))
				if r := done.Replaced; r != nil {
					o.note += fmt.Sprintf(", deleting the topic with ID %s and %s",
						output.Escape(r.ID), display.Count(int(r.Partitions), "partition"))
				}
				out = append(out, o)
			}
			if req.DryRun {
				return reportOutcomes(a.out, "dry run: would undelete", out)
			}
			return reportOutcomes(a.out, "undeleted", out)
		},
	}
	admin.AddFlags(cmd, "admin address of a node")
	cmd.Flags().StringVar(&req.ID, "id", "", "topic ID, if several deleted topics had the name")
	cmd.Flags().BoolVar(&req.Replace, "replace", false, "delete a new topic of the same name; it can be undeleted for at least an hour")
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "report what would happen and change nothing")
	return cmd
}

func listDeleted(ctx context.Context, out *output.Printer, admin *connect.AdminPort) error {
	var deleted adminapi.DeletedTopics
	if err := admin.Get(ctx, "topic undelete", "/v1/topics/deleted", &deleted); err != nil {
		return err
	}
	if out.IsJSON() || len(deleted.Topics) == 0 {
		return out.Result(deleted, "no topic is within its delete delay\n")
	}
	return out.Table(deletedRows(deleted.Topics))
}

func deletedRows(topics []adminapi.DeletedTopic) [][]string {
	rows := [][]string{{"DELETED TOPIC", "ID", "PARTITIONS", "DELETED", "EXPIRES", "COMPLETE"}}
	for _, t := range topics {
		rows = append(rows, []string{
			t.Name,
			t.ID,
			fmt.Sprint(t.Partitions),
			t.Deleted.Local().Format(time.DateTime),
			t.Expires.Local().Format(time.DateTime),
			fmt.Sprint(t.Complete),
		})
	}
	return rows
}
