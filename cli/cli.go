// Package cli implements the subcommands of barnabas, except those such as `server` that
// cmd/barnabas adds. New builds the cobra command tree, and Run executes one command line.
//
// Commands are ordinary clients: they use franz-go for the Kafka port, go-zookeeper for the
// ZooKeeper port and HTTP for the admin port. The types brokers, zkServers and adminPort hold the
// connection flags for each, and app holds the streams and global flags.
//
// Nothing here exits the process. Errors are returned, and ErrUsage marks those caused by the
// command line or configuration. A command tree stores its flag values, so it must not be executed
// concurrently.
package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/internal/display"
)

// ErrUsage marks errors caused by an invalid command line or configuration.
var ErrUsage = errors.New("usage")

// usageError keeps the text of its cause and matches ErrUsage.
type usageError struct{ error }

func (e usageError) Is(target error) bool { return target == ErrUsage }
func (e usageError) Unwrap() error        { return e.error }

// Usage marks err as ErrUsage.
func Usage(err error) error { return usageError{err} }

func usagef(format string, args ...any) error { return Usage(fmt.Errorf(format, args...)) }

// Streams holds the standard input, output and error of the commands.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
}

// app holds the state shared by all commands.
type app struct {
	Streams
	screen  io.Writer // the original Out, which --watch replaces with a buffer
	version string
	output  string // text or json
	profile string // --profile

	noCompletion bool // see completeFlag
}

// New returns the root command. If version is empty, it is taken from the build information.
func New(s Streams, version string) *cobra.Command {
	return (&app{Streams: s, screen: s.Out, version: version}).root()
}

func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "barnabas",
		Short: "A Kafka-compatible message broker that needs no ZooKeeper",
		Long: "barnabas is a message broker that implements the Kafka protocol, from 0.8 to the current version, and needs no ZooKeeper.\n" +
			"It also serves the ZooKeeper protocol on port 2181 for clients that depend on it.\n\n" +
			"Run `barnabas dev` to start a local broker without any configuration.",
		Example:       "  barnabas dev\n  echo hello | barnabas produce --topic greetings\n  barnabas consume --topic greetings --offset earliest",
		SilenceErrors: true, SilenceUsage: true, Version: BuildVersion(a.version),
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if a.output != "text" && a.output != "json" {
				return usagef("-o %q: use text or json", a.output)
			}
			warnRepeatedFlags(a.Err, cmd)
			return a.resolveConnection(cmd)
		},
	}
	root.SetIn(a.In)
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	root.SetVersionTemplate(a.versionLine() + "\n")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if cmd.HasSubCommands() && cmd.Flags().NArg() > 0 { // report the unknown subcommand, not its flag
			err = cobra.NoArgs(cmd, cmd.Flags().Args())
		}
		return usagef("%w (see %s --help)", err, cmd.CommandPath())
	})
	root.PersistentFlags().StringVarP(&a.output, "output", "o", "text", "output format: text or json")
	a.completeFlag(root, "output", cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
	root.PersistentFlags().StringVar(&a.profile, "profile", "", "use the addresses and credentials of this profile")
	a.completeFlag(root, "profile", completeProfile)
	root.AddCommand(a.devCommand(), a.topicCommand(), a.produceCommand(), a.consumeCommand(), a.groupCommand(), a.txnCommand(), a.userCommand(), a.aclCommand(), a.quotaCommand(), a.clusterCommand(), a.backupCommand(), a.mirrorCommand(), a.zkCommand(), a.logCommand(), a.dataCommand(), a.verifyCommand(),
		a.configCommand(), a.profileCommand(), a.manualCommand(), a.versionCommand())
	MarkArgErrors(root)
	addConnectionAdvice(root)
	wrapFlags(root)
	a.addNameCompletion(root)
	addBuiltinCommands(root)
	return root
}

