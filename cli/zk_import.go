package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/zkimport"
)

const zkImportHelp = `Copy the tree of a ZooKeeper into the cluster: data, access lists, and the counters that name sequential nodes.

What is there already is compared, and only what differs is written. So the command can be ended at any moment, and run again. Nodes that only the
cluster has stay, unless --delete is given. With --follow it goes on with what changes at the source, and says when both are equal. Then stop
the old clients, and end it by Ctrl-C or SIGTERM: it compares once more, and ends when nothing differs. Start the clients at the cluster.

Left out are ephemeral nodes, which clients make again; /zookeeper; and Kafka's own paths at the root: topics come with
their records, by MirrorMaker. The tree of a Kafka below a chroot is copied like any other data.

With --kafka-settings the cluster takes over the settings of topics, quotas, SCRAM passwords and Kafka's access control lists. They replace what it has
under the same names. Make the topics first.

A ZooKeeper does not tell clients which nodes are containers or have a time to live. Its files do: import them first, then follow the running one.

The exit code is 0 when nothing is missing, else 1. After Ctrl-C it is always 130, so end it by SIGTERM in scripts.`

// zkImportFlags say what to import from where.
type zkImportFlags struct {
	to                            zkServers
	from, files, fromConfig, auth string
	path                          string
	follow, remove, dryRun        bool
	kafkaSettings                 bool
}

func (a *app) zkImport() *cobra.Command {
	var f zkImportFlags
	cmd := &cobra.Command{Use: "import", Short: "Take over the tree of a ZooKeeper, and follow it until its clients have moved", Long: zkImportHelp, Args: cobra.NoArgs,
		Example: "  barnabas zk import --from old1:2181,old2:2181 --dry-run\n  barnabas zk import --from old1:2181,old2:2181 --follow\n" +
			"  barnabas zk import --from-files /var/lib/zookeeper",
		RunE: func(cmd *cobra.Command, _ []string) error { return a.importZnodes(cmd.Context(), &f) }}
	f.to.flag(cmd)
	cmd.Flags().StringVar(&f.from, "from", "", "ZooKeeper servers to copy from, host:port,...[/chroot]")
	cmd.Flags().StringVar(&f.files, "from-files", "", "dataDir of a stopped ZooKeeper to copy from, and after a comma its dataLogDir if it has one")
	cmd.Flags().StringVar(&f.fromConfig, "from-config", "", "what --command-config is for the cluster, for the servers of --from")
	cmd.Flags().StringVar(&f.auth, "auth", "", "file of what ZooKeeper's addauth takes, for both sides: a line such as digest user:password for each")
	cmd.Flags().StringVar(&f.path, "path", "/", "copy this node and all below it")
	cmd.Flags().BoolVar(&f.follow, "follow", false, "go on with what changes")
	cmd.Flags().BoolVar(&f.remove, "delete", false, "delete what only the cluster has")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "only list what would be done")
	cmd.Flags().BoolVar(&f.kafkaSettings, "kafka-settings", false, "take over Kafka's settings of topics, quotas, passwords and rights too")
	cmd.MarkFlagsMutuallyExclusive("kafka-settings", "delete") // the cluster's own users would go
	cmd.MarkFlagsMutuallyExclusive("from", "from-files")
	cmd.MarkFlagsOneRequired("from", "from-files")
	cmd.MarkFlagsMutuallyExclusive("from-files", "follow")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "follow")
	return cmd
}

// ensemble says how to reach servers.
func (f *zkImportFlags) ensemble(ctx context.Context, flag, list, config string) (s zkimport.Servers, err error) {
	if s.Addrs, s.Chroot = splitServers(list); len(s.Addrs) == 0 {
		return s, usagef("%s names no server", flag)
	}
	who, err := readAccount(config)
	if err != nil {
		return s, err
	}
	dial := who.dialZooKeeper(context.WithoutCancel(ctx), func(error) {}) // the last comparison comes after Ctrl-C
	s.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return dial("tcp", addr, 10*time.Second) }
	s.Auth, err = readAuth(f.auth)
	return s, err
}

// readAuth reads a file of lines with a scheme and what proves it.
func readAuth(name string) (out []zkimport.Proof, err error) {
	if name == "" {
		return nil, nil
	}
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, usagef("--auth: %v", err)
	}
	for i, line := range strings.Split(string(text), "\n") {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		scheme, proof, ok := strings.Cut(line, " ")
		if !ok {
			return nil, usagef("--auth: line %d of %s is not like `digest user:password`", i+1, name)
		}
		out = append(out, zkimport.Proof{Scheme: scheme, Auth: []byte(strings.TrimSpace(proof))})
	}
	return out, nil
}

