package switchover

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// The steps that run as `migrate switch --step`, in processes of their own because they give up root.
const (
	StepEstimate = "estimate" // import what is new, and predict the pause
	StepCatchUp  = "catch-up" // the same, after testing the connections between the brokers
	StepKeepUp   = "keep-up"  // import new records until standard input closes
	StepRehearse = "rehearse" // read the import back
	StepAdopt    = "adopt"    // adopt beside the frozen Kafka
	StepRelease  = "release"  // delete what an aborted attempt has left
)

// The steps that run as `migrate rollback --step`, besides StepRelease.
const (
	StepPlan      = "plan"      // describe the rollback as JSON
	StepExport    = "export"    // follow the logs and complete them in the pause (exporter.go)
	StepUnlink    = "unlink"    // remove the export's hard links, before the node starts again
	StepSwap      = "swap"      // give Kafka the exported logs
	StepElect     = "elect"     // wait until Kafka has elected its controller
	StepRebalance = "rebalance" // make the ZooKeeper-based groups rebalance, once the brokers are back
)

// keepUpAttempts exceeds one because a host that pauses first may kill the ZooKeeper that the step is reading.
const keepUpAttempts = 3

// keepImporting runs until ctx ends, so that the pause has little to import however long the host waits for it.
func (h *host) keepImporting(ctx context.Context) (err error) {
	for range keepUpAttempts {
		clock.Sleep(ctx, retryInterval) // usually the pause begins meanwhile
		err = h.runStep(ctx, StepKeepUp)
		if ctx.Err() != nil {
			return nil
		}
	}
	return err
}

// runStep runs a step in a child process, and returns the last line of its output if it fails. The end of ctx
// kills the step, which may still wait long for its disk. Only the next step waits for that,
// because it needs the same locks.
func (h *host) runStep(ctx context.Context, name string) error {
	var out bytes.Buffer
	done := make(chan error, 1)
	go func() {
		h.stepRunning.Lock()
		defer h.stepRunning.Unlock()
		both := io.MultiWriter(&out, ignoreErrors{h.log.Writer()})
		done <- h.Migrate(ctx, both, both, h.subcommand(), "--step", name)
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-done:
		return h.stepError(name, err, out.String())
	}
}

// stepError adds the last line of a step's output to its error.
func (j *Job) stepError(name string, err error, output string) error {
	if err == nil {
		return nil
	}
	text := strings.TrimSpace(output)
	if text == "" {
		return fmt.Errorf("%s failed (%w) without a message: see whether it was killed, as for lack of memory", name, err)
	}
	last := text[strings.LastIndexByte(text, '\n')+1:]
	return fmt.Errorf("%s failed (%w): %s", name, err, strings.TrimPrefix(last, "barnabas: migrate "+j.subcommand()+": "))
}

// Migrate runs a subcommand of `barnabas migrate` with this host's flags. Its standard input closes if
// this process dies.
func (j *Job) Migrate(ctx context.Context, stdout, stderr io.Writer, args ...string) error {
	cmd := j.command(ctx, args...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	_, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	return cmd.Run()
}

func (j *Job) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, j.Self.Path, slices.Concat([]string{"migrate"}, args, j.Self.Args)...)
	cmd.Env = append([]string{}, j.Self.Env...)
	cmd.Dir = j.Self.Dir
	return cmd
}

// ignoreErrors keeps a full disk under the progress log from breaking a process's pipe.
type ignoreErrors struct{ io.Writer }

func (w ignoreErrors) Write(p []byte) (int, error) {
	_, _ = w.Writer.Write(p)
	return len(p), nil
}
