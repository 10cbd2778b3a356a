package cli

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
)

const levelHelp = `Raise the cluster's feature level after all nodes have been upgraded.

Features that change the metadata or storage formats stay disabled until the level is raised, so that versions can be mixed and
downgraded. The default is the highest level that all live nodes support. Raising the level cannot be undone.

Below level 11, a node of this version serves no clients. Start all nodes and run this command, and they open without a
restart. Name the node with --admin, because --bootstrap-server needs an open Kafka port.` + adminAccessHelp + "\n\n" + levelsHelp

// levelsHelp describes the levels of the last release and of this one.
const levelsHelp = `Level 11 is the lowest at which this version serves clients. It is the level of versions 0.9.0 and 0.10.0.
Level 12 enables a ratio that scales a migrated topic's retention.bytes by the growth of its records, also in mirrors and
  restored topics. A topic whose limit a migration with 0.9.0 or 0.10.0 has raised gets Kafka's value back.
Level 13 enables a read lease, in which one leadership check serves OffsetFetch for 20 ms.
  retention.bytes counts new records at their size in an old message.format.version, in place of the ratio.
  Kafka commits no longer move what non-members read in offset znodes. If Kafka clients must authenticate and no broker
  advertises plaintext to other hosts, groups get separate sides: --dry-run lists them.
  Mirrors can forward writes, and report those that reach their source after a promotion.
  The history of changes is stored, and the offsets of running groups can be reset.
  A migration that begins at it also imports the empty group ID.`

func (a *app) clusterLevel() *cobra.Command {
	var admin connect.AdminPort
	var to uint32
	cmd := &cobra.Command{
		Use:     "level",
		Short:   "Raise the feature level after an upgrade",
		Long:    levelHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas cluster level\n  barnabas cluster level --dry-run\n  barnabas cluster level --to 11",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmdline.IsDryRun(cmd) {
				return previewLevel(cmd.Context(), a.out, &admin, to)
			}
			path := "/v1/cluster/level"
			if to > 0 {
				path += "?level=" + strconv.FormatUint(uint64(to), 10)
			}
			var answer struct {
				Level uint32 `json:"level"`
			}
			if err := admin.Post(cmd.Context(), "cluster level", path, nil, &answer); err != nil {
				return err
			}
			if answer.Level == 0 {
				return connect.NotAdmin("cluster level", admin.List)
			}
			if a.out.IsJSON() {
				return a.out.JSON(answer)
			}
			fmt.Fprintf(a.out.Stdout, "the cluster is at feature level %d\n", answer.Level)
			fmt.Fprintln(a.out.Stdout, "This cannot be undone: versions that do not support this level can no longer run in the cluster.")
			_, err := fmt.Fprintln(a.out.Stdout, levelsHelp)
			return err
		},
	}
	admin.AddFlags(cmd, "admin address of a node")
	cmd.Flags().Bool("dry-run", false, "report what would happen and change nothing")
	cmd.Flags().Uint32Var(&to, "to", 0, "target level; 0: the highest that all live nodes support")
	return cmd
}
