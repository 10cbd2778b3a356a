package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli"
	"github.com/barnabas-mq/barnabas/cli/devcluster"
	"github.com/barnabas-mq/barnabas/cmd/barnabas/internal/firstgc"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/server/configload"
	"github.com/barnabas-mq/barnabas/server/node"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

const serverHelp = `Run one broker until SIGINT or SIGTERM. SIGHUP is ignored.

FILE is a Kafka server.properties, or the same keys in YAML. Every key can also be set by an environment variable
(log.dirs is KAFKA_LOG_DIRS, KAFKA_CFG_LOG_DIRS or BARNABAS_LOG_DIRS) or a flag (--log.dirs); each overrides those before it.
Durations accept a unit, such as 500ms or 2h. A JAAS file is read from -Djava.security.auth.login.config in KAFKA_OPTS.

Invalid values, and unsupported settings that affect security or retention, stop the start. Every other ignored or
clamped key gets a warning.

Initialize the first node with ` + "`barnabas cluster init`" + `, which prints the command for other nodes to join.
With --init the node does so itself, unless it belongs to a cluster, its configuration refers to other nodes, or a running
cluster expects a member at its address. Nodes with controller.quorum.voters or controller.quorum.bootstrap.servers form
that quorum instead. The flag is safe to keep across restarts.`

// serverOptions are the flags of `server` that are not configuration keys.
type serverOptions struct {
	file, logLevel, logFormat string
	listKeys, check           bool
	stopWithStdin             bool
	init, health              bool
	defaultLogDir             string
	overrides                 []string
}

func serverCommand() *cobra.Command {
	var o serverOptions
	cmd := &cobra.Command{
		Use:   "server [FILE]",
		Short: "Run one broker",
		Long:  serverHelp,
		Args:  cobra.MaximumNArgs(1),
		Example: "  barnabas server --init\n" +
			"  barnabas server --config /etc/kafka/server.properties\n" +
			"  barnabas server --config server.properties --join kafka1:7946 --token ...\n" +
			"  barnabas server --config server.properties --check",
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.listKeys {
				return listKeys(cmd.OutOrStdout())
			}
			if len(args) > 0 {
				if cmd.Flags().Changed("config") {
					return cli.Usage(fmt.Errorf("two configuration files: %s, and %s by --config", args[0], o.file))
				}
				o.file = args[0]
			}
			return runServer(cmd, o)
		},
	}
	f := cmd.Flags()
	f.StringVarP(&o.file, "config", "c", os.Getenv("BARNABAS_CONFIG"), "configuration file (.properties or .yaml); an alternative to FILE")
	f.StringArrayVar(&o.overrides, "override", nil, "set key=value, as with kafka-server-start; may be repeated")
	f.Var(f.Lookup("override").Value, "set", "alias of --override")
	f.BoolVar(&o.check, "check", false, "check the configuration, print its values without secrets, and exit")
	f.BoolVar(&o.init, "init", false,
		"initialize a single-node cluster, or the configured KRaft quorum, if this node belongs to no cluster")
	f.BoolVar(&o.health, "health", false, "check that the running broker with this configuration is ready, and exit")
	f.StringVar(&o.defaultLogDir, "default-log-dir", "", "data directory to use if no file, variable or flag sets log.dirs")
	f.BoolVar(&o.listKeys, "list-keys", false, "print every key with its default and environment variable, and exit")
	f.BoolVar(&o.stopWithStdin, "stop-with-stdin", false, "also stop when standard input closes, so that the broker exits with its parent")
	f.StringVar(&o.logLevel, "log-level", cmp.Or(os.Getenv("BARNABAS_LOG_LEVEL"), "info"), "log level: debug, info, warn or error")
	f.StringVar(&o.logFormat, "log-format", cmp.Or(os.Getenv("BARNABAS_LOG_FORMAT"), "text"), "log format: text or json")
	configload.AddFlags(f)
	cmd.MarkFlagsMutuallyExclusive("health", "check")
	return cmd
}

func listKeys(out io.Writer) error {
	rows := [][]string{{"KEY", "ENVIRONMENT", "DEFAULT", "MEANING"}}
	for _, k := range config.Keys() {
		if k.Help != "" {
			rows = append(rows, []string{k.Name, k.Env, k.Default, k.Help})
		}
	}
	return cli.Table(out, rows)
}

