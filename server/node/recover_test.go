//go:build release

// CI leaves out tests that need root, a time namespace or loop devices.

package node

import (
	"log/slog"
	"os"
	"strings"
	"testing"
)

// `sudo barnabas cluster recover` must not leave files that the node's user cannot read.
func TestRootCannotRecoverAnotherUsersDirectory(t *testing.T) {
	dir := t.TempDir()
	if os.Geteuid() != 0 || os.Chown(dir, 4711, 4711) != nil {
		t.Skip("changing a directory's owner needs root")
	}
	if _, err := OpenRemains(dir, "backup", slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "sudo -u '#4711'") {
		t.Errorf("the user is not named: %v", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("root has written %v: %v", left, err)
	}
}
