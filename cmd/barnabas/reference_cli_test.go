package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const cliIntroduction = `# Command line reference

Generated from the commands' help by ` + "`make generate`" + `. Do not edit.

The exit status is 0 for success, 1 for failure, 2 for an invalid command line or configuration, and 130 after Ctrl-C.
All commands accept ` + "`--help`" + ` and:

`

func TestGeneratedReferenceCLI(t *testing.T) {
	var index, sections strings.Builder
	var walk func(*cobra.Command)
	walk = func(parent *cobra.Command) {
		for _, c := range parent.Commands() {
			if !c.IsAvailableCommand() {
				continue
			}
			if c.HasSubCommands() {
				walk(c)
				continue
			}
			path := c.CommandPath()
			fmt.Fprintf(&index, "| [%s](#%s) | %s |\n", strings.TrimPrefix(path, "barnabas "), strings.ReplaceAll(path, " ", "-"), c.Short)
			fmt.Fprintf(&sections, "\n## %s\n\n```text\n%s %s\n\n%s\n```\n\n%s```sh%s\n```\n", path, parent.CommandPath(), c.Use,
				strings.TrimSpace(cmp.Or(c.Long, c.Short+".")), flagTable(c.LocalFlags()), strings.ReplaceAll("\n"+c.Example, "\n  ", "\n"))
		}
	}
	root := commands()
	walk(root)
	testtool.Generated(t, "docs/reference/cli.md", cliIntroduction+flagTable(root.PersistentFlags())+"| Command | Purpose |\n|---|---|\n"+index.String()+sections.String())
}

func flagTable(flags *pflag.FlagSet) string {
	escape := strings.NewReplacer("|", `\|`, "*", `\*`, "<", "&lt;", "\n", " ")
	var rows strings.Builder
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		kind, usage := pflag.UnquoteUsage(f)
		name, byDefault := strings.TrimSpace("--"+f.Name+" "+kind), ""
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
			byDefault = "`" + strings.ReplaceAll(f.DefValue, "\t", `\t`) + "`"
		}
		fmt.Fprintf(&rows, "| `%s` | %s | %s |\n", name, byDefault, escape.Replace(usage))
	})
	if rows.Len() == 0 {
		return ""
	}
	return "| Flag | Default | Description |\n|---|---|---|\n" + rows.String() + "\n"
}
