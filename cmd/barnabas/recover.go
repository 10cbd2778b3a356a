package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/server/node"
	"github.com/barnabas-mq/barnabas/transfer/livedata"
)

const recoverHelp = `Recover a cluster from one node after a permanent loss of quorum.

Changes to topics, groups, offsets, users and ACLs need a majority of the voters. If that majority is permanently lost, stop the
remaining nodes and run this command on the one with the newest metadata. DIRECTORY is the first of its log.dirs.

Without --yes it only prints the last metadata entry and what may be lost. With --yes it makes this node the only voter: do that on
one node only. Start this node, then the others, which follow it and become voters again. Never restart the lost nodes with their
old data. A node that joined after the printed entry must move its log.dirs aside and join again. Keep those directories:
they may hold the only replica of a reassigned partition.

Retention and compaction stay paused until you review them with ` + "`barnabas cluster retention`" + `.

--from restores a backup created by ` + "`barnabas cluster backup`" + `. DIRECTORY may then be empty: if all nodes were lost,
the cluster is recreated there without its records.

In a container, restart the nodes in maintenance mode (barnabas.maintenance=true) instead of stopping them.`

func recoverCommand() *cobra.Command {
	var backup string
	var yes bool
	cmd := &cobra.Command{
		Use:     "recover DIRECTORY",
		Short:   "Recover a cluster from one node after a permanent loss of quorum",
		Long:    recoverHelp,
		Args:    cobra.ExactArgs(1),
		Example: "  barnabas cluster recover /var/lib/barnabas\n  barnabas cluster recover /var/lib/barnabas --yes",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			dir, err := livedata.Resolve(args[0])
			if err != nil {
				return fmt.Errorf("cluster recover: %w", err)
			}
			r, err := openRemains(cmd, dir, backup)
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
				return fmt.Errorf("cluster recover: %s contains no cluster metadata: specify the first of a node's log.dirs, or a backup with --from", args[0])
			}
			out := cmd.OutOrStdout()
			describeRemains(out, a, backup)
			if !yes {
				_, err := fmt.Fprintln(out, "nothing was changed: add --yes to recover from this metadata")
				return err
			}
			// known is false if the recovered metadata does not list this node, which must then replace a
			// broker.
			known, err := r.Recover()
			if err != nil {
				return fmt.Errorf("cluster recover: %w", err)
			}
			if known {
				_, err = fmt.Fprintln(out, "this node is the only voter now: start it, then the others")
			} else {
				_, err = fmt.Fprintln(out, "this node is the only voter now: start it with --replace and the --node.id of the broker that it replaces")
			}
			if err == nil {
				_, err = fmt.Fprintln(out, "then run `barnabas cluster certify` to lock out the lost nodes and let other nodes become voters\n"+
					"partitions stay unavailable until all their replicas are back; "+
					"if a node is permanently lost, start all others and accept the loss of its records:\n"+
					"  barnabas topic elect --all --unclean\n"+
					"retention and compaction are paused: once the partitions are online, run `barnabas cluster retention` to review and resume them")
			}
			return err
		},
	}
	cmd.Flags().StringVar(&backup, "from", "",
		`restore this file from "barnabas cluster backup" instead of using the node's own metadata; - is standard input`)
	cmd.Flags().BoolVar(&yes, "yes", false, "apply the changes instead of only printing them")
	return cmd
}

// openRemains is node.OpenRemains with "-" for a backup on standard input.
func openRemains(cmd *cobra.Command, dir, backup string) (*node.Remains, error) {
	log := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	if backup != "-" && backup != "/dev/stdin" {
		return node.OpenRemains(dir, backup, log)
	}
	// A backup is read twice, to verify it and to load it. In a pod only the data directory is
	// writable, and a node ignores *.tmp files there.
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	spool, err := os.CreateTemp(dir, "standard-input.*.tmp")
	if err != nil {
		return nil, err
	}
	defer os.Remove(spool.Name())
	size, err := io.Copy(spool, cmd.InOrStdin())
	if err = errors.Join(err, spool.Close()); err != nil {
		return nil, err
	}
	if size == 0 {
		return nil, errors.New("standard input is empty: redirect it from the backup, and pass -i to kubectl exec or docker exec")
	}
	return node.OpenRemains(dir, spool.Name(), log)
}

// describeRemains prints the metadata that a recovery would start from, and what it would lose.
func describeRemains(out io.Writer, a node.Account, backup string) {
	what := "this node's metadata"
	if backup != "" {
		what = "the backup"
	}
	fmt.Fprintf(out, "cluster %s: %s ends at entry %d, of %s, with %s and %s\n",
		a.Cluster, what, a.Entry, a.Written.Format(time.DateTime), display.Count(a.Topics, "topic"), display.Count(a.Nodes, "node"))
	if a.ObjectStore != "" {
		fmt.Fprintf(out, "the recovered cluster takes over the backup in %s unless the original still runs: "+
			"for a rehearsal on a copy, remove object.storage.url\n",
			a.ObjectStore)
	}
	if a.Own > a.Entry {
		fmt.Fprintf(out, "this node's own metadata is newer, and ends at entry %d: omit --from to lose less\n", a.Own)
	}
	if len(a.Lost) > 0 {
		fmt.Fprintln(out, "voters to be removed:", strings.Join(a.Lost, ", "))
	}
	fmt.Fprintln(out, "changes after that entry are lost: offset commits (consumers will read some records again), "+
		"transaction outcomes, new topics, reassignments, and changes to users, ACLs and groups")
}
