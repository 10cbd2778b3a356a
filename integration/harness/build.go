package harness

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// builds is what a run of tests has built so far. Tests run side by side, so that one builds while others wait.
var builds struct {
	sync.Mutex
	done map[string]bool
}

// buildOnce returns a path in bin/test, at which the first caller's build has put something.
func buildOnce(t testing.TB, name string, build func(root, to string)) string {
	t.Helper()
	root := testtool.Root(t)
	to := filepath.Join(root, "bin", "test", name)
	builds.Lock()
	defer builds.Unlock()
	if builds.done[name] {
		return to
	}
	build(root, to)
	if builds.done == nil {
		builds.done = map[string]bool{}
	}
	builds.done[name] = true
	return to
}

// Binary returns the path of the barnabas binary, built from this tree, or $BARNABAS_BIN.
func Binary(t testing.TB, race bool) string {
	t.Helper()
	if race {
		return variant(t, "barnabas-race", "-race")
	}
	return variant(t, "barnabas")
}

// StruckBinary is that of Options.Struck.
func StruckBinary(t testing.TB) string {
	t.Helper()
	return variant(t, "barnabas-chaos", "-tags", "chaos")
}

func variant(t testing.TB, name string, flags ...string) string {
	t.Helper()
	if bin := os.Getenv("BARNABAS_BIN"); bin != "" {
		return bin
	}
	if os.Getenv("PLANT") != "" { // a run without planted faults may go on beside this one
		name += "-planted"
	}
	return buildOnce(t, name, func(root, to string) { compile(t, root, "./cmd/barnabas", to, flags...) })
}

// TaggedBinary builds barnabas with a build tag, for tests in which builds of two kinds live in one cluster.
func TaggedBinary(t testing.TB, tag string) string {
	t.Helper()
	return buildOnce(t, "barnabas-"+tag, func(root, to string) { compile(t, root, "./cmd/barnabas", to, "-tags", tag) })
}

// replaySource is integration/replay, from the repository's root.
var replaySource = filepath.Join("integration", "replay", "main.go")

// Replay builds integration/replay with the state of this tree.
func Replay(t testing.TB) string {
	t.Helper()
	return buildOnce(t, "replay", func(root, to string) { compile(t, root, "./"+filepath.Dir(replaySource), to) })
}

// earlierBuild is the commit whose build a cluster is upgraded from, node by node.
const earlierBuild = "dea74e9d0b9958c454016918c5573a88833962dd"

// Earlier is OfCommit for earlierBuild.
func Earlier(t testing.TB) (barnabas, replay string) {
	t.Helper()
	return OfCommit(t, earlierBuild)
}

// ReleasedCommit is version 0.1.0. Programs written against it and data written by it must keep working.
const ReleasedCommit = "5a20c002960833fb8f4ece0c41e68523a24685ce"

// OfCommit builds barnabas of a commit, and this tree's integration/replay with that commit's state. Later runs find them in bin/test. A
// clone without history has no such commit: there it says so, and gives this tree's.
func OfCommit(t testing.TB, commit string) (barnabas, replay string) {
	t.Helper()
	root := testtool.Root(t)
	if has := exec.Command("git", "-C", root, "cat-file", "-e", commit+"^{commit}"); has.Run() != nil {
		t.Logf("this clone does not have commit %s (git fetch --unshallow brings all): the earlier build is this one", commit)
		return Binary(t, false), Replay(t)
	}
	source, err := os.ReadFile(filepath.Join(root, replaySource))
	if err != nil {
		t.Fatal(err)
	}
	folder := buildOnce(t, fmt.Sprintf("%.12s-%08x", commit, crc32.ChecksumIEEE(source)), func(root, to string) {
		if _, err := os.Stat(to); err == nil {
			return
		}
		tree, part := t.TempDir(), to+".part"
		export(t, root, commit, tree)
		main := filepath.Join(tree, replaySource)
		if err := errors.Join(os.MkdirAll(filepath.Dir(main), 0o755), os.WriteFile(main, source, 0o644)); err != nil {
			t.Fatal(err)
		}
		compile(t, tree, "./cmd/barnabas", filepath.Join(part, "barnabas"))
		compile(t, tree, "./"+filepath.Dir(replaySource), filepath.Join(part, "replay"))
		if err := os.Rename(part, to); err != nil {
			t.Fatal(err)
		}
	})
	return filepath.Join(folder, "barnabas"), filepath.Join(folder, "replay")
}

// export writes the files of a commit to a folder.
func export(t testing.TB, root, commit, to string) {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "archive.tar")
	for _, args := range [][]string{{"git", "archive", "-o", archive, commit}, {"tar", "-xf", archive, "-C", to}} {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = root
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("cannot get the sources of commit %s: %v: %v\n%s", commit, args, err, out)
		}
	}
}

// compile builds a program of the module in dir.
func compile(t testing.TB, dir, program, to string, flags ...string) {
	t.Helper()
	for try := time.Duration(1); ; try++ { // an earlier commit's modules are fetched first, and a registry may refuse once
		cmd := exec.Command("go", append(append([]string{"build", "-o", to}, flags...), program)...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err == nil {
			return
		}
		if try == 4 {
			t.Fatalf("cannot build %s in %s: %v\n%s", program, dir, err, out)
		}
		time.Sleep(try * 10 * time.Second)
	}
}
