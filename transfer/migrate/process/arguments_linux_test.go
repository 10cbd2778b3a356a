package process

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/procfs"
)

// Before Linux 4.2, /proc/PID/cmdline ends after one page, whose last byte may be an argument's NUL.
func TestArgumentsBeyondATruncatedCommandLineAreFound(t *testing.T) {
	const script = ":"
	page := os.Getpagesize()
	before := len(strings.Join(idle(t, "/bin/sh", script).Args, "\x00")) + 1
	for name, classPath := range map[string]int{"inside an argument": page, "after an argument": page - before - 1} {
		p := idle(t, "/bin/sh", script, strings.Repeat("j", classPath), "server.properties")
		root := t.TempDir() // stands for /proc
		dir := filepath.Join(root, strconv.Itoa(p.PID))
		must(t, os.Mkdir(dir, 0o700))
		must(t, os.WriteFile(filepath.Join(dir, "cmdline"), []byte(strings.Join(p.Args, "\x00")[:page]), 0o600))
		fs, err := procfs.NewFS(root)
		must(t, err)
		proc, err := fs.Proc(p.PID)
		must(t, err)
		args, err := readArguments(proc)
		if err != nil || !slices.Equal(args, p.Args) {
			t.Errorf("truncated %s: got %d of %d arguments, %v", name, len(args), len(p.Args), err)
		}
	}
}

// The kernel shows zeros for the addresses of a zombie, as it does to a user who may not trace the process.
func TestArgumentsWithoutAnAddressAreAnError(t *testing.T) {
	p := idle(t, "/bin/sh", ":")
	must(t, p.Kill(t.Context()))
	args, err := argumentsInMemory(p.PID)
	if err == nil || !strings.Contains(err.Error(), "only the beginning of its arguments") {
		t.Errorf("got %q, %v", args, err)
	}
}

func TestProgramWithoutArgumentsRunsAsItself(t *testing.T) {
	original := os.Args
	defer func() { os.Args = original }()
	os.Args = []string{"barnabas"}
	status, isLauncher := RunLauncher()
	if isLauncher {
		t.Errorf("it acted as the launcher, with status %d", status)
	}
}
