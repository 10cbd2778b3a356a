//go:build release

// CI leaves out tests that need root, a time namespace or loop devices.

package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/integration/rig/realdisk"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func scenarioFile(t *testing.T, events ...plan.Event) string {
	file := filepath.Join(t.TempDir(), "plan.yaml")
	text, err := strictJob(events...).YAML()
	if err = errors.Join(err, os.WriteFile(file, text, 0o644)); err != nil {
		t.Fatal(err)
	}
	return file
}

const brief = 500 * time.Millisecond

func startOnRealDisks(t *testing.T, fileSystem, args string) *testtool.Process {
	realdisk.Need(t, fileSystem)
	t.Parallel()
	return startChaos(t, "-seed 1 -rate 10 -disk "+fileSystem+" "+args, "BARNABAS_BIN="+harness.Binary(t, false), "BARNABAS_LOGS="+testtool.Folder(t))
}

func TestRealDisks(t *testing.T) {
	for _, fileSystem := range []string{"ext4", "xfs"} {
		t.Run(fileSystem, func(t *testing.T) {
			file := scenarioFile(t, nextEvent("eio-all", 1, brief), nextEvent("eio-all", 1, brief), nextEvent("full", 1, time.Second), nextEvent("replay", 1, brief))
			p := startOnRealDisks(t, fileSystem, "-scenario "+file)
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

func TestPowerCutsOnTimedDisksReachTheWriteCache(t *testing.T) {
	p := startOnRealDisks(t, "ext4", "-scenario timed-disks")
	if err := p.WaitFor(5 * harness.StartLimit); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"PASSED", "power cuts with records in a write cache"} {
		if !strings.Contains(p.Tail(100), want) {
			t.Errorf("the output lacks %q", want)
		}
	}
}

func TestRealDisksLoseUnsyncedRecords(t *testing.T) {
	cut := plan.Event{Kind: "kill-all", After: new(plan.Duration(3 * time.Second)), Lasts: plan.Duration(brief)}
	file := scenarioFile(t, slices.Repeat([]plan.Event{cut}, 20)...) // the first loss ends the run
	expectExit(t, startOnRealDisks(t, "ext4", "-set flush.on.ack=false -scenario "+file), 1, "FAILED: barnabas lost acknowledged records on at least one disk.")
}
