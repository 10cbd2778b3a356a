package apps

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// This file runs the shell commands that a test plan gives an application besides the program itself: `results`
// lists the records that it has stored, `reset` removes them, and `check` is the user's own test of the outcome.

// listResults runs the command that lists an application's results, if it has one, and replaces the listing in its
// ledger. After an error, the ledger keeps the previous one.
func (r *Run) listResults(a *app) error {
	if a.Results == "" {
		return nil
	}
	text, err := r.shell(a, "results", a.Results)
	if err != nil {
		return err
	}
	a.ledger.replace(text)
	return nil
}

// shell runs the command of one of an application's keys, and returns its standard output.
func (r *Run) shell(a *app, key, command string) (string, error) {
	ctx, cancel := context.WithTimeout(r.ctx, a.timeout())
	defer cancel()
	var stderr bytes.Buffer
	cmd := a.command(ctx, command)
	cmd.Stderr = &stderr
	text, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("correct its `%s` command, which ended with %w: %.500q",
			key, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(text), nil
}

// command returns a shell command in the application's environment. The end of ctx kills it with its children.
func (a *app) command(ctx context.Context, text string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", text)
	cmd.Dir = a.Dir
	cmd.Env = a.env
	platform.OwnGroup(cmd)
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// checkFailure is the result of a `check` command that ran and did not succeed.
type checkFailure struct{ error }

// The shell's exit statuses for a command that it cannot run.
const notExecutable, notFound = 126, 127

// runCheck runs an application's own check, and keeps its output beside the application's logs.
func (r *Run) runCheck(a *app) error {
	ctx, cancel := context.WithTimeout(r.ctx, a.timeout())
	defer cancel()
	log := filepath.Join(r.Dir, "app-"+a.Name+"-check.log")
	cmd := a.command(ctx, a.Check)
	text, err := cmd.CombinedOutput()
	saveErr := os.WriteFile(log, text, 0o644)
	if saveErr != nil {
		r.t.Error(saveErr)
	}
	tail := strings.TrimSpace((&testtool.Process{Log: log}).Tail(5))
	switch status := cmd.ProcessState.ExitCode(); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("its `check` command did not end within %v. Raise `timeout` if it needs longer", a.timeout())
	case cmd.ProcessState == nil, status == notExecutable, status == notFound:
		return fmt.Errorf("correct its `check` command, which ended with %w: %.500q", err, tail)
	}
	return checkFailure{fmt.Errorf("its `check` command ended with %w; its last output:\n%.1000s", err, tail)}
}
