package main

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/node"
)

const recoverHelp = `Go on with one node after most voters were lost for good.

Topics, groups, offsets, users and rights are decided by more than half of the voters. If so many are lost that this can never be again, stop the
nodes that are left, and run this on one of them: on the one whose metadata is the newest, which is printed. DIRECTORY is the first of its log.dirs.

First it says what may be lost, and changes nothing. With --yes it makes this node the only voter: do that on one node only. Start it, then the
others: they follow it, and get votes again. Never start the lost nodes with their old data again. A node that had joined only after the entry that is
printed is not known any more, and joins with an empty log.dirs. Keep its old one: partitions that had moved there may have no other copy.

With --from it goes on with a backup that ` + "`barnabas cluster backup`" + ` has made. DIRECTORY may then be empty: where all nodes were lost,
their cluster begins again there, without its records.`

func recoverCommand() *cobra.Command {
	var backup string
	var yes bool
	cmd := &cobra.Command{Use: "recover DIRECTORY", Short: "Go on with one node after most voters were lost for good", Long: recoverHelp, Args: cobra.ExactArgs(1),
		Example: "  barnabas cluster recover /var/lib/barnabas\n  barnabas cluster recover /var/lib/barnabas --yes",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			r, err := node.OpenRemains(args[0], backup, slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn})))
			if err != nil {
				return fmt.Errorf("cluster recover: %w", err)
			}
			defer func() {
				if e := r.Close(); err == nil {
					err = e
				}
			}()
			a := r.Account()
			if a.Cluster == "" {
				return fmt.Errorf("cluster recover: %s has no metadata of a cluster: name the first of a node's log.dirs, or a backup with --from", args[0])
			}
			out := cmd.OutOrStdout()
			describeRemains(out, a, backup)
			if !yes {
				_, err := fmt.Fprintln(out, "nothing was changed: with --yes this node goes on with that")
				return err
			}
			known, err := r.Recover()
			if err != nil {
				return fmt.Errorf("cluster recover: %w", err)
			}
			if known {
				_, err = fmt.Fprintln(out, "this node is the only voter now: start it, then the others")
			} else {
				_, err = fmt.Fprintln(out, "this node is the only voter now: start it with --replace and the --node.id of the broker that it follows")
			}
			if err == nil {
				_, err = fmt.Fprintln(out, "then run `barnabas cluster certify`: it shuts out what is lost, and lets other nodes vote again\n"+
					"partitions wait until all nodes that have them are back; if one is lost for good, do without its records when all others run:\n"+
					"  kafka-leader-election.sh --bootstrap-server ... --election-type unclean --all-topic-partitions")
			}
			return err
		}}
	cmd.Flags().StringVar(&backup, "from", "", `file of "barnabas cluster backup" to go on with, in place of what this node has`)
	cmd.Flags().BoolVar(&yes, "yes", false, "do it")
	return cmd
}

func describeRemains(out io.Writer, a node.Account, backup string) {
	what := "this node's metadata"
	if backup != "" {
		what = "the backup"
	}
	fmt.Fprintf(out, "cluster %s: %s ends at entry %d, of %s, with %d topics and %d nodes\n", a.Cluster, what, a.Entry, a.Written.Format(time.DateTime), a.Topics, a.Nodes)
	if a.Own > a.Entry {
		fmt.Fprintf(out, "this node's own metadata is newer, and ends at entry %d: without --from less is lost\n", a.Own)
	}
	if len(a.Lost) > 0 {
		fmt.Fprintln(out, "voters that it goes on without:", strings.Join(a.Lost, ", "))
	}
	fmt.Fprintln(out, "lost is what was decided after that entry: offsets, so that consumers read some records again; how the last transactions ended; new topics and replicas that have moved; changes of users, rights and groups")
}
