package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestVerdictsOfCorrectAndFaultyPrograms(t *testing.T) {
	t.Setenv("PYTHON", testtool.Need(t, testtool.Python)+" -B")
	t.Setenv("PYTHONPATH", absolute(".", "examples"))
	t.Setenv("BARNABAS_LOGS", testtool.Folder(t)) // the failed run keeps its directory
	_, r := runJob(t, mustLoad(t, "testdata/verdicts.yaml"))
	for _, correct := range []string{"producer", "filter", "database", "logger"} {
		expectVerdict(t, r, audit.Passed, correct+"/lost", correct+"/behind", correct+"/crashes")
	}
	expectVerdict(t, r, audit.Failed, "careless/lost", "lossy-filter/lost", "lossy-database/lost", "hangs/behind", "exits/crashes")
	expectVerdict(t, r, audit.Failed, "quits/behind")
	expectVerdict(t, r, audit.Inconclusive, "undeclared-filter/lost", "seldom/lost", "unlisted/lost", "stale/lost", "chatty/lost")
	expectVerdict(t, r, audit.Passed, "C1", runCheck)
}

func TestUncheckedProgramGetsNoFaultsAndItsOwnExitStatus(t *testing.T) {
	file := filepath.Join(t.TempDir(), "plan.yaml")
	if err := os.WriteFile(file, []byte("apps: [{command: sleep 3600, timeout: 1s}]\nevents: [{kind: kill, lasts: 1s}]"), 0o644); err != nil {
		t.Fatal(err)
	}
	expectExit(t, startChaos(t, "SCENARIO="+file, "BARNABAS_LOGS="+t.TempDir()), 3, "INCONCLUSIVE. Faults injected: 0.")
}

func TestGuideShowsTheExamples(t *testing.T) {
	guide, err := os.ReadFile("../../docs/guide/chaos-testing.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"producer", "filter", "database", "shipping", "lost-acks"} {
		file := "examples/" + name + ".yaml"
		mustLoad(t, file)
		if text, _ := os.ReadFile(file); !strings.Contains(string(guide), string(text)) {
			t.Errorf("the guide differs from %s", file)
		}
	}
}
