package harness

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestACrashIsFoundBeforeThousandsOfStacks(t *testing.T) {
	file := filepath.Join(t.TempDir(), "log")
	for start, want := range map[string]bool{"panic: nil map": true, "serving\nfatal error: out of memory": true, "WARNING: DATA RACE": true, `msg="no panic: all well"`: false} {
		if err := os.WriteFile(file, []byte(start+strings.Repeat("\ngoroutine 7 [select]:", 5000)), 0o600); err != nil {
			t.Fatal(err)
		}
		if found := crashExcerpt(file) != ""; found != want {
			t.Errorf("%q: %v", start, found)
		}
	}
}
