package filecache

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A fix such as chown changes neither the size nor the modification time of a file.
func TestFailedReloadIsRetriedAndReported(t *testing.T) {
	t.Cleanup(watched.Clear)
	name := filepath.Join(t.TempDir(), "keytab")
	var log bytes.Buffer
	failure, reads := os.ErrPermission, 0
	f := New("old", "keytab", []string{name, ""}, slog.New(slog.NewTextHandler(&log, nil)), func(string, time.Time) (string, error) {
		reads++
		return "new", failure
	})
	if err := os.WriteFile(name, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	now := time.Now().Add(time.Hour)
	step := func(after time.Duration, want string, wantReads, wantErrors int) {
		t.Helper()
		now = now.Add(after)
		if got := f.At(now); got != want || reads != wantReads || strings.Count(log.String(), "ERROR") != wantErrors {
			t.Fatalf("%q after %d reads, want %q after %d, and %d errors in\n%s", got, reads, want, wantReads, wantErrors, &log)
		}
	}
	step(0, "old", 1, 1)
	step(CheckInterval/2, "old", 1, 1)
	step(CheckInterval, "old", 2, 1)
	step(remindEvery, "old", 3, 2)
	if got := Failures(); len(got) != 1 || !strings.Contains(got[0], name+": permission denied") {
		t.Errorf("failures: %q", got)
	}
	failure = nil
	step(CheckInterval, "new", 4, 2)
	step(CheckInterval, "new", 4, 2)
	if got := Failures(); got != nil {
		t.Errorf("failures after the fix: %q", got)
	}
}
