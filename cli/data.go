package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/datafiles"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/transfer/livedata"
)

// Package datafiles does the file operations of these commands, and enforces their safety rules. Setting data
// aside moves it into a new batch, a directory in set-aside/, which the broker ignores. Only such data can be
// put back or deleted. In maintenance mode a node runs without locking its log directories.

func (a *app) dataCommand() *cobra.Command {
	return group("data", "List, move and copy a broker's files, where there is no shell",
		a.dataList(), a.dataSetAside(), a.dataPutBack(), a.dataExport(), a.dataImport(), a.dataDelete(), a.dataAcceptLoss())
}

// livePath returns the node's counterpart of a path in a migrated log directory, and says so.
func livePath(out *output.Printer, path string) (string, error) {
	live, err := livedata.Resolve(path)
	if live != path {
		fmt.Fprintf(out.Stderr, "%s was migrated from Kafka: using %s\n", path, live)
	}
	return live, err
}

// withDataPath returns a RunE function that opens the command's argument and closes it afterwards.
func withDataPath(out *output.Printer, run func(*cobra.Command, *datafiles.Path) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if args[0] == "" { // an unset variable must not select the image's working directory, the data
			return usagef("the path is empty")
		}
		path, err := livePath(out, args[0])
		if err != nil {
			return err
		}
		p, err := datafiles.Open(path, slog.New(slog.NewTextHandler(out.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
		if err != nil {
			return err
		}
		return errors.Join(run(cmd, p), p.Close())
	}
}

func (a *app) dataList() *cobra.Command {
	type entry struct {
		Name  string `json:"name"`
		Bytes int64  `json:"bytes"`
	}
	return &cobra.Command{
		Use:     "list DIRECTORY",
		Aliases: []string{"ls"},
		Short:   "List a directory, with the total size of each entry",
		Args:    cobra.ExactArgs(1),
		Example: "  barnabas data list /var/lib/barnabas/partitions",
		RunE: func(_ *cobra.Command, args []string) error {
			dir, err := livePath(a.out, args[0])
			if err != nil {
				return err
			}
			found, err := os.ReadDir(dir)
			if err != nil {
				return err
			}
			entries, rows := []entry{}, [][]string{{"NAME", "SIZE"}}
			for _, f := range found {
				e := entry{f.Name(), treeSize(filepath.Join(dir, f.Name()))}
				entries, rows = append(entries, e), append(rows, []string{e.Name, size(e.Bytes)})
			}
			if a.out.IsJSON() {
				return a.out.JSON(entries)
			}
			return a.out.Table(rows)
		},
	}
}

// treeSize sums the sizes of the files at or below root. It skips what it cannot read, such as
// lost+found or a segment that the broker has just deleted.
func treeSize(root string) (bytes int64) {
	_ = filepath.Walk(root, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

const setAsideHelp = `Move a file or directory into set-aside/ in its log directory, where the broker ignores it. Nothing is deleted.

If PATH is a log directory, all its data moves, and the broker then treats it as empty. The broker must be stopped or in
maintenance mode, unless "cluster health" lists PATH as an unknown directory. "data put-back" undoes the move.`

func (a *app) dataSetAside() *cobra.Command {
	var admin connect.AdminPort
	cmd := &cobra.Command{
		Use:   "set-aside PATH",
		Short: "Move data to where the broker ignores it",
		Long:  setAsideHelp,
		Args:  cobra.ExactArgs(1),
		Example: "  barnabas data set-aside /var/lib/barnabas/partitions/orders-3.epoch-12-stray\n" +
			"  barnabas data set-aside /var/lib/barnabas",
		RunE: withDataPath(a.out, func(cmd *cobra.Command, p *datafiles.Path) error {
			if p.InUse() {
				var err error
				if p.Unused, err = reportsUnknown(cmd.Context(), &admin, p.String()); err != nil {
					return fmt.Errorf("a broker is running, and cannot be asked whether it uses %s: stop it, or restart it in maintenance mode (%w)", p, err)
				}
			}
			return a.reportMove(p.SetAside())
		}),
	}
	admin.AddFlags(cmd, "admin address of the broker on localhost, if it is running")
	connect.MarkAdminOptional(cmd)
	return cmd
}

// reportsUnknown reports whether the local broker lists dir as a directory that it does not use.
func reportsUnknown(ctx context.Context, p *connect.AdminPort, dir string) (bool, error) {
	report, err := checkHealth(ctx, p, "/healthz?verbose")
	if err != nil {
		return false, err
	}
	if !connect.IsLoopback((&url.URL{Host: p.List}).Hostname()) { // other nodes have the same paths
		return false, fmt.Errorf("%s may be another node; use --admin localhost:PORT", p.List)
	}
	for _, r := range report.Reasons {
		listed := cmp.Or(r.Subject, adminapi.OldReasonSubject(r.Detail))
		if listed, _ = filepath.Abs(listed); r.Name == "unknown directory" && listed == dir {
			return true, nil
		}
	}
	return false, nil
}

func (a *app) reportMove(to string, err error) error {
	if err != nil {
		return err
	}
	return a.out.Result(map[string]string{"path": to}, "moved to %s\n", to)
}

func (a *app) dataPutBack() *cobra.Command {
	return &cobra.Command{
		Use:     "put-back PATH",
		Short:   "Move data from set-aside/ to its place",
		Args:    cobra.ExactArgs(1),
		Long:    "Move data from set-aside/ to its place in the log directory, which must be free. The broker must be stopped or in maintenance mode.",
		Example: "  barnabas data put-back /var/lib/barnabas/set-aside/20260131T120000Z/partitions/orders-3",
		RunE:    withDataPath(a.out, func(_ *cobra.Command, p *datafiles.Path) error { return a.reportMove(p.PutBack()) }),
	}
}

func (a *app) dataExport() *cobra.Command {
	return &cobra.Command{
		Use:   "export PATH",
		Short: "Write data to standard output as a tar archive",
		Args:  cobra.ExactArgs(1),
		Long: "Write a log directory, or a path in one, to standard output as a tar archive. Unless the path was set aside, the broker must be\n" +
			"stopped or in maintenance mode. The archive of a whole directory omits set-aside/, and contains the node's private keys.",
		Example: "  barnabas data export /var/lib/barnabas/set-aside/20260131T120000Z > saved.tar",
		RunE: withDataPath(a.out, func(cmd *cobra.Command, p *datafiles.Path) error {
			if output.IsTerminal(a.out.Stdout) {
				return errBinaryOutput
			}
			return p.Export(cmd.Context(), a.out.Data())
		}),
	}
}

func (a *app) dataImport() *cobra.Command {
	return &cobra.Command{
		Use:     "import DIRECTORY",
		Short:   "Unpack an exported archive from standard input into set-aside/",
		Args:    cobra.ExactArgs(1),
		Long:    `Unpack the output of "data export" into set-aside/ in a log directory. The broker uses it only after "data put-back".`,
		Example: "  barnabas data import /var/lib/barnabas < saved.tar",
		RunE: withDataPath(a.out, func(cmd *cobra.Command, p *datafiles.Path) error {
			if output.IsTerminal(a.in) {
				return usagef("standard input is a terminal: redirect it from the archive, and omit -t with kubectl exec or docker exec")
			}
			batch, err := p.Import(cmd.Context(), a.in)
			if err != nil {
				return err
			}
			return a.out.Result(map[string]string{"path": batch}, "imported to %s\n", batch)
		}),
	}
}

func (a *app) dataDelete() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:     "delete PATH",
		Aliases: []string{"rm"},
		Short:   "Delete data that was set aside",
		Args:    cobra.ExactArgs(1),
		Example: "  barnabas data delete /var/lib/barnabas/set-aside/20260131T120000Z --yes",
		RunE: withDataPath(a.out, func(_ *cobra.Command, p *datafiles.Path) error {
			if err := p.CheckSetAside(); err != nil {
				return err
			}
			bytes := treeSize(p.String())
			result := map[string]any{"path": p.String(), "bytes": bytes, "deleted": yes}
			if !yes {
				return a.out.Result(result, "--yes would delete %s (%s), which may hold the only copy of its records\n", p, size(bytes))
			}
			if err := p.Delete(); err != nil {
				return err
			}
			return a.out.Result(result, "deleted %s (%s)\n", p, size(bytes))
		}),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "delete the data instead of only printing its size")
	return cmd
}

func (a *app) dataAcceptLoss() *cobra.Command {
	return &cobra.Command{
		Use:   "accept-loss DIRECTORY",
		Short: "Let a node start without metadata that it has lost",
		Args:  cobra.ExactArgs(1),
		Long: "Let a node continue without the metadata that it has lost, or give up its side of conflicting recoveries. Use this only when the\n" +
			"node's log asks for it. DIRECTORY is the first of its log.dirs. The command creates raft/accept-loss, which the next start consumes.",
		Example: "  barnabas data accept-loss /var/lib/barnabas",
		RunE: withDataPath(a.out, func(_ *cobra.Command, p *datafiles.Path) error {
			file, err := p.AcceptLossFile()
			if err != nil {
				return err
			}
			if err := vfs.WriteFileAtomic(vfs.OS(), file, nil); err != nil {
				return err
			}
			return a.out.Result(map[string]string{"path": file}, "created %s: restart the node to accept the loss\n", file)
		}),
	}
}
