package cli

import (
	"context"
	"fmt"
	"path"
	"sort"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
)

func (a *app) zkCommand() *cobra.Command {
	return group("zk", "Inspect znodes and import data from ZooKeeper", a.zkLs(), a.zkGet(), a.zkStat(), a.zkImport())
}

// znodePath joins the chroot and the optional PATH argument.
func znodePath(chroot string, args []string) string {
	p := "/"
	if len(args) > 0 {
		p = args[0]
	}
	return path.Join("/", chroot, p)
}

func (a *app) zkLs() *cobra.Command {
	var z connect.ZooKeeper
	var recursive bool
	cmd := &cobra.Command{
		Use:     "ls [PATH]",
		Short:   "List the children of a znode",
		Args:    cobra.MaximumNArgs(1),
		Example: "  barnabas zk ls /brokers/ids\n  barnabas zk ls -R /consumers",
		RunE: func(cmd *cobra.Command, args []string) error {
			return z.WithSession(cmd.Context(), func(conn *zk.Conn, chroot string) error {
				var out []string
				err := listChildren(cmd.Context(), conn, znodePath(chroot, args), recursive, func(p string) { out = append(out, p) })
				if err != nil {
					return err
				}
				if a.out.IsJSON() {
					return a.out.JSON(append([]string{}, out...))
				}
				for _, p := range out {
					fmt.Fprintln(a.out.Stdout, p)
				}
				return nil
			})
		},
	}
	z.AddFlags(cmd)
	cmd.Flags().BoolVarP(&recursive, "recursive", "R", false, "list all descendants")
	return cmd
}

// listChildren calls found with the names of the children, or with the full paths of all descendants
// in order.
func listChildren(ctx context.Context, conn *zk.Conn, p string, recursive bool, found func(string)) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	children, _, err := conn.Children(p)
	if err != nil {
		return fmt.Errorf("%s: %w", p, err)
	}
	sort.Strings(children)
	for _, c := range children {
		if !recursive {
			found(c)
			continue
		}
		full := path.Join(p, c)
		found(full)
		if err := listChildren(ctx, conn, full, true, found); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) zkGet() *cobra.Command {
	var z connect.ZooKeeper
	cmd := &cobra.Command{
		Use:     "get PATH",
		Short:   "Print the data of a znode",
		Args:    cobra.ExactArgs(1),
		Example: "  barnabas zk get /brokers/ids/1",
		RunE: func(cmd *cobra.Command, args []string) error {
			return z.WithSession(cmd.Context(), func(conn *zk.Conn, chroot string) error {
				p := znodePath(chroot, args)
				data, stat, err := conn.Get(p)
				if err != nil {
					return fmt.Errorf("%s: %w", p, err)
				}
				if a.out.IsJSON() {
					return a.out.JSON(struct {
						Path string  `json:"path"`
						Data string  `json:"data"`
						Stat zk.Stat `json:"stat"`
					}{p, string(data), *stat})
				}
				_, err = fmt.Fprintf(a.out.Data(), "%s\n", data)
				return err
			})
		},
	}
	z.AddFlags(cmd)
	return cmd
}

func (a *app) zkStat() *cobra.Command {
	var z connect.ZooKeeper
	cmd := &cobra.Command{
		Use:     "stat PATH",
		Short:   "Print the Stat of a znode",
		Args:    cobra.ExactArgs(1),
		Example: "  barnabas zk stat /controller",
		RunE: func(cmd *cobra.Command, args []string) error {
			return z.WithSession(cmd.Context(), func(conn *zk.Conn, chroot string) error {
				p := znodePath(chroot, args)
				ok, s, err := conn.Exists(p)
				if err == nil && !ok {
					err = zk.ErrNoNode
				}
				if err != nil {
					return fmt.Errorf("%s: %w", p, err)
				}
				if a.out.IsJSON() {
					return a.out.JSON(s)
				}
				return printStat(a.out, s)
			})
		},
	}
	z.AddFlags(cmd)
	return cmd
}

func printStat(out *output.Printer, s *zk.Stat) error {
	stamp := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }
	rows := [][]string{
		{"czxid", fmt.Sprintf("0x%x", s.Czxid)}, {"mzxid", fmt.Sprintf("0x%x", s.Mzxid)}, {"pzxid", fmt.Sprintf("0x%x", s.Pzxid)},
		{"ctime", stamp(s.Ctime)}, {"mtime", stamp(s.Mtime)},
		{"version", fmt.Sprint(s.Version)}, {"cversion", fmt.Sprint(s.Cversion)}, {"aversion", fmt.Sprint(s.Aversion)},
		{"ephemeralOwner", fmt.Sprintf("0x%x", s.EphemeralOwner)}, {"dataLength", fmt.Sprint(s.DataLength)},
		{"numChildren", fmt.Sprint(s.NumChildren)},
	}
	return out.Table(rows)
}
