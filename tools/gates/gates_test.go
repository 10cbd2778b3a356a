package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/barnabas-mq/barnabas/internal/gates"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func example(t *testing.T) *gates.Gates {
	root := fstest.MapFS{gates.ListFile: {Data: []byte(`Too slow.
	make cross
	a TestShared
	a TestTable: make table
	integration/c TestSlow
	a TestSlowToo
	integration/d
`)}}
	for pkg, tests := range map[string]string{
		"a": "TestA TestShared TestSlowToo TestTable", "b": "TestShared", "broker": "TestB",
		"integration/c": "TestC TestSlow TestRealClients TestKafka111", "integration/d": "TestD", "integration/plants": "TestP",
	} {
		source := "package p\n"
		for _, name := range strings.Fields(tests) {
			source += "func " + name + "(t *testing.T) {}\n"
		}
		root[pkg+"/p_test.go"] = &fstest.MapFile{Data: []byte(source)}
	}
	g, err := gates.Load(root)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func TestCIRunsWhatIsNotListed(t *testing.T) {
	commands, err := ciCommands(example(t), nil)
	want := []string{
		"-p=4 -skip=^(TestShared|TestSlowToo|TestTable)$ ./a",
		"-p=4 ./b", // its TestShared is not listed
		"-p=3 ./broker",
		"-p=1 -parallel=1 -skip=^(TestC|TestSlow|TestRealClients)$ ./integration/c",
		"-skip=^(TestC|TestSlow|TestKafka111)$ ./integration/c",
		"-parallel=1 ./integration/plants",
		"-skip=^(TestSlow|TestRealClients|TestKafka111)$ ./integration/c",
	}
	if err != nil || len(commands) != len(want) {
		t.Fatal(commands, err)
	}
	for i, command := range commands {
		if !strings.HasSuffix(strings.Join(command, " "), want[i]) || slices.Contains(command, "-race") != (i == 2 || i == 6) {
			t.Errorf("%q does not end with %q, or only the broker and the last command should have -race", command, want[i])
		}
	}
	if commands, err := ciCommands(example(t), []string{"./integration/d"}); err == nil {
		t.Errorf("a package without a test in CI gives %q", commands)
	}
}

func TestReleaseCheckRunsWhatIsListed(t *testing.T) {
	const want = "[{cross [make cross] []} {a [make test-listed PACKAGE=a] [a]} {table [make table] [a]} " +
		"{integration/c [make test-listed PACKAGE=integration/c] [integration/c]} {integration/d [make test-listed PACKAGE=integration/d] [integration/d]}]"
	if got := fmt.Sprint(partsOf(example(t))); got != want {
		t.Errorf("parts = %s, want %s", got, want)
	}
	for pkg, want := range map[string]string{"a": "-run=^(TestShared|TestSlowToo)$", "integration/d": "-run=^(TestD)$"} {
		if command, err := listedCommand(example(t), pkg); !slices.Contains(command, want) {
			t.Errorf("%s: %q (%v) lacks %s", pkg, command, err, want)
		}
	}
	if command, err := listedCommand(example(t), "b"); err == nil {
		t.Errorf("a package without listed tests gives %q", command)
	}
}

func TestFailedCommandFailsTheRunAfterTheOthers(t *testing.T) {
	ran := filepath.Join(t.TempDir(), "ran")
	err := runAll(t.Context(), [][]string{{"false"}, {"touch", ran}})
	if _, missing := os.Stat(ran); err == nil || missing != nil {
		t.Errorf("result: %v; second command: %v", err, missing)
	}
}

// clone is a Git repository whose parts are shell commands. They share the directory $STATE, which
// is outside it.
type clone struct {
	t           *testing.T
	root, state string
	parts       []part
}

func newClone(t *testing.T, namesAndScripts ...string) *clone {
	c := &clone{t: t, root: t.TempDir(), state: t.TempDir()}
	t.Setenv("STATE", c.state)
	t.Setenv("BARNABAS_TOOLS", t.TempDir())
	for _, name := range overrides {
		t.Setenv(name, "")
	}
	for pair := range slices.Chunk(namesAndScripts, 2) {
		c.parts = append(c.parts, part{name: pair[0], command: []string{"sh", "-c", "echo " + pair[0] + ` >>"$STATE/ran"; ` + pair[1]}})
	}
	c.shell("git init -q && git -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit -q --allow-empty -m empty")
	return c
}

func (c *clone) shell(script string) {
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir = c.root
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// expect runs the release check, and compares the parts that it started and its output.
func (c *clone) expect(ctx context.Context, names []string, wantRan string, wantOutput ...string) {
	c.t.Helper()
	c.shell(`: >"$STATE/ran"`)
	var out strings.Builder
	check, err := newReleaseCheck(c.root, c.parts, &out)
	if err != nil {
		c.t.Fatal(err)
	}
	fmt.Fprintln(&out, "run:", check.run(ctx, names))
	fmt.Fprintln(&out, "verdict:", check.report())
	ran, err := os.ReadFile(filepath.Join(c.state, "ran"))
	if got := strings.Join(strings.Fields(string(ran)), " "); got != wantRan {
		c.t.Errorf("ran %q (%v), want %q", got, err, wantRan)
	}
	for _, want := range wantOutput {
		if !strings.Contains(out.String(), want) {
			c.t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}

func TestResultsBelongToOneTree(t *testing.T) {
	c := newClone(t, "flaky", `test -e "$STATE/fixed"`, "pkg/good", `test "$CI" = true`, "last", "true")
	c.expect(t.Context(), []string{"flaky", "pkg/good"}, "flaky pkg/good",
		"passed   pkg/good\n", "failed   flaky (", "not run  last\n", "1 passed, 1 failed, 1 not run", "has not passed")
	c.shell(`touch "$STATE/fixed"`)
	c.expect(t.Context(), nil, "last flaky", "passed   flaky (only at attempt 2", "verdict: <nil>")
	c.expect(t.Context(), nil, "", "3 passed, 0 failed, 0 not run")
	c.shell("touch untracked")
	c.expect(t.Context(), []string{"last"}, "last", "1 passed, 0 failed, 2 not run")
	c.shell("rm untracked")
	c.expect(t.Context(), nil, "", "verdict: <nil>")
}

func TestInterruptedCheckResumes(t *testing.T) {
	c := newClone(t, "first", "true", "long", `test -e "$STATE/begun" || { : >"$STATE/begun"; exec sleep 600; }`, "last", "true")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.expect(ctx, nil, "first long", "long: interrupted", "1 passed, 0 failed, 2 not run")
	}()
	testtool.Eventually(t, time.Minute, func() error {
		_, err := os.Stat(filepath.Join(c.state, "begun"))
		return err
	})
	interrupt()
	<-done
	c.expect(t.Context(), nil, "long last", "verdict: <nil>")
}

func TestMisleadingResultsAreNotRecorded(t *testing.T) {
	c := newClone(t, "edits", "touch new", "next", "true")
	c.expect(t.Context(), []string{"typo"}, "", `no part "typo"`)
	c.expect(t.Context(), nil, "edits", "files changed", "0 passed, 0 failed, 2 not run")
	t.Setenv("RUN", "TestOne")
	c.expect(t.Context(), nil, "", "RUN is set")
}
