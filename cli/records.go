package cli

import (
	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/consume"
	"github.com/barnabas-mq/barnabas/cli/produce"
)

func (a *app) produceCommand() *cobra.Command {
	cmd := produce.Command(a.in, a.out)
	a.completeFlag(cmd, "key", cobra.FixedCompletions([]string{"none", "number", "split"}, cobra.ShellCompDirectiveNoFileComp))
	a.completeFlag(cmd, "compression", cobra.FixedCompletions(
		[]string{"none", "gzip", "snappy", "lz4", "zstd"},
		cobra.ShellCompDirectiveNoFileComp,
	))
	return cmd
}

func (a *app) consumeCommand() *cobra.Command {
	cmd := consume.Command(a.out)
	a.completeFlag(cmd, "format", cobra.FixedCompletions(
		[]string{"value", "key-value", "json", "digest"},
		cobra.ShellCompDirectiveNoFileComp,
	))
	return cmd
}
