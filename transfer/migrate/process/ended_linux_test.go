package process

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEndedProcessIsReportedAsNone(t *testing.T) {
	p := idle(t, "/bin/sh", ":", t.Name())
	matches := func(args []string) bool { return len(args) > 0 && args[len(args)-1] == t.Name() }
	started, openFiles := p.Runtime()
	if len(Matching(matches)) != 1 || started.IsZero() || openFiles == 0 {
		t.Fatalf("the running process was not found, or started at %v with %d files", started, openFiles)
	}
	gone := Process{PID: 1 << 30} // above the kernel's limit
	started, _ = gone.Runtime()
	_, listenersErr := gone.Listeners([]int{1})
	for _, err := range []error{gone.CheckRunning(), listenersErr, gone.ResetConnections([]int{1})} {
		if !errors.Is(err, ErrNone) && !errors.Is(err, ErrNoHandover) {
			t.Errorf("got %v", err)
		}
	}
	if !started.IsZero() || gone.Frozen() {
		t.Errorf("it started at %v, or is frozen", started)
	}
}

// Only ErrNone lets a caller start a second server.
func TestFailedSearchIsNotTakenForAnAbsentProcess(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, nil, 0o600))
	_, lockErr := Locking(filepath.Join(file, ".lock"))
	_, portErr := Listening(t.Context(), "no port")
	for want, err := range map[string]error{"not a directory": lockErr, "missing port": portErr} {
		if err == nil || errors.Is(err, ErrNone) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
