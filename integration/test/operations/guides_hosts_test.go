//go:build release

package operations

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const (
	domain    = ".example.com"
	stepLimit = 2 * time.Minute
)

// site is a set of hosts on a bridge that has no route to anything else.
type site struct {
	t     *testing.T
	dir   string // visible to all hosts
	hosts map[string]*host
	// substitutions are pairs of a text in a guide's commands and what the operator types instead.
	substitutions map[string]string
}

// host is one machine. Its host name is short, and its DNS name has the domain.
type host struct {
	*site
	name, home string
	pid        int      // of the process that holds its namespaces
	profile    []string // shell commands that precede each command
	server     *testtool.Process
}

func newSite(t *testing.T, names ...string) *site {
	if out, err := exec.Command("unshare", "--net", "--mount", "--uts", "ip", "link", "add", "type", "veth").CombinedOutput(); err != nil {
		t.Skipf("needs root, unshare and ip: %v %s", err, out)
	}
	s := &site{t: t, dir: testtool.Folder(t), hosts: map[string]*host{}, substitutions: map[string]string{}}
	s.check(os.Symlink(harness.Binary(t, false), filepath.Join(s.dir, "barnabas")))
	bridge := s.newHost("bridge")
	bridge.run("ip link add name br0 type bridge; ip link set br0 up")
	table := "127.0.0.1 localhost\n"
	for i, name := range names {
		table += fmt.Sprintf("192.0.2.%d %s %s\n", i+1, name+domain, name)
	}
	for i, name := range names {
		h := s.newHost(name)
		bridge.run(fmt.Sprintf("ip link add name %s type veth peer name eth0 netns %d; ip link set %[1]s master br0 up", name, h.pid))
		h.write("hosts", table)
		h.run(fmt.Sprintf("ip addr add 192.0.2.%d/24 dev eth0; ip link set eth0 up; ip link set lo up", i+1))
		h.run("hostname " + name + "; mount --bind hosts /etc/hosts; mkdir lib; mount --bind lib /var/lib")
		s.hosts[name] = h
	}
	return s
}

// newHost returns only once the namespaces exist, so that no command can affect the real machine.
func (s *site) newHost(name string) *host {
	h := &host{site: s, name: name, home: filepath.Join(s.dir, name)}
	s.check(os.Mkdir(h.home, 0o700))
	ready := filepath.Join(h.home, "booted")
	h.pid = testtool.Start(s.t, name, exec.Command("unshare", "--net", "--mount", "--uts", "--propagation", "private",
		"sh", "-c", `touch "$0" && exec sleep infinity`, ready)).Pid()
	testtool.Eventually(s.t, stepLimit, func() error { _, err := os.Stat(ready); return err })
	return h
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (h *host) shell(ctx context.Context, script string) *exec.Cmd {
	for text, typed := range h.substitutions {
		script = strings.ReplaceAll(script, text, typed)
	}
	script = "cd\n" + strings.Join(h.profile, "\n") + "\n" + script
	cmd := exec.CommandContext(ctx, "nsenter", "--target", fmt.Sprint(h.pid), "--net", "--mount", "--uts", "sh", "-ec", script)
	cmd.Env, cmd.WaitDelay = []string{"HOME=" + h.home, "PATH=" + h.dir + ":" + os.Getenv("PATH")}, time.Second
	return cmd
}

func (h *host) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(h.t.Context(), stepLimit)
	defer cancel()
	out, err := h.shell(ctx, script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s$ %s: %w\n%s", h.name, script, err, out)
	}
	return string(out), err
}

// run executes a command that must succeed at the first attempt.
func (h *host) run(script string) string {
	h.t.Helper()
	out, err := h.try(script)
	h.check(err)
	h.t.Logf("%s$ %s\n%.1500s", h.name, script, out)
	return out
}

// fail executes a command that must fail.
func (h *host) fail(script string) string {
	h.t.Helper()
	out, err := h.try(script)
	if err == nil {
		h.t.Fatalf("%s$ %s succeeded:\n%s", h.name, script, out)
	}
	h.t.Log(err)
	return out
}

// await repeats a command until it succeeds and prints the text.
func (h *host) await(script, text string) {
	h.t.Helper()
	testtool.Eventually(h.t, stepLimit, func() error {
		out, err := h.try(script)
		if err == nil && !strings.Contains(out, text) {
			err = fmt.Errorf("%s$ %s lacks %q:\n%s", h.name, script, text, out)
		}
		if err != nil {
			time.Sleep(250 * time.Millisecond) // each attempt starts processes
		}
		return err
	})
}

// start runs a server in the background.
func (h *host) start(command string) {
	h.t.Logf("%s$ %s", h.name, command)
	h.server = testtool.Start(h.t, h.name, h.shell(context.Background(), "exec "+command))
}

func (h *host) stop() { h.check(h.server.Stop(stepLimit)) }

func (h *host) write(file, text string) {
	h.check(os.WriteFile(filepath.Join(h.home, file), []byte(text), 0o600))
}

// configure sets keys in server.properties. The lines are written for kafka1.
func (h *host) configure(lines ...string) {
	for _, line := range lines {
		if key, _, ok := strings.Cut(line, "="); ok {
			_, err := h.try(fmt.Sprintf("touch server.properties; sed -i '/^%s=/d' server.properties; echo '%s' >> server.properties", key, strings.ReplaceAll(line, "kafka1", h.name)))
			h.check(err)
		}
	}
}
