package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

var errDeclined = errors.New("not confirmed; nothing was changed")

// safeguardFlags adds --dry-run and --yes to a destructive command.
func safeguardFlags(cmd *cobra.Command) {
	cmd.Flags().Bool("dry-run", false, "report what would happen and change nothing")
	yesFlag(cmd)
}

func yesFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("yes", false, "do not ask for confirmation on a terminal")
}

// flagValue returns the value of a flag, or "" if the command has no such flag.
func flagValue(cmd *cobra.Command, name string) string {
	if f := cmd.Flag(name); f != nil {
		return f.Value.String()
	}
	return ""
}

func isDryRun(cmd *cobra.Command) bool { return flagValue(cmd, "dry-run") == "true" }

// brokersOf returns the connection flags of a command.
func brokersOf(cmd *cobra.Command) brokers {
	return brokers{flagValue(cmd, "bootstrap-server"), flagValue(cmd, "command-config")}
}

// announce writes an action to standard error, with its cluster and the source of the address.
func (a *app) announce(cmd *cobra.Command, action string) {
	flag, cluster := "admin", "the cluster"
	if b := brokersOf(cmd); b.list != "" {
		flag = "bootstrap-server"
		if id := b.clusterID(cmd.Context()); id != "" {
			cluster = "cluster " + id
		}
	}
	prefix, origin := "about to", "the default address"
	if cmd.Flags().Changed(flag) {
		origin = originOf(cmd, flag)
	}
	if isDryRun(cmd) {
		prefix = "dry run: would"
	}
	fmt.Fprintln(a.Err, escapeControls(fmt.Sprintf("%s %s on %s at %s (%s)", prefix, action, cluster, flagValue(cmd, flag), origin)))
}

// confirm announces a destructive action and, on a terminal, asks whether to proceed.
func (a *app) confirm(cmd *cobra.Command, action string) error {
	a.announce(cmd, action)
	if isDryRun(cmd) || flagValue(cmd, "yes") == "true" || !isTerminal(a.In) || !isTerminal(a.Err) {
		return nil
	}
	fmt.Fprint(a.Err, "Continue? [y/N] ")
	reply, err := awaitInput(cmd.Context(), func() ([]byte, error) { return bufio.NewReader(a.In).ReadBytes('\n') })
	if err != nil {
		fmt.Fprintln(a.Err)
		return errors.Join(errDeclined, cmd.Context().Err())
	}
	if reply = strings.ToLower(strings.TrimSpace(reply)); reply != "y" && reply != "yes" {
		return errDeclined
	}
	return nil
}

// awaitInput makes a blocking read interruptible. An abandoned read ends with the process.
func awaitInput(ctx context.Context, read func() ([]byte, error)) (string, error) {
	var input []byte
	done := make(chan error, 1)
	go func() {
		var err error
		input, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return string(input), err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
