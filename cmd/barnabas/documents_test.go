package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// documents matches the hand-written pages.
var documents = []string{
	"README.md", "CHANGELOG.md", "SECURITY.md", "CONTRIBUTING.md", "docs/guide/*.md", "docs/*.md", "docs/dev/*.md", "docs/dev/design/*.md",
	"docs/reference/backups.md", "docs/reference/chaos.md", "docs/reference/jmx-exporter.md", "docs/reference/lag.md",
	"docs/reference/legacy-groups.md", "docs/reference/limits.md", "docs/reference/migration.md", "docs/reference/mirrors.md",
	"docs/reference/permissions.md", "docs/reference/rollback.md",
}

// forEachSnippet calls fn for each indented code line and each inline code span in the docs.
func forEachSnippet(t *testing.T, fn func(where, code string, line bool)) {
	t.Helper()
	span := regexp.MustCompile("`([^`]+)`")
	for _, pattern := range documents {
		files, err := filepath.Glob(filepath.Join(testtool.Root(t), pattern))
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %v", pattern, err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for i, line := range strings.Split(string(text), "\n") {
				where := filepath.Base(file) + ":" + strconv.Itoa(i+1)
				if code, ok := strings.CutPrefix(line, "    "); ok {
					code, _, _ = strings.Cut(code, " #")
					fn(where, strings.TrimSpace(code), true)
					continue
				}
				for _, m := range span.FindAllStringSubmatch(line, -1) {
					fn(where, m[1], false)
				}
			}
		}
	}
}

// shellWord matches one argument, which may have spaces between single quotes.
var shellWord = regexp.MustCompile(`(?:'[^']*'|\S)+`)

// Every command and flag in the docs and help examples exists. A command on its own line must also
// have valid arguments.
func TestCommandsOfTheDocuments(t *testing.T) {
	begins, found := regexp.MustCompile(`^(\w+\$ )?(bin/)?barnabas `), 0
	check := func(where, code string, line bool) {
		begin := begins.FindString(code)
		if begin == "" {
			return
		}
		found++
		var args []string
		for _, word := range shellWord.FindAllString(code[len(begin):], -1) {
			if word == "<" || word == ">" || word == "|" || word == `\` {
				break
			}
			args = append(args, strings.Trim(word, `'"`))
		}
		root := commands()
		root.InitDefaultCompletionCmd(args...)
		root.InitDefaultVersionFlag()
		c, rest, err := root.Find(args)
		if err == nil && !c.Runnable() && len(rest) > 0 && rest[0][0] != '-' {
			t.Errorf("%s: `barnabas %s` has no subcommand %s", where, c.Name(), rest[0])
			return
		}
		if err == nil && line {
			err = c.ParseFlags(rest)
			if err == nil {
				err = c.ValidateArgs(c.Flags().Args())
			}
		}
		for _, word := range rest {
			if name, is := strings.CutPrefix(word, "--"); is && err == nil {
				name, _, _ = strings.Cut(name, "=")
				if c.Flag(name) == nil {
					t.Errorf("%s: `%s` has no flag --%s", where, c.CommandPath(), name)
				}
			}
		}
		if err != nil {
			t.Errorf("%s: %s: %v", where, code, err)
		}
	}
	forEachSnippet(t, check)
	if found < 60 {
		t.Errorf("%d commands found in the documents", found)
	}
	var help func(*cobra.Command)
	help = func(c *cobra.Command) {
		if c.Example == "" && !c.Hidden {
			t.Errorf("the help of %s has no example", c.CommandPath())
		}
		for line := range strings.Lines(c.Example) {
			code, _, _ := strings.Cut(line, " #")
			check("the help of "+c.CommandPath(), strings.TrimSpace(code), true)
		}
		for _, sub := range c.Commands() {
			help(sub)
		}
	}
	root := commands()
	root.InitDefaultHelpCmd() // as Execute does
	root.InitDefaultCompletionCmd()
	help(root)
}

// Every key set in the docs has an effect, and the documented defaults are correct.
func TestKeysOfTheDocuments(t *testing.T) {
	known := map[string]config.Key{}
	for _, k := range config.Keys() {
		known[k.Name] = k
	}
	setting := regexp.MustCompile(`^([a-z]+(?:\.[a-z0-9_]+)+)=`)
	ofListener := regexp.MustCompile(`^listener\.name\.[a-z_]+\.(?:(?:plain|oauthbearer|gssapi|scram-sha-\d+)\.)?`)
	seen := 0
	forEachSnippet(t, func(where, code string, line bool) {
		m := setting.FindStringSubmatch(code)
		if m == nil || !line {
			return
		}
		seen++
		name := ofListener.ReplaceAllString(m[1], "")
		if k, ok := known[name]; !ok || k.Help == "" && name == m[1] { // some keys apply only with a listener prefix
			t.Errorf("%s: %s has no effect", where, m[1])
		}
	})
	row := regexp.MustCompile("(?m)^\\| `([a-z.]+)`(?: \\(`--[a-z]+`\\))? \\| ([^|`]+) \\|")
	guide, err := os.ReadFile(filepath.Join(testtool.Root(t), "docs/guide/configuration.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, table, found := strings.Cut(string(guide), "| Key | Default | Meaning |")
	if !found {
		t.Fatal("the configuration guide has no table of keys")
	}
	table, _, _ = strings.Cut(table, "\n\n")
	for _, m := range row.FindAllStringSubmatch(table, -1) {
		seen++
		want := m[2]
		if number, ok := strings.CutSuffix(want, " MiB"); ok {
			n, err := strconv.Atoi(number)
			if err != nil {
				t.Fatal(err)
			}
			want = strconv.Itoa(n << 20)
		}
		if k, ok := known[m[1]]; !ok || k.Help == "" || k.Default != want {
			t.Errorf("the guide says that %s is %s by default; it is %q", m[1], want, k.Default)
		}
	}
	if seen < 20 {
		t.Errorf("%d keys found in the documents", seen)
	}
}

// A flag has the same shorthand in all subcommands, and those with --admin also accept -b.
func TestFlagsAreConsistent(t *testing.T) {
	letters := map[string]string{}
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Flag("admin") != nil && c.Flag("bootstrap-server") == nil && c.Name() != "init" {
			t.Errorf("%s takes no -b", c.CommandPath())
		}
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if letter, seen := letters[f.Name]; seen && letter != f.Shorthand && f.Name != "config" { // a topic's --config is a setting, as in Kafka's tools
				t.Errorf("%s: --%s has the shorthand %q, and elsewhere %q", c.CommandPath(), f.Name, f.Shorthand, letter)
			}
			letters[f.Name] = f.Shorthand
			if value, _ := pflag.UnquoteUsage(f); !f.Hidden && strings.Contains(value, " ") { // what is in backquotes is shown as the flag's value
				t.Errorf("%s: the help says --%s %s", c.CommandPath(), f.Name, value)
			}
		})
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(commands())
}
