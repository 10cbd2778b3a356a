package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/zkimport"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

const zkImportHelp = `Import a ZooKeeper tree into the cluster: data, ACLs and the counters of sequential znodes.

Only differences are written, so the command can be interrupted and run again. Znodes that exist only in the cluster are kept
unless --delete is given. With --follow it keeps copying changes and reports when both trees are equal. To cut over, stop the
clients, then send Ctrl-C or SIGTERM: the command compares once more and exits when nothing differs. Point the clients at the cluster.

It skips ephemeral znodes, which clients recreate, /zookeeper, and Kafka's own paths at the root: migrate topics and records
with barnabas mirror. A Kafka tree under a chroot is copied like any other data.

--kafka-settings also imports topic configurations, quotas, SCRAM credentials and Kafka ACLs, replacing entries with the same
names. Create the topics first. The cluster keeps no znode ACLs for them, so the command skips and lists those that clients without
credentials could then change or read, although the source forbids it.

ZooKeeper records container and TTL types only in its data files. To keep them, import the files first, then follow the live ensemble.

The exit status is 0 if the import is complete and 1 otherwise. After Ctrl-C it is always 130, so use SIGTERM in scripts.`

// zkImportFlags holds the flags of `zk import`.
type zkImportFlags struct {
	to                            connect.ZooKeeper
	from, files, fromConfig, auth string
	path                          string
	follow, remove, dryRun        bool
	kafkaSettings, ignoreACLs     bool
}

func (a *app) zkImport() *cobra.Command {
	var f zkImportFlags
	cmd := &cobra.Command{
		Use:   "import",
		Short: "Import a ZooKeeper tree and optionally follow its changes",
		Long:  zkImportHelp,
		Args:  cobra.NoArgs,
		Example: "  barnabas zk import --from old1:2181,old2:2181 --dry-run\n  barnabas zk import --from old1:2181,old2:2181 --follow\n" +
			"  barnabas zk import --from-files /var/lib/zookeeper",
		RunE: func(cmd *cobra.Command, _ []string) error { return importZnodes(cmd.Context(), a.out, &f) },
	}
	f.to.AddFlags(cmd)
	cmd.Flags().StringVar(&f.from, "from", "", "ZooKeeper servers to copy from, host:port,...[/chroot]")
	cmd.Flags().StringVar(&f.files, "from-files", "", "directories of a stopped ZooKeeper to copy from: dataDir[,dataLogDir]")
	cmd.Flags().StringVar(&f.fromConfig, "from-config", "",
		"client properties file for the --from servers, in the format of --command-config")
	cmd.Flags().StringVar(&f.auth, "auth", "",
		"file of addauth credentials for source and target, one per line, such as digest user:password")
	cmd.Flags().StringVar(&f.path, "path", "/", "root of the subtree to copy")
	cmd.Flags().BoolVar(&f.follow, "follow", false, "keep copying changes from the source")
	cmd.Flags().BoolVar(&f.remove, "delete", false, "delete znodes that exist only in the cluster")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "print the changes without applying them")
	cmd.Flags().BoolVar(&f.kafkaSettings, "kafka-settings", false,
		"also import Kafka's topic configurations, quotas, SCRAM credentials and ACLs")
	cmd.Flags().BoolVar(&f.ignoreACLs, "ignore-acls", false,
		"with --kafka-settings, also import the settings that would lose the protection of their znode ACL")
	cmd.MarkFlagsMutuallyExclusive("kafka-settings", "delete") // would delete the cluster's own users
	cmd.MarkFlagsMutuallyExclusive("from", "from-files")
	cmd.MarkFlagsOneRequired("from", "from-files")
	cmd.MarkFlagsMutuallyExclusive("from-files", "follow")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "follow")
	return cmd
}

// ensemble returns the connection settings for the source or target, as named by flag.
func (f *zkImportFlags) ensemble(ctx context.Context, stderr io.Writer, flag, list, config string) (s zkimport.Servers, err error) {
	if s.Addrs, s.Chroot = connect.SplitServers(list); len(s.Addrs) == 0 {
		return s, usagef("%s specifies no server", flag)
	}
	environ := os.Environ()
	if flag == "--from" { // the variables hold the target's credentials
		environ = nil
	}
	who, err := connect.ReadAccountWith(config, environ)
	if err != nil {
		return s, err
	}
	if flag == "--zookeeper" {
		who = who.WarnIfAnonymous(stderr)
	}
	dial := who.DialZooKeeper(context.WithoutCancel(ctx), func(error) {}) // the last comparison comes after Ctrl-C
	s.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return dial("tcp", addr, 10*time.Second) }
	s.Auth, err = readAuth(f.auth)
	return s, err
}

// readAuth reads addauth credentials from a file with one "scheme credential" pair per line.
func readAuth(name string) (out []zkimport.Proof, err error) {
	if name == "" {
		return nil, nil
	}
	text, err := textfile.Read(name)
	if err != nil {
		return nil, usagef("--auth: %v", err)
	}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		scheme, proof, ok := strings.Cut(line, " ")
		if !ok {
			return nil, usagef("--auth: line %d of %s does not have the form `digest user:password`", i+1, name)
		}
		out = append(out, zkimport.Proof{Scheme: scheme, Auth: []byte(strings.TrimSpace(proof))})
	}
	return out, nil
}

