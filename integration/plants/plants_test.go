package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// always are looked for in every run of the tests, the others with BARNABAS_LONG=1.
var always = []string{"replaced-judges", "cut-at-mark", "leader-unsynced"}

func TestPlantsHaveTheirPlaces(t *testing.T) {
	if _, err := overlay(testtool.Root(t), t.TempDir(), plants); err != nil {
		t.Fatal(err)
	}
}

// A rule that never breaks proves nothing.
func TestFindsPlantedFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds another binary, and plays many histories")
	}
	some := simulated
	if os.Getenv("BARNABAS_LONG") == "" {
		some = slices.DeleteFunc(slices.Clone(simulated), func(p plant) bool { return !slices.Contains(always, p.name) })
	}
	bin := planted(t, some)
	found := regexp.MustCompile(`seed (\d+) breaks a rule`)
	for _, p := range some {
		t.Run(p.name, func(t *testing.T) {
			cmd := exec.Command(bin, "-seed", "1", "-histories", "1000", "-whole")
			cmd.Env = append(os.Environ(), "PLANT="+p.name)
			begun := time.Now()
			out, _ := cmd.CombinedOutput()
			m := found.FindSubmatch(out)
			if m == nil {
				t.Fatalf("not found:\n%s", out[max(0, len(out)-1000):])
			}
			_, why, _ := strings.Cut(string(out), "BROKEN: ")
			why, _, _ = strings.Cut(why, "\n")
			t.Logf("in history %s, after %v: %s", m[1], time.Since(begun).Round(time.Millisecond), why)
		})
	}
}

// planted builds the simulator with some of the faults.
func planted(t *testing.T, some []plant) string {
	root, dir := testtool.Root(t), t.TempDir()
	file, err := overlay(root, dir, some)
	if err != nil {
		t.Fatal(err)
	}
	bin := filepath.Join(dir, "simulate")
	cmd := exec.Command("go", "build", "-overlay", file, "-o", bin, "./integration/simulate")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return bin
}
