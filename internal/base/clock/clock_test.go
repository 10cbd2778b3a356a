//go:build release

// CI leaves out tests that need root, a time namespace or loop devices.

package clock

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// Leases need a clock that advances during suspend. A time namespace simulates a one-day suspend: it
// moves CLOCK_BOOTTIME and leaves CLOCK_MONOTONIC alone.
func TestBootCountsSuspend(t *testing.T) {
	const childEnv = "BARNABAS_TEST_TELL_BOOT"
	if os.Getenv(childEnv) != "" {
		fmt.Printf("boot=%d\n", System{}.Boot())
		return
	}
	before := System{}.Boot()
	if before <= 0 {
		t.Fatalf("%v since boot", before)
	}
	cmd := exec.Command("unshare", "--user", "--map-root-user", "--time", "--boottime", "86400", "--fork", os.Args[0], "-test.run=^TestBootCountsSuspend$")
	cmd.Env = append(os.Environ(), childEnv+"=1")
	out, err := cmd.CombinedOutput()
	var later time.Duration
	_, rest, ok := strings.Cut(string(out), "boot=")
	if !ok {
		t.Skipf("no time namespace here: %v %s", err, out)
	}
	if _, err := fmt.Sscan(rest, (*int64)(&later)); err != nil {
		t.Fatal(err, string(out))
	}
	later -= 24 * time.Hour
	if later < before || later > (System{}).Boot() {
		t.Errorf("%v since boot, then %v", before, later)
	}
}
