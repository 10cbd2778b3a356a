// Package prompt asks the user for confirmations and passwords.
package prompt

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
)

// ErrDeclined means that the user did not confirm an action.
var ErrDeclined = errors.New("not confirmed; nothing was changed")

// SafeguardFlags adds --dry-run and --yes to a destructive command.
func SafeguardFlags(cmd *cobra.Command) {
	cmd.Flags().Bool("dry-run", false, "report what would happen and change nothing")
	YesFlag(cmd)
}

// Annotation marks the commands that call Confirm, for the list in docs/guide/commands.md. Its value
// is the flag that makes a command ask, or "" if it always does.
const Annotation = "confirms"

// YesFlag adds --yes to a command that calls Confirm.
func YesFlag(cmd *cobra.Command) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[Annotation] = ""
	cmd.Flags().Bool("yes", false, "do not ask for confirmation on a terminal")
}

// Announce writes an action to standard error, with its cluster and the source of the address.
func Announce(cmd *cobra.Command, action string) {
	flag, cluster := "admin", "the cluster"
	if b := connect.BrokersOf(cmd); b.List != "" {
		flag = "bootstrap-server"
		if id := b.ClusterID(cmd.Context()); id != "" {
			cluster = "cluster " + id
		}
	}
	prefix, origin := "about to", "the default address"
	if cmd.Flags().Changed(flag) {
		origin = connect.OriginOf(cmd, flag)
	}
	if cmdline.IsDryRun(cmd) {
		prefix = "dry run: would"
	}
	fmt.Fprintln(cmd.ErrOrStderr(), output.Escape(fmt.Sprintf("%s %s on %s at %s (%s)",
		prefix, action, cluster, cmdline.FlagValue(cmd, flag), origin)))
}

// Confirm announces a destructive action and, on a terminal, asks whether to proceed. It returns nil without
// asking in a dry run, with --yes, and if standard input or error is not a terminal, so the caller must still
// test for a dry run.
func Confirm(cmd *cobra.Command, action string) error {
	Announce(cmd, action)
	if !Asks(cmd) {
		return nil
	}
	fmt.Fprint(cmd.ErrOrStderr(), "Continue? [y/N] ")
	reply, err := awaitInput(cmd.Context(), func() ([]byte, error) { return bufio.NewReader(cmd.InOrStdin()).ReadBytes('\n') })
	if err != nil {
		fmt.Fprintln(cmd.ErrOrStderr())
		return errors.Join(ErrDeclined, cmd.Context().Err())
	}
	if reply = strings.ToLower(strings.TrimSpace(reply)); reply != "y" && reply != "yes" {
		return ErrDeclined
	}
	return nil
}

// Asks reports whether Confirm waits for the user.
func Asks(cmd *cobra.Command) bool {
	return !cmdline.IsDryRun(cmd) &&
		cmdline.FlagValue(cmd, "yes") != "true" &&
		output.IsTerminal(cmd.InOrStdin()) &&
		output.IsTerminal(cmd.ErrOrStderr())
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
