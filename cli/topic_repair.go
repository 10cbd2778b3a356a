package cli

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
)

const repairHelp = `Give up the records of a partition that no replica can read, and keep all others at their offsets.

The leader rewrites its first corrupt segment. It copies what the other replicas can still read, drops the remaining corrupt
batches and sets their bytes aside. That needs free space for one segment. Consumers and followers then continue.

The command also ends the report of records that are missing from every replica. It does not read backups: to recover
records from one, run "barnabas topic restore --as" first.` + adminAccessHelp

func (a *app) topicRepair() *cobra.Command {
	var admin connect.AdminPort
	var force bool
	cmd := &cobra.Command{
		Use:     "repair TOPIC:PARTITION",
		Short:   "Drop corrupt batches that have no copy, or accept a reported loss",
		Long:    repairHelp,
		Args:    cobra.ExactArgs(1),
		Example: "  barnabas topic repair orders:3 --dry-run\n  barnabas topic repair orders:3",
		RunE: func(cmd *cobra.Command, args []string) error {
			topic, number, _ := strings.Cut(args[0], ":")
			partition, err := strconv.ParseUint(number, 10, 31)
			if err != nil || topic == "" {
				return usagef("%q is not TOPIC:PARTITION, such as orders:3", args[0])
			}
			return repairPartition(cmd, a.out, &admin, adminapi.RepairRequest{Topic: topic, Partition: int32(partition), Force: force})
		},
	}
	admin.AddFlags(cmd, "admin address of a node")
	prompt.SafeguardFlags(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "drop batches even if a replica that may have them is down")
	return cmd
}

// repairPartition always begins with a dry run, so that the repair gives up only what was confirmed.
func repairPartition(cmd *cobra.Command, out *output.Printer, admin *connect.AdminPort, req adminapi.RepairRequest) error {
	name := fmt.Sprintf("%s-%d", req.Topic, req.Partition)
	req.DryRun = true
	res, err := requestRepair(cmd.Context(), admin, req)
	if err != nil {
		return err
	}
	if !res.Corrupt && res.Lost == nil {
		return out.Result(res, "%s has no known corruption or loss\n%s", name, repairNotes(res))
	}
	if err := prompt.Confirm(cmd, fmt.Sprintf("repair %s (%s)", name, repairSummary(res))); err != nil {
		return err
	}
	verb := "would repair"
	if !cmdline.IsDryRun(cmd) {
		verb = "repaired"
		// Drop holds the offset ranges of the corrupt batches, and Lost the range that is reported missing.
		req.DryRun, req.Drop, req.Lost = false, res.Drop, res.Lost
		if res, err = requestRepair(cmd.Context(), admin, req); err != nil {
			return err
		}
	}
	if err := out.Result(res, "%s %s: %s\n%s", verb, name, repairSummary(res), repairNotes(res)); err != nil || !res.More {
		return err
	}
	return fmt.Errorf("another segment of %s is corrupt: repeat the command", name)
}

func requestRepair(ctx context.Context, p *connect.AdminPort, req adminapi.RepairRequest) (res adminapi.Repair, err error) {
	who, err := p.Prepare(ctx)
	if err != nil {
		return res, err
	}
	err = p.FirstReachable(func(admin string) error {
		return who.Ask(ctx, adminapi.RepairTimeout+connect.ResponseTimeout,
			http.MethodPost, "topic repair", admin, "/v1/topics/repair", req, &res)
	})
	return res, err
}

func repairSummary(res adminapi.Repair) string {
	var parts []string
	for _, r := range res.Drop {
		parts = append(parts, fmt.Sprintf("offsets %v dropped", r))
	}
	if len(parts) == 0 {
		parts = append(parts, "nothing dropped")
	}
	for _, r := range res.Undecided {
		parts = append(parts, fmt.Sprintf("unfinished transactions at offsets %v aborted because their outcome is unknown", r))
	}
	if res.Copied > 0 {
		parts = append(parts, fmt.Sprintf("%d of its batches copied from other replicas", res.Copied))
	}
	if res.Lost != nil {
		parts = append(parts, fmt.Sprintf("loss of offsets %v accepted", res.Lost))
	}
	return strings.Join(parts, ", ")
}

func repairNotes(res adminapi.Repair) (lines string) {
	if len(res.Unasked) > 0 {
		lines += fmt.Sprintf("brokers %v could not be asked for their copies\n", res.Unasked)
	}
	if res.SetAside != "" {
		lines += fmt.Sprintf("the corrupt bytes are in %s on broker %d\n", res.SetAside, res.Broker)
	}
	if res.Scanning {
		lines += fmt.Sprintf("broker %d is still verifying the log; `barnabas cluster doctor` will show any corruption that it finds\n", res.Broker)
	}
	return lines
}
