package process

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

func TestEveryFormOfAnEndedProcessIsRecognized(t *testing.T) {
	forms := map[error]bool{unix.ENOENT: true, unix.ESRCH: true, os.ErrProcessDone: true, unix.EPERM: false}
	for err, want := range forms {
		if isGone(fmt.Errorf("process 7: %w", err)) != want {
			t.Errorf("%v: gone is not %v", err, want)
		}
	}
}

// A commit stops and disables the unit, with everything that runs in it.
func TestUnitBelongsToAProcessOnlyIfNoOtherProgramRunsInIt(t *testing.T) {
	const kafka = "/system.slice/kafka.service"
	for name, c := range map[string]struct{ group, otherGroup, otherProgram, want string }{
		"alone":           {kafka, "/system.slice/db.service", "/usr/bin/db", "kafka.service"},
		"start script":    {kafka, kafka, "/bin/bash" + deletedSuffix, "kafka.service"},
		"another program": {kafka, kafka, "/usr/bin/db", ""},
		"user's service":  {"/user.slice/user@7.service", kafka, "/usr/bin/db", ""},
		"login session":   {"/system.slice/session-1.scope", kafka, "/usr/bin/db", ""},
	} {
		root := t.TempDir() // stands for /proc
		add := func(pid, group, program string) {
			hierarchies := "2:name=systemd:" + group + "\n1:cpu:/other\n0::/\n"
			if pid == "8" { // so that both versions of cgroups are read
				hierarchies = "0::" + group + "\n"
			}
			must(t, os.Mkdir(filepath.Join(root, pid), 0o700))
			must(t, os.WriteFile(filepath.Join(root, pid, "cgroup"), []byte(hierarchies), 0o600))
			must(t, os.Symlink(program, filepath.Join(root, pid, "exe")))
		}
		add("7", c.group, "/usr/bin/java")
		add("8", c.otherGroup, c.otherProgram)
		proc, err := procfs.NewFS(root)
		must(t, err)
		all, err := proc.AllProcs()
		must(t, err)
		if got := (&Process{PID: 7}).unitAmong(all); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if got := (&Process{PID: 9}).unitAmong(all); got != "" {
			t.Errorf("%s: a process that has ended has the unit %q", name, got)
		}
	}
}
