package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func (a *app) manualCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "manual",
		Short:   "Print the help of all commands as a man page",
		Args:    cobra.NoArgs,
		Example: "  barnabas manual > /usr/local/share/man/man1/barnabas.1",
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := io.WriteString(a.out.Stdout, manualOf(cmd.Root()))
			return err
		},
	}
}

// manual builds a single man page for all commands, so that one search finds any flag.
type manual struct{ strings.Builder }

func manualOf(root *cobra.Command) string {
	m := &manual{}
	fmt.Fprintf(m, ".TH BARNABAS 1 \"\" \"barnabas %s\"\n.nr HY 0\n.nh\n.ad l\n.SH NAME\nbarnabas \\- %s\n", root.Version, root.Short)
	m.put(".SH SYNOPSIS", "barnabas COMMAND [flags]")
	m.put(".SH DESCRIPTION", root.Long)
	m.put(".SH OPTIONS", "All commands accept --help, and:")
	root.PersistentFlags().VisitAll(m.flag)
	m.WriteString(".SH COMMANDS\n")
	m.commands(root)
	m.put(".SH EXIT STATUS", "0 success, 1 failure, 2 invalid command line or configuration, 130 interrupted.")
	return m.String()
}

func (m *manual) commands(of *cobra.Command) {
	for _, c := range of.Commands() {
		if !c.IsAvailableCommand() {
			continue
		}
		m.put(".SS", of.CommandPath()+" "+c.Use)
		m.put(".PP", cmp.Or(c.Long, c.Short+"."))
		if c.Example != "" && !c.HasSubCommands() {
			m.put(".PP\n.EX", c.Example)
			m.WriteString(".EE\n")
		}
		c.LocalFlags().VisitAll(m.flag)
		m.commands(c)
	}
}

func (m *manual) flag(f *pflag.Flag) {
	if f.Hidden || f.Name == "help" {
		return
	}
	value, usage := pflag.UnquoteUsage(f)
	name := "--" + f.Name + " " + value
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
		usage += " (default " + f.DefValue + ")"
	}
	m.put(".TP\n.B", name+"\n"+usage)
}

// roffEscaper escapes roff control characters, and those that roff would replace with typographic
// forms that cannot be pasted into a shell.
var roffEscaper = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "\n.", "\n\\&.")

// put writes a macro, and the text that follows it.
func (m *manual) put(macro, text string) {
	m.WriteString(macro + roffEscaper.Replace("\n"+strings.TrimRight(text, "\n")) + "\n")
}
