package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// Scripts use the exit code to decide whether to retry. The integration tests cover signals.
func TestExitCodesWithoutASignal(t *testing.T) {
	dir := t.TempDir()
	for want, all := range [][][]string{
		0: {{"version"}, {"server", "--check", "--log.dirs", dir}},
		1: {{"log", "verify", filepath.Join(dir, "gone")}},
		2: {{"nonsense"}, {"topic", "nonsense"}, {"topic", "create"}, {"version", "--nonsense"}, {"server", "--check", "--nonsense"}, {"cluster", "recover"}, {"server", "one", "two"},
			{"server", "--check", "--log.dirs", dir, "--override", "num.partitions=many"}, {"server", "--check", "--log-level", "loud"},
			{"server", "--check", filepath.Join(dir, "gone.properties")}},
	} {
		for _, args := range all {
			if got := run(args); got != want {
				t.Errorf("%q: exit code %d, want %d", args, got, want)
			}
		}
	}
}

// helpOf returns what a command line prints with --help.
func helpOf(t *testing.T, root *cobra.Command, args []string) string {
	var out strings.Builder
	root.SetOut(&out)
	root.SetArgs(slices.Concat(args, []string{"--help"}))
	if err := root.Execute(); err != nil {
		t.Fatalf("%q: %v", args, err)
	}
	return out.String()
}

func TestPartOfTheCommandTreeBehavesLikeTheWhole(t *testing.T) {
	whole := commands()
	var compare func(cmd *cobra.Command)
	compare = func(cmd *cobra.Command) {
		args := strings.Fields(cmd.CommandPath())[1:]
		if got, want := helpOf(t, commands(args...), args), helpOf(t, whole, args); got != want {
			t.Errorf("help of %q:\n%s\nwant:\n%s", args, got, want)
		}
		for _, sub := range cmd.Commands() {
			compare(sub)
		}
	}
	compare(whole)
}

func TestOnlyTheNeededCommandsAreBuilt(t *testing.T) {
	all := len(commands().Commands())
	const alone = 3 // with help and completion
	for first, want := range map[string]int{
		"produce": alone, "topic": alone, "cluster": alone,
		"manual": all, "help": all, "completion": all, cobra.ShellCompRequestCmd: all, "--profile": all, "prodcue": all,
	} {
		if got := len(commands(first).Commands()); got != want {
			t.Errorf("%s builds %d subcommands, want %d", first, got, want)
		}
	}
}
