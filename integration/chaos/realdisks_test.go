package main

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/realdisk"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A run on real disks needs a process of its own, which finds these plans by name.
func init() {
	const brief = 500 * time.Millisecond
	scenarios["test-disk-faults"] = func() []step {
		return []step{{"eio-all", 1, 0, brief}, {"eio-all", 1, 0, brief}, {"full", 1, 2 * time.Second, time.Second}, {"replay", 1, 0, brief}}
	}
	// The first loss ends this run.
	scenarios["test-cuts"] = func() []step { return repeat(step{"kill-all", 1, 3 * time.Second, brief}, 20) }
}

func startOnRealDisks(t *testing.T, fileSystem, args string) *testtool.Process {
	realdisk.Need(t, fileSystem)
	t.Parallel()
	return startChaos(t, "-seed 1 -rate 10 -disk "+fileSystem+" "+args, "BARNABAS_BIN="+harness.Binary(t, false), "BARNABAS_LOGS="+testtool.Folder(t))
}

func TestRealDisks(t *testing.T) {
	for _, fileSystem := range []string{"ext4", "xfs"} {
		t.Run(fileSystem, func(t *testing.T) {
			p := startOnRealDisks(t, fileSystem, "-scenario test-disk-faults")
			if err := p.WaitFor(5 * harness.StartLimit); err != nil {
				t.Fatal(err)
			}
			for _, want := range []string{"PASSED", "Power cuts on " + fileSystem, "Write errors: 2.", "Faults injected: 4."} {
				if !strings.Contains(p.Tail(30), want) {
					t.Errorf("the verdict lacks %q", want)
				}
			}
		})
	}
}

func TestRealDisksLoseUnsyncedRecords(t *testing.T) {
	expectExit(t, startOnRealDisks(t, "ext4", "-scenario test-cuts -set flush.on.ack=false"), 1, "FAILED: C18")
}

func TestFaultsOfRealDisks(t *testing.T) {
	if _, err := choose(realDiskFaults); err != nil {
		t.Error(err)
	}
	// The ordinary binary would ignore the faults of S32, and S15 starts its own cluster.
	for name, supported := range map[string]bool{"real-disks": true, "S06": true, "S30": true, "S32": false, "S15": false} {
		if err := checkScenarioDisk(name, "xfs"); (err == nil) != supported {
			t.Errorf("%s: %v", name, err)
		}
	}
}
