package tools

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The target `second` passes only at a commit that has the file `fix`. With INTERRUPT, it stops the release check.
const makefile = `first:
	test "$$CI" = true && test -d "$$JUNIT_DIR"
second:
	test -z "$$INTERRUPT" || kill "$$INTERRUPT"
	test -e fix
suites:
	false
`

func TestReleaseCheckJudgesOneCommit(t *testing.T) {
	script, err := filepath.Abs("release-check.sh")
	if err != nil {
		t.Fatal(err)
	}
	// Reading the script also makes it an input of Go's test cache.
	_, err = os.ReadFile(script)
	if err != nil {
		t.Fatal(err)
	}
	repository := t.TempDir()
	env := []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "BARNABAS_TOOLS=" + t.TempDir(),
		"BLOCKING=first second", "ADVISORY=suites", "CHECK=" + script, "RULES=" + makefile}
	const commit = "git add . && git -c user.name=test -c user.email=test@example.org commit -q -m change"
	for _, step := range []struct {
		command        string
		succeeds       bool
		want, unwanted string
	}{
		{`git init -q && printf %s "$RULES" >Makefile && ` + commit + ` && "$CHECK" report`, false, "first: not run", "PASS"},
		{`"$CHECK" run typo`, false, "no part typo", "+ make"},
		{`RUN=TestOne "$CHECK" run`, false, "RUN is set", "+ make"},
		{`CANDIDATE=typo "$CHECK" run`, false, "not a commit", "+ make"},
		{`export INTERRUPT=$$; exec "$CHECK" run`, false, "+ make second", "+ make suites"},
		{`"$CHECK" report`, false, "second: not run", "first: not run"},
		{`touch fix && "$CHECK" run`, false, "uncommitted changes", "+ make"},
		{`CANDIDATE=HEAD "$CHECK" run`, false, "second: failed", "+ make first"},
		{commit + ` && "$CHECK" run second`, false, "has not passed first\n", "second: failed"},
		{`SINCE=HEAD~ "$CHECK" report`, true, "suites: failed", "not run"},
		{`SINCE=HEAD CANDIDATE=HEAD~ "$CHECK" report`, false, "must be an ancestor", "PASS"},
		{`rm fix && ` + commit + ` && SINCE=HEAD~2 "$CHECK" run second`, false, "has not passed second\n", "PASS"},
		{`git worktree list`, true, filepath.Base(repository), "detached"},
	} {
		cmd := exec.Command("sh", "-c", step.command)
		cmd.Dir = repository
		cmd.Env = env
		out, err := cmd.CombinedOutput()
		if (err == nil) != step.succeeds || !strings.Contains(string(out), step.want) || strings.Contains(string(out), step.unwanted) {
			t.Fatalf("%s: %v; want success %v, with %q and without %q:\n%s", step.command, err, step.succeeds, step.want, step.unwanted, out)
		}
	}
}