// addBuiltinCommands adds help and completion, which cobra would add later and without examples.
func addBuiltinCommands(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for path, example := range map[string]string{
		"help":                  "help topic create",
		"completion":            "completion bash > /etc/bash_completion.d/barnabas",
		"completion bash":       "completion bash > /etc/bash_completion.d/barnabas",
		"completion zsh":        "completion zsh > /usr/local/share/zsh/site-functions/_barnabas",
		"completion fish":       "completion fish > ~/.config/fish/completions/barnabas.fish",
		"completion powershell": "completion powershell | Out-String | Invoke-Expression",
	} {
		if cmd, _, err := root.Find(strings.Fields(path)); err == nil {
			cmd.Example = "  barnabas " + example
		}
	}
}

// MarkArgErrors marks argument validation errors of cmd and its subcommands as ErrUsage.
func MarkArgErrors(cmd *cobra.Command) {
	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if err := errors.Join(check(cmd, args), cmd.ValidateFlagGroups()); err != nil {
				return usagef("%w (see %s --help)", err, cmd.CommandPath())
			}
			return nil
		}
	}
	for _, sub := range cmd.Commands() {
		MarkArgErrors(sub)
	}
}

// group returns a parent command for subs. Its help shows the first example of each.
func group(use, short string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(subs...)
	var examples []string
	for _, sub := range subs {
		first, _, _ := strings.Cut(sub.Example, "\n")
		examples = append(examples, first)
	}
	cmd.Example = strings.Join(examples, "\n")
	return cmd
}

// json writes v as one indented document.
func (a *app) json(v any) error {
	enc := json.NewEncoder(a.Out)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// printResult writes v with -o json, and the formatted text otherwise.
func (a *app) printResult(v any, format string, args ...any) error {
	if a.output == "json" {
		return a.json(v)
	}
	_, err := fmt.Fprintf(a.Out, format, args...)
	return err
}

const defaultBroker = "localhost:9092"

// brokers holds the --bootstrap-server and --command-config flags.
type brokers struct{ list, config string }

func (b *brokers) flag(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&b.list, "bootstrap-server", "b", defaultBroker, "bootstrap brokers, host:port,...")
	cmd.Flags().StringVar(&b.config, "command-config", "", "Kafka client properties file: security.protocol, ssl.* and sasl.*")
}

// responseTimeout is how long to wait for a node, beyond the request's own timeout, before trying
// another. It must exceed the 3 s for which a broker without a Raft leader delays Metadata.
const responseTimeout = 5 * time.Second

// client probes the seed brokers and returns a Kafka client, which connects on first use.
func (b *brokers) client(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	seeds := splitList(b.list)
	if len(seeds) == 0 {
		return nil, usagef("--bootstrap-server is empty")
	}
	secure, err := securityOptions(ctx, b.config)
	if err != nil {
		return nil, err
	}
	opts = append(opts, secure...)
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(responsiveSeeds(networkOf(ctx), seeds, responseTimeout)...), kgo.ClientID(display.CLIClient), kgo.MetadataMinAge(250 * time.Millisecond),
		// A frozen broker accepts connections but never responds, so fail over early.
		kgo.RequestTimeoutOverhead(responseTimeout), kgo.RetryTimeout(20 * time.Second),
	}, opts...)...)
	if err != nil {
		return nil, Usage(err)
	}
	return cl, nil
}

func (b *brokers) admin(ctx context.Context) (*kadm.Client, error) {
	cl, err := b.client(ctx)
	if err != nil {
		return nil, err
	}
	return kadm.NewClient(cl), nil
}

// withClient returns a RunE function that calls run with a new client and closes it afterwards.
func (b *brokers) withClient(run func(*cobra.Command, []string, *kgo.Client) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		cl, err := b.client(cmd.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		return run(cmd, args, cl)
	}
}

// withAdmin is withClient for commands that use the admin API.
func (b *brokers) withAdmin(run func(*cobra.Command, []string, *kadm.Client) error) func(*cobra.Command, []string) error {
	return b.withClient(func(cmd *cobra.Command, args []string, cl *kgo.Client) error {
		return run(cmd, args, kadm.NewClient(cl))
	})
}

func splitList(v string) []string {
	var out []string
	for _, s := range strings.Split(v, ",") {
		if s = strings.TrimSpace(s); s != "" {
			out = append(out, s)
		}
	}
	return out
}
