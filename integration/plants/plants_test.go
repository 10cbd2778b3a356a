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

// always lists the bugs that every run tests. The others need BARNABAS_LONG=1.
var always = []string{"replaced-judges", "cut-at-mark", "leader-unsynced"}

func TestPlantedBrokerCompiles(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles the broker")
	}
	build(t, "./node")
}

func TestDirectivesDoNotDependOnTheCodeTheyChange(t *testing.T) {
	const on = `enabledPlant == "p"`
	for source, want := range map[string]string{
		"//plant:p n++\nf()":                              "if " + on + " { n++ }\nf()",
		"//plant:p skip\nreworded(1,\n2) // why\ng()":     "\nif !(" + on + ") { reworded(1,\n2) } // why\ng()",
		"//plant:p skip if n > 1\nf()":                    "\nif !(" + on + " && (n > 1)) { f() }",
		"//plant:p condition a\nif f(); a || b {}":        "\nif f(); " + on + " && (a) || !(" + on + ") && (a || b) {}",
		"switch {\n//plant:p condition false\ncase a:\n}": "switch {\n\ncase " + on + " && (false) || !(" + on + ") && (a):\n}",
		"//plant:p condition a\nf()":                      "x.go:3:1: condition must precede an if, or a case with one expression",
		"//plant:p skip":                                  "x.go:3:1: skip must precede a statement",
	} {
		out, err := expand("x.go", "package x\nfunc _() {\n"+source+"\n}")
		got := strings.TrimSuffix(strings.TrimPrefix(out.source, "package x\nfunc _() {\n"), "\n}")
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q gives %q, want %q", source, got, want)
		}
	}
}

// The simulator must detect each planted bug, which shows that its invariant checks can fail.
func TestFindsPlantedFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the simulator and runs many histories")
	}
	some := simulated
	if os.Getenv("BARNABAS_LONG") == "" {
		some = slices.DeleteFunc(slices.Clone(simulated), func(p plant) bool { return !slices.Contains(always, p.name) })
	}
	bin := build(t, "./integration/simulate")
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

// build compiles a package with all planted faults.
func build(t *testing.T, pkg string) string {
	root, dir := testtool.Root(t), t.TempDir()
	file, err := overlay(root, dir)
	if err != nil {
		t.Fatal(err)
	}
	bin := filepath.Join(dir, "output")
	cmd := exec.Command("go", "build", "-overlay", file, "-o", bin, pkg)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return bin
}
