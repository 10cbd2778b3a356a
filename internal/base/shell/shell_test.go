package shell

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

// pasted returns the arguments that bash passes to barnabas.
func pasted(t *testing.T, line string) []string {
	t.Helper()
	bash := exec.Command("bash", "-c", `barnabas() { printf '%s\0' "$@"; }; `+line)
	bash.Dir = t.TempDir()
	output, err := bash.Output()
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	files, err := os.ReadDir(bash.Dir)
	if err != nil || len(files) > 0 {
		t.Errorf("%s created %v: %v", line, files, err)
	}
	return strings.Split(strings.TrimSuffix(string(output), "\x00"), "\x00")
}

func TestShellPassesEveryNameUnchanged(t *testing.T) {
	names := []string{"plain", "", "two words", "two  spaces", "it's", "app$(touch ran)", "$Default", "a;touch ran", "`touch ran`",
		"a>ran", "#a", "~", "{a,b}", "*", "=ls", "a!b", "\x03id\x0f", "line\nline\\'", "ü\u0085\x7f", "\u202eevil", "\xff\tb", "\xff", `a\`, "%s"}
	for _, name := range names {
		line := Barnabas("group explain", name).With("--topic", name).String()
		if got, want := pasted(t, line), []string{"group", "explain", name, "--topic", name}; !slices.Equal(got, want) {
			t.Errorf("%s passes %q, want %q", line, got, want)
		}
		isInvisible := func(r rune) bool { return !unicode.IsPrint(r) }
		if !utf8.ValidString(line) || strings.ContainsFunc(line, isInvisible) || strings.Contains(line, "`") || strings.Contains(line, "  ") {
			t.Errorf("a terminal or a browser would alter %q", line)
		}
	}
}

func TestNameWithNULDoesNotBecomeItsPrefix(t *testing.T) {
	got := pasted(t, Barnabas("group delete", "billing\x00\n").String())
	if want := []string{"group", "delete", "billing\\0\n"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLayout(t *testing.T) {
	base := Barnabas("topic trim", "orders:0").Flag("--a").Flag("--b").Flag("--c")
	for _, c := range []struct{ got, want string }{
		{base.With("--to", 7).Code(), "`barnabas topic trim orders:0 --a --b --c --to 7`"},
		{Barnabas("topic trim", "-orders:0").With("--to", 7).Flag("--yes").String(), "barnabas topic trim --to 7 --yes -- -orders:0"},
		{Barnabas("config set group", "--help", "a=b").String(), "barnabas config set group -- --help a=b"},
		{Barnabas("consume").With("--topic", "-a b").String(), "barnabas consume --topic '-a b'"},
		{Option("--at", "a b"), "--at 'a b'"},
		{Program("/my tools/barnabas", "server").String(), "'/my tools/barnabas' server"},
		{Program("journalctl").With("-u", "-a").String(), "journalctl -u -a"},
		{Barnabas("user set", "=ls", "jörg").String(), "barnabas user set '=ls' 'jörg'"},
	} {
		if c.got != c.want {
			t.Errorf("got %s, want %s", c.got, c.want)
		}
	}
	first, second := base.Flag("--yes"), base.Flag("--dry-run")
	if first.String() == second.String() {
		t.Errorf("commands with one origin share their flags: %s", first)
	}
}
