package cli

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
)

const backupHelp = `Back up the cluster metadata to a file: topics, configurations, users, ACLs, groups and committed offsets.

The backup contains no records. ` + "`barnabas cluster recover --from FILE`" + ` restores it after a permanent loss of quorum.
The file contains password hashes, so it is readable only by its owner. To back up records too, see "barnabas backup".

If FILE is -, the backup goes to standard output and the summary to standard error.` + adminAccessHelp

var errBinaryOutput = usagef("standard output is a terminal, which would corrupt the data: redirect it to a file, and omit -t with kubectl exec or docker exec")

func (a *app) clusterBackup() *cobra.Command {
	var admin connect.AdminPort
	cmd := &cobra.Command{
		Use:     "backup FILE",
		Short:   "Back up the cluster metadata to a file",
		Example: "  barnabas cluster backup metadata.backup\n  barnabas cluster backup - > metadata.backup",
		Long:    backupHelp,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			toStdout := args[0] == "-" || args[0] == "/dev/stdout"
			if toStdout && output.IsTerminal(a.out.Stdout) {
				return errBinaryOutput
			}
			who, err := admin.Prepare(cmd.Context())
			if err != nil {
				return err
			}
			const command = "cluster backup"
			var size int64
			err = admin.FirstReachable(func(addr string) error {
				return who.Call(cmd.Context(), http.MethodGet, command, addr, "/v1/cluster/backup", nil, func(ok bool, from io.Reader) error {
					if !ok {
						text, _ := io.ReadAll(io.LimitReader(from, 1<<16)) // a truncated body fails to parse below
						if why := connect.AdminFailure(text).Error; why != "" {
							return fmt.Errorf("%s: request rejected: %s", command, why)
						}
						return connect.NotAdmin(command, addr)
					}
					if !toStdout {
						size, err = writeFileAtomically(args[0], from)
					} else if size, err = io.Copy(a.out.Data(), from); err != nil {
						err = fmt.Errorf("the backup is incomplete: %w", err)
					}
					return err
				})
			})
			if err != nil {
				return err
			}
			if toStdout {
				fmt.Fprintf(a.out.Stderr, "wrote %d bytes of metadata to standard output\n", size)
				return nil
			}
			return a.out.Result(map[string]any{"file": args[0], "bytes": size}, "wrote %d bytes of metadata to %s\n", size, args[0])
		},
	}
	admin.AddFlags(cmd, "admin address of a node")
	return cmd
}

// writeFileAtomically copies from into a temporary file with mode 0600, and renames it to name once
// it is complete and synced.
func writeFileAtomically(name string, from io.Reader) (size int64, err error) {
	f, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".part*") // an existing file may belong to another user
	if err != nil {
		return 0, err
	}
	part := f.Name()
	defer func() {
		if err != nil {
			_ = f.Close()
			_ = os.Remove(part)
		}
	}()
	if size, err = io.Copy(f, from); err != nil {
		return 0, fmt.Errorf("%s: the backup is incomplete: %w", name, err)
	}
	if err = f.Sync(); err != nil {
		return 0, err
	}
	if err = f.Close(); err != nil {
		return 0, err
	}
	return size, os.Rename(part, name)
}
