// Package cli implements the subcommands of barnabas, except those such as `server` that
// cmd/barnabas adds. New builds the cobra command tree, and Run executes one command line.
//
// Commands are ordinary clients: they use franz-go for the Kafka port, go-zookeeper for the
// ZooKeeper port and HTTP for the admin port. This package defines the commands, and app holds their
// streams and global flags. The subpackages do the rest: connect opens connections,
// output prints results, prompt asks the user, and produce and consume move records.
//
// Several commands share these terms:
//
// A group's ZooKeeper side is its ZooKeeper-based consumers with their offsets, and its Kafka side is its
// Kafka-protocol members with theirs. The sides share partitions and offsets unless the group has
// legacy.sides=separate. A groupInfo then describes the Kafka side, and holds the other in ZooKeeperSide.
//
// In `cluster` and `topic` commands, a move is the reassignment of one partition (package balance). A
// recovery point is a state of the cluster that can be restored from the backup in object storage.
//
// The quorum is the Raft group of the metadata log, and the controller is its leader. The feature level is the
// cluster-wide number that decides which features are in use. A mirror copies topics from another cluster, its
// source, and promoting a copy makes it writable. A profile is a named, stored set of connection settings.
//
// Nothing here exits the process. Errors are returned, and ErrUsage marks those caused by the
// command line or configuration. A command tree stores its flag values, so it must not be executed
// concurrently.
package cli

import (
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
)

// ErrUsage marks errors caused by an invalid command line or configuration.
var ErrUsage = cmdline.ErrUsage

// Usage marks err as ErrUsage.
func Usage(err error) error { return cmdline.Usage(err) }

func usagef(format string, args ...any) error { return cmdline.Usagef(format, args...) }

// Streams holds the standard input, output and error of the commands.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
}

// app holds the state shared by all commands.
type app struct {
	in      io.Reader
	out     *output.Printer
	version string
	profile string // --profile

	noCompletion bool // see completeFlag
}

// New returns the root command. If version is empty, it is taken from the build information. With args, the
// tree serves only that command line, and may lack the other subcommands (see RunsAlone).
func New(s Streams, version string, args ...string) *cobra.Command {
	return (&app{in: s.In, out: output.New(s.Out, s.Err), version: version}).root(args...)
}

func (a *app) root(args ...string) *cobra.Command {
	root := &cobra.Command{
		Use:   "barnabas",
		Short: "A Kafka-compatible message broker that needs no ZooKeeper",
		Long: "barnabas is a message broker that implements the Kafka protocol, from 0.8 to the current version, and needs no ZooKeeper.\n" +
			"It also serves the ZooKeeper protocol on port 2181 for clients that depend on it.\n\n" +
			"Run `barnabas dev` to start a local broker without any configuration.",
		Example: "  barnabas dev\n" +
			"  echo hello | barnabas produce --topic greetings\n" +
			"  barnabas consume --topic greetings --offset earliest",
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       BuildVersion(a.version),
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if a.out.Format != "text" && a.out.Format != "json" {
				return usagef("-o %q: use text or json", a.out.Format)
			}
			warnRepeatedFlags(a.out.Stderr, cmd)
			err := connect.Resolve(cmd, a.profile, a.out.Stderr)
			if err != nil {
				return err
			}
			return connect.CheckAdminFlag(cmd, a.out.Stderr)
		},
	}
	root.SetIn(a.in)
	root.SetOut(a.out.Stdout)
	root.SetErr(a.out.Stderr)
	root.SetVersionTemplate(a.versionLine() + "\n")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if cmd.HasSubCommands() && cmd.Flags().NArg() > 0 { // report the unknown subcommand, not its flag
			err = cobra.NoArgs(cmd, cmd.Flags().Args())
		}
		return usagef("%w (see %s --help)", err, cmd.CommandPath())
	})
	root.PersistentFlags().StringVarP(&a.out.Format, "output", "o", "text", "output format: text or json")
	a.completeFlag(root, "output", cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
	root.PersistentFlags().StringVar(&a.profile, "profile", "", "use the addresses and credentials of this profile")
	a.completeFlag(root, "profile", completeProfile)
	root.AddCommand(a.subcommandsFor(args)...)
	MarkArgErrors(root)
	connect.AddAdvice(root)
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
	cmd := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(subs...)
	var examples []string
	for _, sub := range subs {
		first, _, _ := strings.Cut(sub.Example, "\n")
		examples = append(examples, first)
	}
	cmd.Example = strings.Join(examples, "\n")
	return cmd
}

// Table writes rows with aligned columns; the first row is the heading. On a terminal, long cells
// wrap. Otherwise each row is one line.
func Table(out io.Writer, rows [][]string) error {
	return output.WriteTable(out, rows, output.Columns(out))
}

// ClientSettings returns the validated properties of a --command-config file, which may be "".
func ClientSettings(file string) (map[string]string, error) {
	who, err := connect.ReadAccount(file)
	return who.Settings, err
}

// adminAccessHelp ends the help of commands that change something through the admin port.
const adminAccessHelp = `

Run this command on the node's host or, if the cluster has authentication and an authorizer, from any host with --command-config.`
