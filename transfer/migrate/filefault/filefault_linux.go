package filefault

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Plan has the exceptions of a test. Each is a list of regular expressions, which must match a whole text.
//
// An operation is named by its kind and its path, as in "rename 001/a-0", where 001 is the first result of
// t.TempDir. The kinds are open, create, stat, list, read, write, truncate, sync, mkdir, link, rename and remove.
// A failed stat is always tolerated, and so is a failed read by the partition log or the metadata log.
type Plan struct {
	Spared    []string // operations that never fail
	Tolerated []string // operations whose failure the call need not report
	Volatile  []string // paths whose changes the call need not sync
	// Transient fails an operation once. Otherwise its repetitions fail too, until the call returns.
	Transient bool
}

// operation is one call of a run.
type operation struct {
	name    string
	ordinal int // among the operations of that name, from 1
}

func (o operation) String() string { return fmt.Sprintf("%s (%d)", o.name, o.ordinal) }

// step is an operation of the run without a fault.
type step struct {
	operation
	frames []string // the positions of the calls that have led to it
}

// tolerance says why the failure of an operation need not be reported.
type tolerance int

const (
	mustReport tolerance = iota
	tolerated            // by the Plan, or as a read of another component, which may have a fallback
	probe                // a stat, which mostly asks whether a file exists
)

func (s step) tolerance(byPlan *regexp.Regexp) tolerance {
	kind, _, _ := strings.Cut(s.name, " ")
	isRead := slices.Contains([]string{"open", "list", "read"}, kind)
	switch {
	case kind == "stat":
		return probe
	case byPlan.MatchString(s.name):
		return tolerated
	case isRead && slices.ContainsFunc(s.frames, otherComponent.MatchString):
		return tolerated
	}
	return mustReport
}

var otherComponent = regexp.MustCompile(`/(partition/log|raftmeta)/`)

// target is an operation to fail.
type target struct {
	operation
	tolerance tolerance
}

// Fault is the failure of one operation with EIO.
type Fault struct {
	t       *testing.T
	plan    Plan
	monitor *monitor
	target  target // zero in the run without a fault
	trace   []step
}

// childVariable marks the process that runs under the filter.
const childVariable = "TEST_UNDER_FILE_FAULTS"

// Each runs a scenario without a fault, and then once for each failing operation. The scenario prepares
// its files, calls Fault.During once and checks its invariants. Each must be all that a test or subtest does.
func (p Plan) Each(t *testing.T, scenario func(*testing.T, *Fault)) {
	t.Helper()
	if os.Getenv(childVariable) == "" {
		runInChild(t)
		return
	}
	m, err := startMonitor()
	if err != nil {
		t.Fatal(err)
	}
	run := func(name string, target target) (trace []step) {
		t.Run(name, func(t *testing.T) {
			f := &Fault{t: t, plan: p, monitor: m, target: target}
			scenario(t, f)
			trace = f.trace
		})
		return trace
	}
	_, testFile, _, _ := runtime.Caller(1)
	targets := p.targets(run("no fault", target{}), filepath.Dir(testFile))
	if len(targets) == 0 {
		t.Fatal("there is no operation to fail")
	}
	for _, target := range targets {
		run(target.String(), target)
	}
}

// targets selects operations until they include every frame in the directory of the tested package. It prefers
// those whose failure must be reported, and then late ones, which fail halfway through a loop.
func (p Plan) targets(trace []step, dir string) (targets []target) {
	spared := compile(p.Spared)
	byPlan := compile(p.Tolerated)
	wantsAll := os.Getenv("ALL_FILE_FAULTS") != ""
	covered := map[string]bool{}
	for _, class := range []tolerance{mustReport, tolerated, probe} {
		for _, s := range slices.Backward(trace) {
			if spared.MatchString(s.name) || s.tolerance(byPlan) != class {
				continue
			}
			before := len(covered)
			for _, frame := range s.frames {
				if filepath.Dir(frame) == dir {
					covered[frame] = true
				}
			}
			if wantsAll || len(covered) > before {
				targets = append(targets, target{s.operation, class})
			}
		}
	}
	return targets
}

// runInChild repeats the test in another process, because a filter cannot be removed.
func runInChild(t *testing.T) {
	t.Helper()
	levels := strings.Split(t.Name(), "/")
	for i, name := range levels {
		levels[i] = "^" + regexp.QuoteMeta(name) + "$"
	}
	ctx := t.Context()
	deadline, hasDeadline := t.Deadline()
	if hasDeadline { // the child must not outlive this process
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-time.Second))
		defer cancel()
	}
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run="+strings.Join(levels, "/"))
	cmd.Env = append(os.Environ(), childVariable+"=1",
		"GODEBUG=asyncpreemptoff=1", // a preemption signal would repeat an intercepted call
		"GOMAXPROCS=4",              // each waiting call occupies a processor for a while
		"MALLOC_ARENA_MAX=1",        // otherwise a new thread of glibc may read /sys while the monitor cannot run
	)
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}

// During runs call with the fault, and returns its error. The test fails unless that error reports the
// fault. Without a fault, call must succeed and sync what it has changed.
func (f *Fault) During(call func() error) error {
	t := f.t
	t.Helper()
	root, err := filepath.EvalSymlinks(filepath.Dir(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	r := newRecording(root, f.target.operation, f.plan.Transient)
	err = f.monitor.record(r, call)
	f.trace = r.trace
	switch {
	case !r.injected && err != nil:
		t.Fatalf("the call has failed without a fault: %v", err)
	case !r.injected:
		f.requireSynced(r)
	case f.target.tolerance != mustReport:
	case !strings.Contains(fmt.Sprint(err), syscall.EIO.Error()): // some errors cross a process or a port as text
		t.Fatalf("the call has not reported the failure of %v: %v", f.target, err)
	}
	return err
}

func (f *Fault) requireSynced(r *recording) {
	f.t.Helper()
	for path := range r.unsynced {
		if !compile(f.plan.Volatile).MatchString(path) {
			f.t.Errorf("the call has not synced %s", path)
		}
	}
}

// Hits reports whether one of the regular expressions matches the name of the failing operation.
func (f *Fault) Hits(patterns ...string) bool {
	return f.target.name != "" && compile(patterns).MatchString(f.target.name)
}

func compile(patterns []string) *regexp.Regexp {
	return regexp.MustCompile("^(?:" + strings.Join(patterns, "|") + ")$")
}
