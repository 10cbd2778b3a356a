package apps

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/integration/chaos/gateway"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const (
	stopLimit    = 30 * time.Second // from SIGTERM to SIGKILL
	restartDelay = time.Second      // after an exit that no fault caused
	maxLine      = 4 << 20          // bytes; a longer line is split
	logTime      = "2006-01-02T15:04:05.000Z07:00"
)

// Instance is one copy of an application, across restarts. Like a service manager, it restarts a
// program that exits. Signals go to the whole process group, because a command is often a script.
type Instance struct {
	Name string // such as billing/2

	run     *Run
	app     *app
	gateway *gateway.Gateway // carries all its connections to the cluster
	env     []string
	log     *os.File // standard output and error of all its processes, with the time at which each line was read

	logFailed sync.Once

	mu           sync.Mutex
	starts       int
	wanted       bool          // it was started, and neither killed nor stopped since
	processGroup int           // 0 while none runs
	exited       chan struct{} // closed when the latest process has exited and its output is read
	crashes      []audit.Finding
}

// LogPattern matches the names of the instances' logs.
const LogPattern = "app-*.log"

func (r *Run) newInstance(a *app, number int) *Instance {
	log, err := os.OpenFile(filepath.Join(r.Dir, fmt.Sprintf("app-%s-%d.log", a.Name, number)), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		r.t.Fatal(err)
	}
	in := &Instance{Name: fmt.Sprint(a.Name, "/", number), run: r, app: a, log: log, exited: make(chan struct{})}
	close(in.exited)
	zooKeeper := strings.FieldsFunc(r.ZooKeeper, func(c rune) bool { return c == ',' })
	in.gateway, err = gateway.Open(gateway.Config{Instance: in.Name, Brokers: slices.Concat(r.Brokers, r.Joining), ZooKeeper: zooKeeper,
		Security: a.security, Journal: &r.journal, Say: r.Say})
	if err != nil {
		r.t.Fatal(err)
	}
	own := Options{Brokers: in.gateway.Fronts(r.Brokers), ZooKeeper: strings.Join(in.gateway.Fronts(zooKeeper), ",")}
	in.env = slices.Concat(a.env, own.Environment(), []string{fmt.Sprint("INSTANCE=", number)}) // the last value of a name counts
	if a.security != nil {
		in.env = append(in.env, a.security.Environment...)
	}
	if a.unbuffered() {
		in.env = append(in.env, "PYTHONUNBUFFERED=1")
	}
	r.t.Cleanup(func() {
		r.cancel() // prevents further starts
		in.Kill()
		in.gateway.Close()
		log.Close()
	})
	return in
}

// Start starts the program, unless it runs.
func (in *Instance) Start() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.wanted = true
	in.startLocked()
}

func (in *Instance) isWanted() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.wanted
}

func (in *Instance) startLocked() {
	if !in.wanted || in.processGroup != 0 || in.run.ctx.Err() != nil {
		return
	}
	in.starts++
	cmd := exec.Command("sh", "-c", "trap 'exit 143' TERM; "+in.app.Command) // the shell must outlive a child that shuts down
	if stdbuf, err := exec.LookPath("stdbuf"); err == nil && in.app.unbuffered() {
		cmd = exec.Command(stdbuf, append([]string{"-oL"}, cmd.Args...)...)
	}
	source := fmt.Sprintf("run %d of %s", in.starts, in.Name)
	stdout := &lineWriter{in: in, source: source, stream: plan.Stdout}
	stderr := &lineWriter{in: in, source: source, stream: plan.Stderr}
	cmd.Dir, cmd.Env = in.app.Dir, in.env
	cmd.Stdout, cmd.Stderr = stdout, stderr
	platform.OwnGroup(cmd)
	platform.EndWithThread(cmd, syscall.SIGKILL)
	if err := cmd.Start(); err != nil {
		in.crashes = append(in.crashes, finding(time.Now(), "%s could not start: %v", in.Name, err))
		return
	}
	in.run.Trace("start", stdout.source)
	in.processGroup, in.exited = cmd.Process.Pid, make(chan struct{})
	go func() {
		_ = cmd.Wait() // also waits for the children that share its output; ProcessState has the result
		stdout.flush()
		stderr.flush()
		in.run.Trace("exit", fmt.Sprint(stdout.source, ": ", cmd.ProcessState))
		in.handleExit(cmd.ProcessState)
	}()
}

