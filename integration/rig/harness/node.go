package harness

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Configure changes keys of the node's properties file, for its next start.
func (n *Node) Configure(properties map[string]string) {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.keys == nil {
		n.keys = map[string]string{}
	}
	maps.Copy(n.keys, properties)
	var text strings.Builder
	for k, v := range n.keys {
		fmt.Fprintf(&text, "%s=%s\n", k, v)
	}
	n.Config = filepath.Join(n.dir, "barnabas.properties")
	if err := os.MkdirAll(n.dir, 0o755); err != nil {
		n.t.Fatal(err)
	}
	if err := os.WriteFile(n.Config, []byte(text.String()), 0o644); err != nil {
		n.t.Fatal(err)
	}
}

// shownRuns is how many of a node's latest logs a failed test prints. All remain in its directory.
const shownRuns = 3

// Start starts the node's process; it does not wait until it serves.
func (n *Node) Start() {
	n.t.Helper()
	n.mu.Lock()
	n.run++
	n.mu.Unlock()
	run, log := n.run, n.LogFile()
	proc, err := n.host.start(log)
	if err != nil {
		n.t.Fatal(err)
	}
	n.mu.Lock()
	n.proc, n.shouldRun = proc, true
	n.mu.Unlock()
	n.t.Cleanup(func() {
		if n.t.Failed() && run > n.run-shownRuns {
			if run == n.run && n.Ended() {
				n.t.Logf("node %d exited unexpectedly: %v", n.ID, proc.Stop(time.Second))
			}
			n.t.Logf("node %d, run %d: end of its log:\n%s", n.ID, run, tail(log, 40))
		}
		if real, ok := proc.(*testtool.Process); ok { // a virtual one ends with its world
			real.Kill()
		}
		if how := crashExcerpt(log); how != "" {
			n.t.Errorf("node %d panicked or raced in run %d:\n%s", n.ID, run, how)
		}
	})
}

func tail(log string, lines int) string { return (&testtool.Process{Log: log}).Tail(lines) }

// crashExcerpt returns the panic or race report in a log, if any. Goroutine stacks follow it, so
// the log's tail would miss it.
func crashExcerpt(file string) string {
	log, _ := os.ReadFile(file) // a test may have removed the node's folder
	for _, sign := range []string{"\npanic: ", "\nfatal error: ", "DATA RACE"} {
		if _, rest, found := strings.Cut("\n"+string(log), sign); found {
			return fmt.Sprintf("%s%.8000s", sign, rest)
		}
	}
	return ""
}

// Strike injects disk, clock or network faults into the node, in place of those injected before.
// faults has one key=value per line, such as "disk=hung" (see internal/base/faultinject), and "" clears
// them all. A node that runs as a process needs Options.Struck, which enables fault injection.
func (n *Node) Strike(faults string) {
	n.t.Helper()
	if err := n.host.inject(faults); err != nil {
		n.t.Fatal(err)
	}
}

// Property returns a key of the node's properties file.
func (n *Node) Property(key string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.keys[key]
}

// LogDirs returns the entries of log.dirs.
func (n *Node) LogDirs() []string { return strings.Split(n.Property("log.dirs"), ",") }

// FS returns the node's file system, without injected faults. Call it again after a restart.
func (n *Node) FS() vfs.FS { return n.host.files() }

// Kill sends SIGKILL and waits for the exit. With fault injection (Options.Struck), it also acts
// like a power loss: a process may lose unsynced directory operations, and a virtual node unsynced writes.
func (n *Node) Kill() {
	if n.shouldRun { // after Stop, preserve any changes that the test made to the files
		n.mu.Lock()
		n.shouldRun = false
		n.mu.Unlock()
		n.host.kill()
	}
	n.host.exited()
}

// javaTerminated is the exit code of a JVM that shut down cleanly on SIGTERM.
const javaTerminated = 128 + int(syscall.SIGTERM)

// Stop sends SIGTERM and fails the test unless the node shuts down cleanly.
func (n *Node) Stop() {
	n.t.Helper()
	n.mu.Lock()
	n.shouldRun = false
	n.mu.Unlock()
	err := n.proc.Stop(time.Minute)
	var exit *exec.ExitError
	clean := err == nil || errors.As(err, &exit) && exit.ExitCode() == javaTerminated
	if !clean {
		n.t.Errorf("node %d did not shut down cleanly: %v", n.ID, err)
	}
	n.host.exited()
}

// Pause freezes the node with SIGSTOP; Resume thaws it.
func (n *Node) Pause() { n.signal(syscall.SIGSTOP) }

// Resume thaws a node after Pause.
func (n *Node) Resume() { n.signal(syscall.SIGCONT) }

func (n *Node) signal(s syscall.Signal) {
	n.t.Helper()
	if err := n.proc.Signal(s); err != nil {
		n.t.Fatalf("node %d: %v: %v", n.ID, s, err)
	}
}

// Alive reports whether the node's process runs.
func (n *Node) Alive() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc != nil && n.proc.Alive()
}

// Ended reports whether the process exited unexpectedly.
func (n *Node) Ended() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.shouldRun && !n.proc.Alive()
}

// Pid returns the process id of the current run. A virtual node has none.
func (n *Node) Pid() int { return n.proc.(*testtool.Process).Pid() }

// Log returns the end of the current run's log.
func (n *Node) Log(lines int) string { return tail(n.LogFile(), lines) }

// LogFile returns the path of the current run's log.
func (n *Node) LogFile() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return filepath.Join(n.dir, fmt.Sprintf("run-%d.log", n.run))
}

// Logged counts the lines of the current run's log that contain all the texts.
func (n *Node) Logged(texts ...string) int {
	n.t.Helper()
	data, err := os.ReadFile(n.LogFile())
	if err != nil {
		n.t.Fatal(err)
	}
	lines := 0
	for line := range strings.Lines(string(data)) {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
			lines++
		}
	}
	return lines
}
