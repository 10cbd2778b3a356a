package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const restoreResumeHelp = `

The restore runs in the cluster. If the command is interrupted, run it again to follow the progress.
A partition with a corrupt or missing object waits. To restore its other records, run the command again with --skip-corrupt.` + adminAccessHelp

const skipCorruptUsage = "give up the records of corrupt and missing blocks, and report their offsets"

const clusterRestoreHelp = `Restore a cluster from object storage: records, settings, group offsets, transactions, ACLs, users and znodes.

Run it against a new cluster of any size that has no topics, and whose object.storage.url names the backup.

--take-over makes this cluster continue the backup. It is refused while the original cluster runs, unless you add --force;
--dry-run does not test that. "barnabas backup take-over" on the original reverses it.
--drill never writes to the store, so it works with read-only credentials and cannot disturb the original cluster.

Retention and compaction stay paused until "barnabas cluster retention --resume".` + restoreResumeHelp

const topicRestoreHelp = `Restore one topic from object storage, with its records, settings and group offsets.

The name must be free: if the topic exists, restore it under another name with --as. Transactions that were open at the
recovery point are aborted. Within a topic's delete delay, prefer "barnabas topic undelete", which loses no recent records.` + restoreResumeHelp

func (a *app) clusterRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore",
		Short: "Restore a cluster from object storage",
		Long:  clusterRestoreHelp,
		Args:  cobra.NoArgs,
		Example: "  barnabas cluster restore --take-over\n" +
			"  barnabas cluster restore --take-over --at 2026-01-31T12:00:00Z --dry-run\n" +
			"  barnabas cluster restore --drill",
	}
	c := newBackupClient(cmd, a.out)
	var req backupapi.Request
	addPointFlag(cmd, &req.Selector, "the last complete recovery point")
	cmd.Flags().BoolVar(&req.TakeOver, "take-over", false, "replace the original cluster, and continue its backup")
	cmd.Flags().BoolVar(&req.Force, "force", false, "take over even if the original cluster is running, which ends its backup")
	cmd.Flags().BoolVar(&req.Drill, "drill", false, "restore a copy that never writes to the store")
	cmd.Flags().BoolVar(&req.SkipCorrupt, "skip-corrupt", false, skipCorruptUsage)
	prompt.SafeguardFlags(cmd)
	cmd.Annotations[prompt.Annotation] = "--take-over"
	cmd.RunE = func(*cobra.Command, []string) error {
		if err := req.Check(backupapi.RestoreCluster); err != nil {
			return Usage(err)
		}
		if req.Drill {
			prompt.Announce(cmd, "restore the backup as a drill")
		} else if err := prompt.Confirm(cmd, "take the backup over from its cluster and restore it"); err != nil {
			return err
		}
		if err := runRestore(a.out, c, backupapi.RestoreCluster, req); err != nil || cmdline.IsDryRun(cmd) {
			return err
		}
		fmt.Fprintln(a.out.Stderr, "a restore pauses retention and compaction: review `barnabas cluster retention`, then add --resume")
		return nil
	}
	return cmd
}

func (a *app) topicRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "restore TOPIC",
		Short:   "Restore a topic from object storage",
		Long:    topicRestoreHelp,
		Args:    cobra.ExactArgs(1),
		Example: "  barnabas topic restore orders\n  barnabas topic restore orders --at 2026-01-31T12:00:00Z --as orders-restored",
	}
	c := newBackupClient(cmd, a.out)
	var req backupapi.Request
	addPointFlag(cmd, &req.Selector, "the last recovery point that has the topic")
	cmd.Flags().StringVar(&req.As, "as", "", "name of the restored topic (default: its original name)")
	cmd.Flags().BoolVar(&req.WithOffsets, "with-offsets", false,
		"with --as, give existing groups their offsets in the copy; it then counts towards their lag")
	cmd.Flags().BoolVar(&req.SkipCorrupt, "skip-corrupt", false, skipCorruptUsage)
	cmd.Flags().Bool("dry-run", false, "report what would happen and change nothing")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if req.Topic = args[0]; req.Topic == "" || req.As == "" && cmd.Flags().Changed("as") {
			return usagef("the topic name is empty")
		}
		return runRestore(a.out, c, backupapi.RestoreTopic, req)
	}
	return cmd
}

// runRestore starts a restore or attaches to it, and reports it when it is complete.
// The cluster decides which: it sets Attached if the request matches a restore that was started earlier. For
// a cluster restore, topic is empty.
func runRestore(out *output.Printer, c *backupClient, action backupapi.Action, req backupapi.Request) error {
	defer c.progress.Start()()
	c.progress.Set("reading the recovery point")
	req.DryRun = cmdline.IsDryRun(c.cmd)
	resp, err := c.do(action, req)
	c.progress.Set("")
	if err != nil {
		return err
	}
	r, topic := resp.Restore, cmp.Or(req.As, req.Topic)
	what := display.Count(len(r.Topics), "topic")
	if topic != "" {
		what = "topic " + output.Escape(topic)
	}
	what += fmt.Sprintf(" with %s from %s", display.Count(r.Partitions, "partition"), describePoint(r.Point))
	switch {
	case req.DryRun && r.Attached:
		return out.Result(resp, "dry run: would follow the earlier restore of %s\n", what)
	case req.DryRun:
		return out.Result(resp, "dry run: would restore %s, with the offsets of %s, and download %s per replica\n",
			what, display.Count(r.Groups, "group"), size(r.Bytes))
	case r.Attached:
		c.progress.Println("this restore was started earlier")
	default:
		c.progress.Println("restoring " + what)
	}
	if err := c.awaitRestore(topic, r); err != nil {
		c.progress.Println("the restore continues in the cluster: to follow it, run the command again with " + shell.Option("--at", r.Point.Name))
		return err
	}
	return out.Result(resp, "restored %s\n%s", what, describeSkipped(r.Skipped))
}

// describeSkipped returns a line for each range.
func describeSkipped(all []backupapi.Skipped) string {
	var text strings.Builder
	for _, s := range all {
		fmt.Fprintf(&text, "skipped offsets %d to %d of %s-%d", s.First, s.Last, output.Escape(s.Topic), s.Partition)
		if s.AbortedTransactions > 0 {
			fmt.Fprintf(&text, ", and aborted %s whose outcome is unknown", display.Count(s.AbortedTransactions, "earlier transaction"))
		}
		text.WriteByte('\n')
	}
	return text.String()
}

// awaitRestore updates the progress in r until no partition is pending.
func (c *backupClient) awaitRestore(topic string, r *backupapi.Restore) error {
	defer c.progress.Set("")
	for r.PendingPartitions > 0 {
		c.warn(r.Errors)
		c.progress.Set(fmt.Sprintf("restored %d of %d partitions, %s left",
			max(r.Partitions-r.PendingPartitions, 0), r.Partitions, size(r.PendingBytes)))
		resp, err := c.poll(backupapi.Progress, backupapi.Request{Topic: topic})
		if err != nil {
			return err
		}
		r.PendingPartitions, r.PendingBytes, r.Errors = resp.Restore.PendingPartitions, resp.Restore.PendingBytes, resp.Restore.Errors
		r.Skipped = resp.Restore.Skipped
	}
	return nil
}
