package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
)

// Run executes one command line in this process, and returns the error that the binary would print.
// Connections go through the network of m. Files that the arguments name, profiles and environment
// variables are those of the process. Calls may run concurrently.
func Run(ctx context.Context, m machine.Machine, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	a := &app{in: stdin, out: output.New(stdout, stderr), noCompletion: true}
	root := a.root(args...)
	root.SetArgs(append([]string{}, args...)) // cobra reads os.Args in place of nil
	return root.ExecuteContext(connect.WithNetwork(ctx, m.Network))
}

// completeFlag registers shell completion for a flag. cobra keeps the function, and with it the
// command tree, until the process ends.
func (a *app) completeFlag(cmd *cobra.Command, name string, complete cobra.CompletionFunc) {
	if !a.noCompletion {
		_ = cmd.RegisterFlagCompletionFunc(name, complete) // the flag exists and is registered once
	}
}
