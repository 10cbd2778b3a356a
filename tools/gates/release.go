package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// The results of a part. A part that was interrupted has not run.
const (
	passed = "passed"
	failed = "failed"
	notRun = "not run"
)

// overrides are the variables that make a part test less than the tree, or something else.
var overrides = []string{"BARNABAS_BIN", "BARNABAS_DIST", "BARNABAS_PREVIOUS_BIN", "BARNABAS_UPDATE", "BENCH", "PLANT", "RUN"}

// releaseCheck runs parts, and records each one's results under the fingerprint of its inputs.
type releaseCheck struct {
	root    string
	current *snapshot // taken at the start and after each part
	records string    // a directory with each part's results, one line per attempt, and the logs
	parts   []part
	out     io.Writer
}

func newReleaseCheck(root string, parts []part, out io.Writer) (*releaseCheck, error) {
	current, err := takeSnapshot(root)
	if err != nil {
		return nil, err
	}
	tools := cmp.Or(os.Getenv("BARNABAS_TOOLS"), filepath.Join(root, ".tools"))
	return &releaseCheck{root: root, current: current, records: filepath.Join(tools, "release-check"), parts: parts, out: out}, nil
}

func (c *releaseCheck) resultsFile(p part) string {
	return filepath.Join(c.records, strings.NewReplacer("/", "_", ":", "_").Replace(p.name)+"."+c.current.fingerprint(p))
}

func (c *releaseCheck) logFile(p part, attempt int) string {
	return fmt.Sprintf("%s.%d.log", c.resultsFile(p), attempt)
}

// attempts returns the results of a part's completed runs, oldest first.
func (c *releaseCheck) attempts(p part) ([]string, error) {
	text, err := os.ReadFile(c.resultsFile(p))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return strings.Fields(string(text)), err
}

func resultOf(attempts []string) string {
	switch {
	case len(attempts) == 0:
		return notRun
	case attempts[len(attempts)-1] == passed:
		return passed
	}
	return failed
}

// run runs the named parts, or all: first those that have not run, then those that failed.
func (c *releaseCheck) run(ctx context.Context, names []string) error {
	for _, name := range overrides {
		if os.Getenv(name) != "" {
			return fmt.Errorf("%s is set, so the results would not be those of this tree: unset it", name)
		}
	}
	for _, name := range names {
		if !slices.ContainsFunc(c.parts, func(p part) bool { return p.selectedBy(name) }) {
			return fmt.Errorf("there is no part %q: choose among those in the report", name)
		}
	}
	byResult := map[string][]part{}
	for _, p := range c.parts {
		attempts, err := c.attempts(p)
		if err != nil {
			return err
		}
		if len(names) == 0 || slices.ContainsFunc(names, p.selectedBy) {
			byResult[resultOf(attempts)] = append(byResult[resultOf(attempts)], p)
		}
	}
	for _, p := range slices.Concat(byResult[notRun], byResult[failed]) {
		if err := c.runPart(ctx, p); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	return nil
}

// runPart records whether the part passed. An error means that it has no result.
func (c *releaseCheck) runPart(ctx context.Context, p part) error {
	attempts, err := c.attempts(p)
	if err := errors.Join(err, os.MkdirAll(c.records, 0o755)); err != nil {
		return err
	}
	log, err := os.Create(c.logFile(p, len(attempts)+1))
	if err != nil {
		return err
	}
	defer log.Close()
	fmt.Fprintf(c.out, "+ %s (log: %s)\n", strings.Join(p.command, " "), log.Name())
	cmd := exec.CommandContext(ctx, p.command[0], p.command[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.root, log, log
	// CI=true turns a missing tool into a failure. MAKEFLAGS could make a part ignore errors.
	cmd.Env = append(os.Environ(), "CI=true", "MAKEFLAGS=")
	// In its own process group, the part gets the terminal's signals only from here, so an
	// interruption is never taken for a failure.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = time.Minute
	begun, result := time.Now(), passed
	if err := cmd.Run(); ctx.Err() != nil {
		return errors.New("interrupted: run the release check again to resume")
	} else if err != nil {
		fmt.Fprintln(log, err)
		result = failed
	}
	after, err := takeSnapshot(c.root)
	if err != nil {
		return err
	}
	before := c.current
	c.current = after
	if after.fingerprint(p) != before.fingerprint(p) {
		return errors.New("its input files changed while it ran, so its result is not recorded: see git status")
	}
	fmt.Fprintf(c.out, "%s %s after %v\n", p.name, result, time.Since(begun).Round(time.Second))
	return os.WriteFile(c.resultsFile(p), []byte(strings.Join(append(attempts, result), "\n")+"\n"), 0o644)
}

// report prints the result of each part, and returns an error unless all have passed.
func (c *releaseCheck) report() error {
	lines := map[string][]string{}
	for _, p := range c.parts {
		attempts, err := c.attempts(p)
		if err != nil {
			return err
		}
		result, line := resultOf(attempts), p.name
		if result == failed {
			line += " (" + c.logFile(p, len(attempts)) + ")"
		} else if len(attempts) > 1 {
			line += fmt.Sprintf(" (only at attempt %d; see %s)", len(attempts), c.logFile(p, len(attempts)-1))
		}
		lines[result] = append(lines[result], line)
	}
	fmt.Fprintf(c.out, "Release check of tree %.12s\n", c.current.tree)
	for _, result := range []string{passed, failed, notRun} {
		for _, line := range lines[result] {
			fmt.Fprintf(c.out, "  %-7s  %s\n", result, line)
		}
	}
	fmt.Fprintf(c.out, "%d passed, %d failed, %d not run\n", len(lines[passed]), len(lines[failed]), len(lines[notRun]))
	if len(lines[passed]) < len(c.parts) {
		return errors.New("this tree has not passed the release check")
	}
	return nil
}
