package node

import (
	"log/slog"
	"os"
	"strings"
	"testing"
)

// Who runs `cluster recover` by sudo must not leave files that the node's own user cannot read.
func TestRootRecoversNothingOfOthers(t *testing.T) {
	dir := t.TempDir()
	if os.Geteuid() != 0 || os.Chown(dir, 4711, 4711) != nil {
		t.Skip("only root gives a directory away")
	}
	if _, err := OpenRemains(dir, "backup", slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "sudo -u '#4711'") {
		t.Errorf("the user is not named: %v", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("root has written %v: %v", left, err)
	}
}
