package harness

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/releases"
)

// built has the paths of what this process has built.
var built sync.Map

// buildOnce builds bin/test/name once per process and returns its path.
func buildOnce(t testing.TB, name string, build func(root, to string)) string {
	t.Helper()
	return buildOnceAt(t, filepath.Join(testtool.Root(t), "bin", "test", name), build)
}

// buildOnceAt is buildOnce for any path. A file lock serializes builds across processes.
func buildOnceAt(t testing.TB, to string, build func(root, to string)) string {
	t.Helper()
	if _, done := built.Load(to); done {
		return to
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		t.Fatal(err)
	}
	lock, err := os.Create(to + ".lock")
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	if _, done := built.Load(to); !done {
		build(testtool.Root(t), to)
		built.Store(to, true)
	}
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

// StruckBinary returns the binary with fault injection hooks that Options.Struck selects.
func StruckBinary(t testing.TB) string {
	t.Helper()
	return variant(t, "barnabas-chaos", "-tags", "chaos")
}

// variant returns the path of a barnabas binary. It prefers $BARNABAS_BIN, then a downloaded binary of that
// name, and otherwise builds this tree with the flags.
func variant(t testing.TB, name string, flags ...string) string {
	t.Helper()
	if bin := os.Getenv("BARNABAS_BIN"); bin != "" {
		return bin
	}
	if dir := testtool.Download(); dir != "" {
		return filepath.Join(dir, "brokers", name)
	}
	if os.Getenv("PLANT") != "" { // a run without planted bugs may be using the normal binary
		name += "-planted"
	}
	return buildOnce(t, name, func(root, to string) { compile(t, root, "./cmd/barnabas", to, flags...) })
}

// TaggedBinary builds barnabas with a build tag, for tests of mixed-build clusters.
func TaggedBinary(t testing.TB, tag string) string {
	t.Helper()
	return buildOnce(t, "barnabas-"+tag, func(root, to string) { compile(t, root, "./cmd/barnabas", to, "-tags", tag) })
}

// Program builds a command of this tree, such as "./integration/simulate", and returns its path.
func Program(t testing.TB, pkg string) string {
	t.Helper()
	return buildOnce(t, filepath.Base(pkg), func(root, to string) { compile(t, root, pkg, to) })
}

// replaySource is integration/replay, from the repository's root.
var replaySource = filepath.Join("integration", "replay", "main.go")

// Replay builds integration/replay against this tree's state machine.
func Replay(t testing.TB) string {
	t.Helper()
	return buildOnce(t, "replay", func(root, to string) { compile(t, root, "./"+filepath.Dir(replaySource), to) })
}

// Earlier is OfCommit for the last release, from which a cluster is upgraded node by node.
func Earlier(t testing.TB) (barnabas, replay string) {
	t.Helper()
	return OfCommit(t, releases.Last().Commit)
}

// NeedCommit skips the test in a shallow clone or source archive that lacks the commit.
func NeedCommit(t testing.TB, commit string) {
	t.Helper()
	if exec.Command("git", "-C", testtool.Root(t), "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("needs commit %.8s: use a full clone, or run git fetch --unshallow", commit)
	}
}

// withoutInlining shortens the builds of earlier commits, whose speed no test measures.
const withoutInlining = "-gcflags=github.com/barnabas-mq/barnabas/...=-l -dwarf=false"

// OfCommit builds barnabas at a commit, and this tree's integration/replay against that commit's
// state machine. Both are cached with the test tools, so that all clones share them. It skips the
// test if the commit is missing.
func OfCommit(t testing.TB, commit string) (barnabas, replay string) {
	t.Helper()
	root := testtool.Root(t)
	NeedCommit(t, commit)
	source, err := os.ReadFile(filepath.Join(root, replaySource))
	if err != nil {
		t.Fatal(err)
	}
	name := fmt.Sprintf("%.12s-%08x-%s-%s", commit, crc32.ChecksumIEEE(source), runtime.GOOS, runtime.GOARCH)
	folder := buildOnceAt(t, filepath.Join(testtool.Dir(t), "builds", name), func(root, to string) {
		if _, err := os.Stat(to); err == nil {
			return
		}
		tree, part := t.TempDir(), to+".part"
		export(t, root, commit, tree)
		main := filepath.Join(tree, replaySource)
		if err := errors.Join(os.MkdirAll(filepath.Dir(main), 0o755), os.WriteFile(main, source, 0o644)); err != nil {
			t.Fatal(err)
		}
		compile(t, tree, "./cmd/barnabas", filepath.Join(part, "barnabas"), withoutInlining)
		compile(t, tree, "./"+filepath.Dir(replaySource), filepath.Join(part, "replay"), withoutInlining)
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
		// With the flags of `make build`, all clones and commits share the build cache.
		cmd := exec.Command("go", slices.Concat([]string{"build", "-trimpath", "-ldflags=-s -w", "-o", to}, flags, []string{program})...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
		if slices.Contains(flags, "-race") {
			cmd.Env = append(cmd.Env, "CGO_ENABLED=1")
		}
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
