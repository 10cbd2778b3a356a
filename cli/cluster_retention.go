package cli

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const retentionHelp = `Show what retention would delete now, and resume it after a recovery.

A recovery pauses retention, compaction and the expiry of deleted topics, because the recovered settings may be outdated.
Correct retention.ms, retention.bytes and cleanup.policy until the report lists only records that may go, then add --resume.` + adminAccessHelp

func (a *app) clusterRetention() *cobra.Command {
	admin := connect.AdminPort{ExtraTimeout: 20 * time.Second}
	var resume, force bool
	cmd := &cobra.Command{
		Use:     "retention",
		Short:   "Show what retention would delete, and resume it after a recovery",
		Long:    retentionHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas cluster retention\n  barnabas cluster retention --resume",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			var report adminapi.Retention
			switch {
			case resume:
				prompt.Announce(cmd, "resume retention")
				err = admin.Post(cmd.Context(), "cluster retention", fmt.Sprint("/v1/cluster/retention/resume?force=", force), nil, &report)
			case force:
				err = usagef("--force requires --resume")
			default:
				err = admin.Get(cmd.Context(), "cluster retention", "/v1/cluster/retention", &report)
			}
			if err != nil {
				return err
			}
			return printRetention(a.out, report)
		},
	}
	admin.AddFlags(cmd, "admin address of a node")
	cmd.Flags().BoolVar(&resume, "resume", false, "resume retention and compaction")
	cmd.Flags().BoolVar(&force, "force", false, "resume even though unavailable partitions cannot be examined")
	return cmd
}

func printRetention(out *output.Printer, report adminapi.Retention) error {
	if out.IsJSON() {
		return out.JSON(report)
	}
	rows := [][]string{{"TOPIC", "EXPIRED OFFSETS", "EXPIRED BYTES", "BYTES TO COMPACT", "UNAVAILABLE PARTITIONS", "REASON"}}
	for _, t := range report.Topics {
		rows = append(rows, []string{
			t.Name,
			display.Thousands(t.Offsets),
			display.Thousands(t.Bytes),
			display.Thousands(t.CompactableBytes),
			fmt.Sprint(t.Unavailable),
			cmp.Or(t.Reason, "-"),
		})
	}
	if len(report.Topics) == 0 {
		out.Printf("no topic has records to delete or compact now\n")
	}
	for _, rows := range [][][]string{rows, deletedRows(report.Deleted)} {
		if len(rows) > 1 {
			if err := out.Table(rows); err != nil {
				return err
			}
			out.Printf("\n")
		}
	}
	if report.Paused {
		out.Printf("retention and compaction are paused: correct any outdated settings, then add --resume\n")
	} else {
		out.Printf("retention and compaction are running\n")
	}
	return nil
}
