//go:build compat

package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const module = "github.com/barnabas-mq/barnabas"

func run(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	var stderr strings.Builder
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%q: %v\n%s%s", args, err, out, stderr.String())
	}
	return strings.TrimSpace(string(out))
}

func headCommit(t *testing.T) string {
	if _, err := os.Stat(filepath.Join(testtool.Root(t), ".git")); err != nil {
		t.Skip("needs a git clone")
	}
	return run(t, testtool.Root(t), nil, "git", "rev-parse", "HEAD")
}

func tryInstalled(t *testing.T, binary string) *container {
	c := newContainer(t, binary)
	c.start("server", "--init")
	c.awaitHealthy()
	c.roundTrip()
	return c
}

// TestGoInstall installs the committed source from outside the checkout. Git fetches the module's URL from a local repository.
func TestGoInstall(t *testing.T) {
	commit, dir := headCommit(t), t.TempDir()
	run(t, dir, nil, "git", "clone", "--quiet", "--bare", testtool.Root(t), "origin")
	run(t, dir, nil, "git", "-C", "origin", "branch", "--force", "install-test", commit)
	run(t, dir, []string{"GOBIN=" + dir, "GOPRIVATE=" + module, "GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://" + filepath.Join(dir, "origin") + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + module},
		"go", "install", module+"/cmd/barnabas@"+commit)
	tryInstalled(t, filepath.Join(dir, "barnabas")).expect(commit[:12], "version")
}

func TestArchive(t *testing.T) {
	headCommit(t)
	dist, dir := t.TempDir(), t.TempDir()
	run(t, filepath.Join(testtool.Root(t), "tools/dist"), nil, "go", "run", ".", "-out", dist, "-only", runtime.GOOS+"/"+runtime.GOARCH)
	archives, _ := filepath.Glob(filepath.Join(dist, "barnabas_*.tar.gz"))
	if len(archives) != 1 {
		t.Fatalf("archives: %q", archives)
	}
	run(t, dir, nil, "tar", "-xzf", archives[0], "--strip-components=1")
	tryInstalled(t, filepath.Join(dir, "barnabas"))
}
