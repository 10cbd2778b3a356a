package process

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/procfs"

	"github.com/barnabas-mq/barnabas/internal/testtool/oldkernel"
)

func TestMain(m *testing.M) {
	status, isLauncher := RunLauncher()
	if isLauncher {
		os.Exit(status)
	}
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// idle starts a shell that runs a script and then waits. It is reaped only when the test ends.
func idle(t *testing.T, program, script string, args ...string) *Process {
	t.Helper()
	cmd := exec.Command(program, append([]string{"-c", script + "; echo; read line"}, args...)...)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"COLOUR=blue"}
	_, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	must(t, errors.Join(inErr, outErr, cmd.Start()))
	t.Cleanup(func() { _ = errors.Join(cmd.Process.Kill(), cmd.Wait()) })
	_, readErr := out.Read(make([]byte, 1))
	proc, err := procfs.NewProc(cmd.Process.Pid)
	must(t, errors.Join(readErr, err))
	p, err := describe(proc)
	must(t, err)
	return p
}

func TestSignalsReachOnlyTheIdentifiedProcess(t *testing.T) {
	p := idle(t, "/bin/sh", ":")
	others := []Process{{PID: p.PID, Boot: p.Boot, Started: p.Started - 1}, {PID: p.PID, Boot: "earlier", Started: p.Started}}
	for _, other := range others {
		err := other.Freeze(t.Context())
		if !errors.Is(err, ErrNone) {
			t.Fatalf("froze another process with the same PID: %v", err)
		}
		must(t, errors.Join(other.Kill(t.Context()), p.Freeze(t.Context()), other.Thaw()))
		if !p.Frozen() || other.Frozen() {
			t.Fatal("the processes were confused")
		}
	}
	must(t, p.Thaw())
	if p.Frozen() {
		t.Error("the process is still frozen")
	}
	must(t, p.Kill(t.Context()))
	if !errors.Is(p.CheckRunning(), ErrNone) || p.Frozen() {
		t.Error("a zombie counts as a process")
	}
}

func TestOldKernelHasSignalsButNoHandover(t *testing.T) {
	const marker = "TEST_ON_OLD_KERNEL"
	if os.Getenv(marker) != "" {
		_, err := idle(t, "/bin/sh", ":").Listeners(nil)
		if !errors.Is(err, ErrNoHandover) {
			t.Errorf("got %v, want ErrNoHandover", err)
		}
		release, err := exec.Command("uname", "-r").Output()
		if !strings.HasPrefix(string(release), "2.6.") {
			t.Errorf("the emulated kernel reports the release %q, %v", release, err)
		}
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=OldKernel|Signals|Launch")
	cmd.Env = append(os.Environ(), marker+"=1")
	oldkernel.Wrap(cmd)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestLaunchReproducesTheProcess(t *testing.T) {
	c := idle(t, "/bin/sh", "ulimit -n 321; ulimit -Sn 123; umask 027").Command
	c.Args = []string{"sh", "-c", `echo $(ulimit -Sn) $(ulimit -Hn) $(umask) $COLOUR $HOME >seen`}
	must(t, c.Run(t.Context()))
	seen, err := os.ReadFile(filepath.Join(c.Dir, "seen"))
	if string(seen) != "123 321 0027 blue\n" {
		t.Errorf("got %q, %v", seen, err)
	}
}

func TestLaunchSurvivesAnUpdate(t *testing.T) {
	links := t.TempDir()
	link := filepath.Join(links, "java")
	for _, name := range []string{link, "java"} {
		c := Command{Path: links + "/removed/java", Args: []string{name, "-c", ":"}, Env: []string{"PATH=" + links}, Dir: links + "/removed", UID: uint32(os.Geteuid())}
		err := c.Check(t.Context())
		if err == nil || !strings.Contains(err.Error(), "cannot execute "+c.Path) {
			t.Errorf("without a program: %v", err)
		}
		must(t, errors.Join(os.Symlink("/bin/sh", link), c.Check(t.Context()), c.Run(t.Context()), os.Remove(link)))
	}
}

func TestRemovedJarPreventsARestart(t *testing.T) {
	p := idle(t, "/bin/sh", "exec 5>server.jar 6>other.jar", "java", "-cp", "never.jar:server.jar:other.jar:build/*", "Main")
	must(t, errors.Join(p.checkClassPath(), os.Remove(filepath.Join(p.Dir, "server.jar"))))
	err := p.checkClassPath()
	if err == nil || !strings.Contains(err.Error(), "server.jar") {
		t.Errorf("got %v", err)
	}
}

func TestLongArgumentsAreReadFromMemory(t *testing.T) {
	p := idle(t, "/bin/sh", ":", strings.Repeat("a.jar:", 2000), "", "zoo.cfg")
	args, err := argumentsInMemory(p.PID)
	if !slices.Equal(args, p.Args) || len(args) != 6 {
		t.Errorf("got %d arguments, %v", len(args), err)
	}
}

func TestRestartNeedsPartOfTheClassPathAndEveryOpenJar(t *testing.T) {
	p := idle(t, "/bin/sh", "exec 5>server.jar")
	for arguments, restarts := range map[string]bool{
		"-cp gone.jar": false, "-classpath gone.jar": false, "--class-path gone.jar": false,
		"-cp gone/server.jar:server.jar": true,
	} {
		p.Args = strings.Fields("java " + arguments + " Main")
		err := p.checkClassPath()
		if (err == nil) != restarts {
			t.Errorf("%s: got %v", arguments, err)
		}
	}
}