func (in *Instance) handleExit(state *os.ProcessState) {
	in.Signal(syscall.SIGKILL) // for any remaining child
	in.mu.Lock()
	defer in.mu.Unlock()
	in.processGroup = 0
	close(in.exited)
	if !in.wanted {
		return
	}
	tail := (&testtool.Process{Log: in.log.Name()}).Tail(5)
	in.crashes = append(in.crashes, finding(time.Now(), "%s ended by itself with %v; its last output:\n%.1000s", in.Name, state, tail))
	in.run.Say("%s has exited, and is started again", in.Name)
	time.AfterFunc(restartDelay, func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.startLocked()
	})
}

// Signal signals the program and its children, if they run. Any signal but SIGCONT is noted as an interruption.
func (in *Instance) Signal(s syscall.Signal) {
	if s != syscall.SIGCONT {
		in.app.noteInterruption()
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.processGroup != 0 {
		_ = syscall.Kill(-in.processGroup, s) // fails only if all have exited
	}
}

// Kill sends SIGKILL and waits for the exit.
func (in *Instance) Kill() {
	if !in.end(syscall.SIGKILL) {
		in.run.t.Errorf("a child of %s has left its process group and still runs: the command must stay in the foreground", in.Name)
	}
}

// Stop sends SIGTERM, and kills a program that does not exit.
func (in *Instance) Stop() {
	if !in.end(syscall.SIGTERM) {
		in.run.Say("%s still runs %v after SIGTERM, and is killed", in.Name, stopLimit)
		in.Kill()
	}
}

func (in *Instance) end(s syscall.Signal) (ended bool) {
	in.mu.Lock()
	in.wanted = false
	exited := in.exited
	in.mu.Unlock()
	in.Signal(s)
	select {
	case <-exited:
		return true
	case <-time.After(stopLimit):
		return false
	}
}

func (a *app) noteInterruption() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.interruptedAt = append(a.interruptedAt, time.Now())
}

// interruptions returns when a process of the application ended, was frozen or could lose its partitions, before
// Finish stopped it.
func (a *app) interruptions() []time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(a.interruptedAt), func(at time.Time) bool { return !at.Before(a.stoppedAt) })
}

func (a *app) crashes() (all []audit.Finding) {
	for _, in := range a.instances {
		in.mu.Lock()
		all = append(all, in.crashes...)
		in.mu.Unlock()
	}
	return all
}

// lineWriter receives one output stream of one process.
type lineWriter struct {
	in     *Instance
	source string
	stream string
	line   []byte // not yet terminated
}

func (w *lineWriter) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		w.line = append(w.line, part...)
		if part[len(part)-1] == '\n' || len(w.line) > maxLine {
			w.flush()
		}
	}
	return len(p), nil
}

// flush writes the pending line to the log, and passes it to the ledger, which finds the records that it names.
func (w *lineWriter) flush() {
	if len(w.line) == 0 {
		return
	}
	line, a := string(bytes.TrimRight(w.line, "\r\n")), w.in.app
	w.line = w.line[:0]
	_, err := fmt.Fprintln(w.in.log, time.Now().Format(logTime), line)
	if err != nil {
		w.in.logFailed.Do(func() { w.in.run.t.Errorf("cannot keep the output of %s: %v", w.in.Name, err) })
	}
	if line != "" && a.ledger != nil && a.Prints() {
		w.in.run.Trace("print", map[string]string{"source": w.source, "stream": w.stream, "line": line})
		a.ledger.add(origin{stream: w.stream, source: w.source, instance: w.in.Name}, line)
	}
}
