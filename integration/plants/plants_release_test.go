//go:build release

// CI leaves out tests that compile the broker with planted faults.

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The simulator must detect these bugs, which shows that its checks can fail.
func TestSimulatorFindsPlantedFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds the simulator and runs histories")
	}
	simulator := build(t, "build", "./integration/simulate")
	for _, name := range []string{"leader-unsynced", "follower-unsynced"} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.Command(simulator, "-seed", "1", "-histories", "10", "-whole")
			cmd.Env = append(os.Environ(), "PLANT="+name, "BARNABAS_LOGS="+t.TempDir())
			if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), "breaks a rule: durability") {
				t.Errorf("not found:\n%s", out)
			}
		})
	}
}

// The schedule of goroutines is random, so a history may miss a bug in some runs.
func TestProtocolHistoriesFindLeaseFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds the simulator and runs histories")
	}
	const attempts = 20
	simulator, found := build(t, "build", "./integration/simulate"), regexp.MustCompile("BROKEN: (fencing|one leader|acks=1 loss|stale offset)")
	for name, history := range map[string]string{
		"early-fence": "protocol-leases", "no-grace": "protocol-leases", "fetch-receipt": "protocol-leases", "lease-receipt": "protocol-leases",
		"former-leases": "protocol-predecessor", "fenced-unfetched": "protocol-cut-link", "refusal-is-death": "protocol-firewall",
		"endless-read-lease": "replaced-coordinator",
	} {
		t.Run(name, func(t *testing.T) {
			var out []byte
			for range attempts {
				cmd := exec.Command(simulator, "-replay", "../simulate/testdata/"+history+".json")
				cmd.Env = append(os.Environ(), "PLANT="+name, "BARNABAS_LOGS="+t.TempDir())
				out, _ = cmd.CombinedOutput()
				if found.Match(out) {
					return
				}
			}
			t.Errorf("not found in %d runs; the last:\n%s", attempts, out)
		})
	}
}

func TestUnitTestsFindEveryPlantedFault(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds the tests of many packages")
	}
	built := map[string]string{}
	for _, p := range plants {
		if built[p.pkg] == "" {
			built[p.pkg] = build(t, "test -c -vet=off", "./"+p.pkg)
		}
		cmd := exec.Command(built[p.pkg], "-test.run", "^"+p.test+"$")
		cmd.Dir, cmd.Env = filepath.Join(testtool.Root(t), p.pkg), append(os.Environ(), "PLANT="+p.name, "RAPID_NOFAILFILE=true")
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), "--- FAIL: "+p.test) {
			t.Errorf("%s does not find %s:\n%s", p.test, p.name, out)
		}
	}
}

// build runs a go subcommand that compiles a package with all planted faults.
func build(t *testing.T, subcommand, pkg string) string {
	root, dir := testtool.Root(t), t.TempDir()
	file, err := overlay(root, dir)
	if err != nil {
		t.Fatal(err)
	}
	bin := filepath.Join(dir, "output")
	cmd := exec.Command("go", append(strings.Fields(subcommand), "-trimpath", "-ldflags=-s -w", "-overlay", file, "-o", bin, pkg)...)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return bin
}