func importZnodes(ctx context.Context, out *output.Printer, f *zkImportFlags) error {
	if !strings.HasPrefix(f.path, "/") {
		return usagef("--path %q must start with /", f.path)
	}
	if f.ignoreACLs && !f.kafkaSettings {
		return usagef("--ignore-acls needs --kafka-settings: other znodes keep their ACLs")
	}
	c := zkimport.Config{Path: path.Clean(f.path), Delete: f.remove, DryRun: f.dryRun, KafkaSettings: f.kafkaSettings, IgnoreACLs: f.ignoreACLs}
	var err error
	if c.To, err = f.ensemble(ctx, out.Stderr, "--zookeeper", f.to.List, f.to.Config); err != nil {
		return err
	}
	who, err := connect.ReadAccount(f.to.Config)
	if err != nil {
		return err
	}
	c.DialAnonymous = who.DialAnonymous
	if f.dryRun && out.Format == "text" {
		c.Planned = func(what, path string) { fmt.Fprintln(out.Stdout, "would", what, path) }
	}
	im := zkimport.New(c)
	defer im.Close()
	if err := im.Reach(ctx); err != nil {
		return err
	}
	if f.files != "" {
		from, err := zkimport.ReadFiles(cmdline.SplitList(f.files)...)
		if err != nil {
			return err
		}
		if from.Logs == 0 {
			fmt.Fprintf(out.Stderr, "no log.* found next to %s: later writes are missing. If the server has a dataLogDir, specify it too\n",
				from.Snapshot)
		}
		im.From = from
	} else {
		servers, err := f.ensemble(ctx, out.Stderr, "--from", f.from, f.fromConfig)
		if err != nil {
			return err
		}
		from := zkimport.NewLive(servers)
		defer from.Close()
		if err := from.Reach(ctx); err != nil {
			return fmt.Errorf("--from: %v", err) // not wrapped: connectionAdvice applies only to the target
		}
		im.From = from
	}
	if f.follow {
		err = followZnodes(ctx, out, im)
	} else {
		hideProgress := output.ShowProgress(out.Stderr, func(time.Duration) string { return im.Figures.String() })
		err = im.Compare(ctx)
		hideProgress()
	}
	if err != nil {
		return err
	}
	return printImportResult(out, im, f.dryRun)
}

// followZnodes returns when ctx has ended and both trees are equal.
func followZnodes(ctx context.Context, out *output.Printer, im *zkimport.Import) error {
	var equal atomic.Value
	hideProgress := output.ShowProgress(out.Stderr, func(time.Duration) string {
		if at, ok := equal.Load().(string); ok {
			return fmt.Sprintf("equal at %s; press Ctrl-C to finish; %v", at, &im.Figures)
		}
		return im.Figures.String()
	})
	defer hideProgress()
	err := im.Follow(ctx, func() {
		at := time.Now().Format(time.TimeOnly)
		equal.Store(at)
		if out.Format == "text" && (!output.IsTerminal(out.Stdout) || !output.IsTerminal(out.Stderr)) {
			fmt.Fprintf(out.Stdout, "equal at %s: %v\n", at, &im.Figures)
		}
	})
	if ctx.Err() == nil || !errors.Is(err, ctx.Err()) {
		return err
	}
	return im.Settle(context.WithoutCancel(ctx))
}

// importResult is the JSON output of `zk import`.
type importResult struct {
	DryRun   bool            `json:"dryRun"`
	Compared int64           `json:"compared"`
	Created  int64           `json:"created"`
	Changed  int64           `json:"changed"`
	Deleted  int64           `json:"deleted"`
	Counters int64           `json:"counters"`
	Left     []zkimport.Left `json:"left"` // never null
}

// printImportResult prints the totals and the skipped znodes. It fails if the import is incomplete.
func printImportResult(out *output.Printer, im *zkimport.Import, dryRun bool) error {
	left := im.Left()
	missing := slices.ContainsFunc(left, func(l zkimport.Left) bool { return l.Fault })
	if out.IsJSON() {
		f := &im.Figures
		result := importResult{
			DryRun:   dryRun,
			Compared: f.Compared.Load(),
			Created:  f.Created.Load(),
			Changed:  f.Changed.Load(),
			Deleted:  f.Deleted.Load(),
			Counters: f.Counters.Load(),
			Left:     append([]zkimport.Left{}, left...),
		}
		if err := out.JSON(result); err != nil {
			return err
		}
	} else {
		fmt.Fprintln(out.Stdout, &im.Figures)
		for _, l := range left {
			const most = 10
			shown := strings.Join(l.Paths[:min(most, len(l.Paths))], " ")
			if more := len(l.Paths) - most; more > 0 {
				shown += fmt.Sprintf(" and %d more (-o json lists all)", more)
			}
			fmt.Fprintf(out.Stdout, "skipped, %s:\n  %s\n", l.Why, shown)
		}
	}
	if missing {
		return errors.New("some znodes and their descendants were not copied: see the list above")
	}
	return nil
}