func runServer(cmd *cobra.Command, o serverOptions) error {
	log, err := newLogger(cmd.ErrOrStderr(), o.logLevel, o.logFormat)
	if err != nil {
		return err
	}
	defer ignoreHangups(log)()
	from := configload.Sources{
		File:          o.file,
		Environ:       os.Environ(),
		Flags:         cmd.Flags(),
		Overrides:     o.overrides,
		DefaultLogDir: o.defaultLogDir,
		Init:          o.init || o.health,
	}
	// `migrate switch` launches the server this way to prove that it starts and can read its future
	// configuration.
	if os.Getenv(switchover.TrialVariable) != "" {
		_, err := from.LoadAdopted()
		return err
	}
	c, err := from.Load()
	if err != nil {
		return cli.Usage(err)
	}
	if o.health {
		if err := checkHealth(cmd.Context(), c); err != nil {
			return fmt.Errorf("the broker is not ready: %w", err)
		}
		fmt.Fprintln(cmd.OutOrStdout(), "the broker is ready")
		return nil
	}
	if c.Init, err = from.PrepareInit(&c, log); err != nil {
		return cli.Usage(err)
	}
	c.Version = cli.BuildVersion(version)
	if o.file != "" {
		if c.File, err = filepath.Abs(o.file); err != nil {
			return err
		}
	}
	for _, n := range c.Notes {
		log.Warn("configuration warning", "key", n.Key, "reason", n.Why)
	}
	if o.check {
		return printCheck(cmd.OutOrStdout(), c)
	}
	if !platform.Brokers {
		return devcluster.ErrNoBrokers
	}
	if err := devcluster.Announce(o.file, os.Getpid()); err != nil {
		log.Warn("failed to update the description of the development cluster", "error", err)
	}
	if os.Getenv("GOGC") == "" {
		firstgc.Restore()
		debug.SetGCPercent(gcPercent)
	}
	if err := platform.RaiseTimerSlack(); err != nil {
		log.Info("failed to raise the timer slack; small requests cost more CPU time", "error", err)
	}
	for _, f := range platform.Fallbacks() {
		log.Warn("a system call is unavailable; "+
			"allow it in the systemd unit's SystemCallFilter or the container's seccomp profile, "+
			"or upgrade the kernel if it lacks the call",
			"call", f.Call, "consequence", f.Consequence, "error", f.Err)
	}
	ctx := cmd.Context()
	if o.stopWithStdin {
		ctx = cancelOnEOF(ctx, cmd.InOrStdin())
	}
	ctx, cancel := context.WithCancel(ctx)
	var topics sync.WaitGroup
	defer func() { cancel(); topics.Wait() }()
	topics.Go(func() { createStartupTopics(ctx, c, log) })
	return serve(ctx, c, log)
}

// gcPercent is the default GOGC. It halves the collections of a busy node with a small heap, which
// saves about 5% of its CPU time, and costs an idle node nothing.
const gcPercent = 200

// cancelOnEOF returns a context that is canceled when in reaches EOF or fails.
func cancelOnEOF(ctx context.Context, in io.Reader) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		_, _ = io.Copy(io.Discard, in)
		cancel()
	}()
	return ctx
}

// serve runs the node. A requested shutdown is not an error.
func serve(ctx context.Context, c config.Config, log *slog.Logger) error {
	err := node.Run(ctx, c, log)
	if ctx.Err() != nil && (err == nil || err == ctx.Err()) {
		return nil
	}
	return err
}

// maxLogged limits each log attribute, in bytes: some come from unauthenticated clients.
const maxLogged = 4 << 10

// shorten is a slog ReplaceAttr function that enforces maxLogged.
func shorten(_ []string, a slog.Attr) slog.Attr {
	text := ""
	switch a.Value.Kind() {
	case slog.KindString:
		text = a.Value.String()
	case slog.KindAny:
		text = fmt.Sprintf("%+v", a.Value.Any())
	}
	if len(text) > maxLogged {
		a.Value = slog.StringValue(fmt.Sprintf("%s... (%d bytes)", strings.ToValidUTF8(text[:maxLogged], ""), len(text)))
	}
	return a
}

func newLogger(out io.Writer, level, format string) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, cli.Usage(fmt.Errorf("--log-level %q: use debug, info, warn or error", level))
	}
	opts := &slog.HandlerOptions{Level: l, ReplaceAttr: shorten}
	switch format {
	case "text":
		return slog.New(slog.NewTextHandler(out, opts)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(out, opts)), nil
	}
	return nil, cli.Usage(fmt.Errorf("--log-format %q: use text or json", format))
}
