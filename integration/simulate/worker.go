package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime/pprof"
	"strings"
	"testing"
	"time"
)

// Each history runs in a process of its own, because a process has one testing/synctest bubble at a time and a
// node's panic ends it.

// workerVariable makes the program a worker, which reads a history from its standard input.
const workerVariable = "BARNABAS_SIMULATION_WORKER"

// resultPrefix begins the line on which a worker prints its outcome.
const resultPrefix = "result: "

// outcome is the result of one run.
type outcome struct {
	Violation *violation
	Virtual   time.Duration
	Tally     tally
	cpu       time.Duration // of the worker
	output    string        // the timeline
	logs      string        // the directory with the logs of a failed run
}

// work plays a history and exits.
func work() {
	text, err := io.ReadAll(os.Stdin)
	if err != nil {
		usageError("%v", err)
	}
	h, err := decode(string(text))
	if err != nil {
		usageError("%v", err)
	}
	if profile, err := os.Create(os.Getenv("BARNABAS_CPU_PROFILE")); err == nil {
		_ = pprof.StartCPUProfile(profile) // no other is running
	}
	finish := func(o outcome) {
		pprof.StopCPUProfile()
		line, _ := json.Marshal(o) // the type has nothing that can fail
		fmt.Printf("%s%s\n", resultPrefix, line)
	}
	os.Args = []string{os.Args[0], "-test.v"}
	test := func(t *testing.T) {
		passed := play(t, h, func(failed outcome) {
			finish(failed)
			os.Exit(1)
		})
		if !t.Failed() {
			finish(passed)
		}
	}
	testing.Main(func(_, _ string) (bool, error) { return true, nil }, []testing.InternalTest{{Name: "history", F: test}}, nil, nil)
}

// execute plays a history in a worker. If that ends without a result, it violates the rule "crash".
func execute(ctx context.Context, h history) (o outcome, err error) {
	self, err := os.Executable()
	if err != nil {
		return o, err
	}
	logs, err := os.MkdirTemp(os.Getenv("BARNABAS_LOGS"), fmt.Sprint("simulate-", h.Seed, "-"))
	if err != nil {
		return o, err
	}
	var output bytes.Buffer
	cmd := exec.CommandContext(ctx, self)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(h.encode()), &output, &output
	// On one thread, a bubble spends the least time on waking goroutines.
	cmd.Env = append(os.Environ(), workerVariable+"=1", "GOMAXPROCS=1", "GOGC=300", "BARNABAS_LOGS="+logs, fmt.Sprint("BARNABAS_SEED=", h.Seed))
	exit := cmd.Run()
	if cmd.ProcessState == nil || ctx.Err() != nil {
		os.RemoveAll(logs)
		return o, cmp.Or(ctx.Err(), exit)
	}
	timeline, rest, _ := strings.Cut(output.String(), resultPrefix)
	if line, _, _ := strings.Cut(rest, "\n"); json.Unmarshal([]byte(line), &o) != nil {
		o.Violation = &violation{"crash", fmt.Sprintf("the simulation ended without a result (%v)", exit)}
	}
	o.output, o.logs = timeline, logs
	o.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	if o.Violation == nil {
		o.discard()
	}
	return o, nil
}

// discard removes the logs.
func (o outcome) discard() { os.RemoveAll(o.logs) }
