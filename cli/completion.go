package cli

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
)

const completionTimeout = 3 * time.Second

// addNameCompletion completes topics and groups wherever a usage line or a flag asks for one.
func (a *app) addNameCompletion(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		a.addNameCompletion(sub)
	}
	if cmd.Flags().Lookup("bootstrap-server") == nil {
		return
	}
	_, operands, _ := strings.Cut(cmd.Use, " ")
	first, _, _ := strings.Cut(operands, " ")
	for _, kind := range []string{"topic", "group"} {
		if cmd.Flags().Lookup(kind) != nil {
			a.completeFlag(cmd, kind, func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
				return a.clusterNames(cmd, kind, prefix), cobra.ShellCompDirectiveNoFileComp
			})
		}
		if strings.HasPrefix(first, strings.ToUpper(kind)) && cmd.Name() != "create" {
			cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) (names []string, _ cobra.ShellCompDirective) {
				if len(args) == 0 || strings.HasSuffix(first, "...") {
					names = slices.DeleteFunc(a.clusterNames(cmd, kind, prefix), func(name string) bool {
						return slices.Contains(args, name)
					})
				}
				return names, cobra.ShellCompDirectiveNoFileComp
			}
		}
	}
	if strings.HasPrefix(operands, "KIND NAME") {
		cmd.ValidArgs = nil // cobra would not call the function
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) (names []string, _ cobra.ShellCompDirective) {
			if len(args) == 0 {
				names = resourceKinds
			} else if len(args) == 1 {
				names = a.clusterNames(cmd, args[0], prefix)
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		}
	}
}

// clusterNames lists the topics or groups with a prefix. Completion cannot report errors.
func (a *app) clusterNames(cmd *cobra.Command, kind, prefix string) (names []string) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	cmd.SetContext(ctx)
	if connect.Resolve(cmd, a.profile, io.Discard) != nil {
		return nil
	}
	b := connect.BrokersOf(cmd)
	if b.List == "" && !cmd.Flags().Changed("admin") {
		b.List = connect.DefaultBroker
	}
	adm, err := b.KafkaAdmin(ctx)
	if err != nil {
		return nil
	}
	defer adm.Close()
	switch kind {
	case "topic":
		topics, _ := adm.ListTopics(ctx)
		names = topics.Names()
	case "group":
		groups, _ := adm.ListGroups(ctx)
		names = groups.Groups()
	}
	// Clients choose group names, and some shells expand the candidates.
	return slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, prefix) || output.Escape(name) != name || strings.ContainsAny(name, "$`<>")
	})
}
