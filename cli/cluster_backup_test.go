package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A world-readable file at a predictable temporary name must not expose the backup.
func TestBackupIsReadableOnlyByOwner(t *testing.T) {
	name := filepath.Join(t.TempDir(), "metadata")
	if err := os.WriteFile(name+".part", nil, 0o666); err != nil {
		t.Fatal(err)
	}
	if _, err := writeFileAtomically(name, strings.NewReader("secret")); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the backup is %v, %v", info, err)
	}
}
