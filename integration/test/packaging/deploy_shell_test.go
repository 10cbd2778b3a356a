//go:build deploy

package packaging

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// stepTimeout limits one command or wait. It allows for emulation on a busy host.
const stepTimeout = 10 * time.Minute

// shell returns the command that runs a bash script, on the host or in the guest.
type shell func(ctx context.Context, script string) *exec.Cmd

// try returns the script's standard output. An error includes all its output.
func (s shell) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := s(ctx, "set -euo pipefail\n"+script)
	cmd.Stderr, cmd.WaitDelay = &stderr, 10*time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w\n%s%s", err, out, stderr.String())
	}
	return strings.TrimSpace(string(out)), err
}

// run ends the test if the script fails.
func (s shell) run(t *testing.T, script string) string {
	t.Helper()
	begin := time.Now()
	out, err := s.try(script)
	firstLine, _, _ := strings.Cut(script, "\n")
	t.Logf("%3.0f s  %.110s", time.Since(begin).Seconds(), firstLine)
	must(t, err)
	return out
}

// prints checks the script's whole output.
func (s shell) prints(t *testing.T, script, want string) {
	t.Helper()
	if got, err := s.try(script); err != nil || got != want {
		t.Errorf("%s\nprinted %q, want %q (error: %v)", script, got, want, err)
	}
}

// mentions checks a part of the script's output.
func (s shell) mentions(t *testing.T, script, want string) {
	t.Helper()
	if got, err := s.try(script); err != nil || !strings.Contains(got, want) {
		t.Errorf("%s\nprinted %q, which lacks %q (error: %v)", script, got, want, err)
	}
}

// fails checks that the script fails, and why.
func (s shell) fails(t *testing.T, script, reason string) {
	t.Helper()
	if got, err := s.try(script); err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("%s\nprinted %q, want a failure with %q (error: %v)", script, got, reason, err)
	}
}

// await repeats the script until it succeeds. It pauses in proportion to the script's duration, so
// that polling leaves most of the guest's processor to the brokers.
func (s shell) await(t *testing.T, script string) {
	t.Helper()
	for begin := time.Now(); ; {
		attempt := time.Now()
		_, err := s.try(script)
		if err == nil || time.Since(begin) > stepTimeout {
			t.Logf("%3.0f s  until %.104s", time.Since(begin).Seconds(), script)
			must(t, err)
			return
		}
		time.Sleep(min(time.Second+3*time.Since(attempt), 10*time.Second))
	}
}

// start runs one command until the test ends.
func (s shell) start(t *testing.T, name, command string) *testtool.Process {
	t.Helper()
	return testtool.Start(t, name, s(context.Background(), "exec "+command))
}

// onFailure logs the script's output if the test fails.
func (s shell) onFailure(t *testing.T, script string) {
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := s.try("set +e; exec 2>&1; " + script)
			t.Logf("%s\n%s", script, out)
		}
	})
}

// host runs scripts in a test's network namespace and directory. They find the repository in $REPO,
// the test tools in $TOOLS, and the files of this and the previous release in $NEW and $OLD.
type host struct {
	shell
	dir string
}

func newHost(t *testing.T) host {
	if os.Geteuid() != 0 {
		t.Fatal("these tests create network namespaces: run them as root")
	}
	dir, tools := testtool.Folder(t), testtool.Dir(t)
	// The caller's environment is left out, because it may select a real Kubernetes cluster or a proxy.
	env := []string{
		"PATH=" + tools + "/kubernetes/bin:" + tools + "/bin:" + os.Getenv("PATH"), "HOME=" + dir, "KUBECONFIG=" + dir + "/kubeconfig",
		"REPO=" + testtool.Root(t), "TOOLS=" + tools, "NEW=" + currentRelease(t), "OLD=" + previousRelease(t),
	}
	created := filepath.Join(dir, "namespace-created")
	holder := testtool.Start(t, "namespace", exec.Command("unshare", "--net", "sh", "-ec", `ip link set lo up; : >"$0"; exec sleep infinity`, created))
	testtool.Eventually(t, time.Minute, func() error {
		_, err := os.Stat(created)
		return err
	})
	t.Logf("to inspect the running test: cd %s && nsenter --net --target %d", dir, holder.Pid())
	return host{dir: dir, shell: func(ctx context.Context, script string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, "nsenter", "--net", "--target", strconv.Itoa(holder.Pid()), "bash", "-c", script)
		cmd.Dir, cmd.Env = dir, env
		return cmd
	}}
}

func (h host) write(t *testing.T, name, content string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(h.dir, name), []byte(content), 0o600))
}
