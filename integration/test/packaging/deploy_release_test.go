//go:build deploy

package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/releases"
)

// currentDist is the directory with this tree's release files, once they exist. The tests run one at a time.
var currentDist = os.Getenv("BARNABAS_DIST")

func currentRelease(t *testing.T) string {
	if currentDist == "" {
		out := filepath.Join(testtool.Root(t), "bin", "test", "dist")
		packageBinary(t, testtool.Root(t), harness.Binary(t, false), out)
		currentDist = out
	}
	return currentDist
}

// previousRelease packages the last release's binary, unit, scripts and chart, and caches the result.
func previousRelease(t *testing.T) string {
	out := filepath.Join(testtool.Dir(t), "dist-"+releases.Last().Commit[:12])
	if _, err := os.Stat(filepath.Join(out, "SHA256SUMS")); err == nil { // written last
		return out
	}
	binary := os.Getenv("BARNABAS_PREVIOUS_BIN")
	if binary == "" {
		binary, _ = harness.OfCommit(t, releases.Last().Commit)
	}
	source := t.TempDir()
	execute(t, "git", "clone", "--quiet", "--shared", "--no-checkout", testtool.Root(t), source)
	execute(t, "git", "-C", source, "checkout", "--quiet", releases.Last().Commit)
	packageBinary(t, source, binary, out)
	return out
}

// packageBinary runs the packaging tool of the checkout source, because each release packages its own set of files.
func packageBinary(t *testing.T, source, binary, out string) {
	execute(t, "go", "-C", filepath.Join(source, "tools", "dist"), "run", ".", "-only", "linux/amd64",
		"-binary", binary, "-out", out, "-helm", filepath.Join(testtool.Dir(t), "bin", "helm"))
}

func execute(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
}

// guideExample returns the first YAML block after a heading of a guide.
func guideExample(t *testing.T, page, heading string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(testtool.Root(t), page))
	must(t, err)
	m := regexp.MustCompile("(?s)# " + regexp.QuoteMeta(heading) + "\n.*?```yaml\n(.*?)```").FindSubmatch(text)
	if m == nil {
		t.Fatalf("%s has no YAML example under %q", page, heading)
	}
	return string(m[1])
}