func (a *app) importZnodes(ctx context.Context, f *zkImportFlags) error {
	if !strings.HasPrefix(f.path, "/") {
		return usagef("--path %q does not begin with /", f.path)
	}
	c := zkimport.Config{Path: path.Clean(f.path), Delete: f.remove, DryRun: f.dryRun, KafkaSettings: f.kafkaSettings}
	var err error
	if c.To, err = f.ensemble(ctx, "--zookeeper", f.to.list, f.to.config); err != nil {
		return err
	}
	if f.dryRun && a.output == "text" {
		c.Planned = func(what, path string) { fmt.Fprintln(a.Out, "would", what, path) }
	}
	im := zkimport.New(c)
	defer im.Close()
	if err := im.Reach(ctx); err != nil {
		return err
	}
	if f.files != "" {
		from, err := zkimport.ReadFiles(splitList(f.files)...)
		if err != nil {
			return err
		}
		if from.Logs == 0 {
			fmt.Fprintf(a.Err, "there is no log.* beside %s: what was written after that is missing. If the server has a dataLogDir, name it too\n", from.Snapshot)
		}
		im.From = from
	} else {
		servers, err := f.ensemble(ctx, "--from", f.from, f.fromConfig)
		if err != nil {
			return err
		}
		from := zkimport.NewLive(servers)
		defer from.Close()
		if err := from.Reach(ctx); err != nil {
			return fmt.Errorf("--from: %v", err) // the advice on addresses is about the cluster's
		}
		im.From = from
	}
	if f.follow {
		err = a.followZnodes(ctx, im)
	} else {
		progress := newProgress(a.Err, func(time.Duration) string { return im.Figures.String() })
		err = im.Compare(ctx)
		progress.close()
	}
	if err != nil {
		return err
	}
	return a.sayImported(im, f.dryRun)
}

// followZnodes returns when ctx has ended and both trees are equal.
func (a *app) followZnodes(ctx context.Context, im *zkimport.Import) error {
	var equal atomic.Value
	progress := newProgress(a.Err, func(time.Duration) string {
		if at, ok := equal.Load().(string); ok {
			return fmt.Sprintf("equal at %s; Ctrl-C ends; %v", at, &im.Figures)
		}
		return im.Figures.String()
	})
	defer progress.close()
	err := im.Follow(ctx, func() {
		at := time.Now().Format(time.TimeOnly)
		equal.Store(at)
		if a.output == "text" && (!isTerminal(a.Out) || !isTerminal(a.Err)) {
			fmt.Fprintf(a.Out, "equal at %s: %v\n", at, &im.Figures)
		}
	})
	if ctx.Err() == nil || !errors.Is(err, ctx.Err()) {
		return err
	}
	return im.Settle(context.WithoutCancel(ctx))
}

// sayImported tells what was done. Its error says that something is missing.
func (a *app) sayImported(im *zkimport.Import, dryRun bool) error {
	left := im.Left()
	missing := slices.ContainsFunc(left, func(l zkimport.Left) bool { return l.Fault })
	if a.output == "json" {
		f := &im.Figures
		if err := a.json(struct {
			DryRun   bool            `json:"dryRun"`
			Compared int64           `json:"compared"`
			Created  int64           `json:"created"`
			Changed  int64           `json:"changed"`
			Deleted  int64           `json:"deleted"`
			Counters int64           `json:"counters"`
			Left     []zkimport.Left `json:"left"`
		}{dryRun, f.Compared.Load(), f.Created.Load(), f.Changed.Load(), f.Deleted.Load(), f.Counters.Load(), append([]zkimport.Left{}, left...)}); err != nil {
			return err
		}
	} else {
		fmt.Fprintln(a.Out, &im.Figures)
		for _, l := range left {
			const most = 10
			shown := strings.Join(l.Paths[:min(most, len(l.Paths))], " ")
			if more := len(l.Paths) - most; more > 0 {
				shown += fmt.Sprintf(" and %d more (-o json has all)", more)
			}
			fmt.Fprintf(a.Out, "left out, %s:\n  %s\n", l.Why, shown)
		}
	}
	if missing {
		return errors.New("some nodes, and all below them, were not copied: the lines above say which and why")
	}
	return nil
}
