package cli

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const doctorHelp = `Diagnose a cluster and suggest remedies.

The command verifies that a metadata write commits; the write changes nothing. It also checks brokers, the quorum, partitions,
rack placement, disks, clocks, limits, configuration, settings that differ between nodes, certificate expiry, versions,
the backup, clients, and whether ZooKeeper-based consumers can reach the brokers.

ERROR means that clients are affected now, and makes the command exit with status 1. WARN needs attention. NOTE is informational.
With -o json the field "mood" holds these severities as bad, care and note.`

func (a *app) clusterDoctor() *cobra.Command {
	admin := connect.AdminPort{ExtraTimeout: 10 * time.Second} // the node waits up to 8 s for its test write
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Diagnose a cluster and suggest remedies",
		Long:  doctorHelp,
		Args:  cobra.NoArgs,
		Example: "  barnabas cluster doctor -b kafka1:9092,kafka2:9092\n" +
			"  barnabas cluster doctor -a kafka1:8080   # works while the Kafka port is closed",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var got adminapi.Checkup
			err := admin.Get(cmd.Context(), "cluster doctor", "/v1/checkup", &got)
			if errors.Is(err, connect.ErrNotAdmin) {
				return fmt.Errorf("%w Nodes with barnabas.console=false do not support this command", err)
			} else if err != nil {
				return err
			}
			var wrong error
			if slices.ContainsFunc(got.Found, func(f adminapi.Finding) bool { return f.Severity == adminapi.SeverityError }) {
				wrong = errors.New("found problems that affect clients")
			}
			if a.out.IsJSON() {
				return errors.Join(a.out.JSON(got), wrong)
			}
			if len(got.Found) == 0 {
				a.out.Printf("%s, %s: no problems found\n", display.Count(got.Brokers, "broker"), display.Count(got.Topics, "topic"))
			}
			words := map[string]string{adminapi.SeverityError: "ERROR", adminapi.SeverityWarning: "WARN ", adminapi.SeverityNote: "NOTE "}
			for _, f := range got.Found {
				a.out.Printf("%s %s: %s\n", words[f.Severity], f.Where, f.What)
			}
			if got.Backup != nil {
				a.out.Printf("backup: %s\n", output.Escape(got.Backup.String()))
			}
			return wrong
		},
	}
	admin.AddFlags(cmd, "admin ports of nodes, host:port,...")
	return a.watchable(cmd)
}
