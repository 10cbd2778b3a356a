package main

import (
	"bytes"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// stopLimit is how long a client may take to exit before it is killed.
const stopLimit = 30 * time.Second

// start runs cmd in its own process group, so that Ctrl-C reaches only the demo. Its log is <dir>/<name>.log.
func (d *demo) start(name string, cmd *exec.Cmd) (*testtool.Process, error) {
	platform.OwnGroup(cmd)
	return testtool.StartIn(d.dir, name, cmd)
}

// stop ends a client, and returns an error unless it exits cleanly.
func stop(p *testtool.Process) error {
	if err := p.Stop(stopLimit); err != nil {
		return fmt.Errorf("%s: %w\n%s", p.Name, err, tail(p))
	}
	return nil
}

// anyEnded returns an error if a server or a member has exited unexpectedly.
func (d *demo) anyEnded() error {
	for _, p := range slices.Concat(d.servers, d.members) {
		if !p.Alive() {
			return fmt.Errorf("%s exited: %v\n%s", p.Name, p.WaitFor(stopLimit), tail(p))
		}
	}
	return nil
}

// tail is the end of a child's log, for an error message.
func tail(p *testtool.Process) string {
	return "last lines of " + p.Log + ":\n" + strings.Trim(p.Tail(12), "\n")
}

// lineWriter passes each complete line of a child's output to handle.
type lineWriter struct {
	handle func(line []byte)
	rest   []byte
}

func (w *lineWriter) Write(p []byte) (int, error) {
	w.rest = append(w.rest, p...)
	end := bytes.LastIndexByte(w.rest, '\n') + 1
	for line := range bytes.Lines(w.rest[:end]) {
		w.handle(line)
	}
	w.rest = slices.Delete(w.rest, 0, end)
	return len(p), nil
}
