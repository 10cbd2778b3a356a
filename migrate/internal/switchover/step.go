package switchover

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/clock"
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

// keepUpAttempts exceeds one because a host that pauses first may kill the ZooKeeper that the step is reading.
const keepUpAttempts = 3

// keepImporting runs until ctx ends, so that the pause has little to import however long the host waits for it.
func (h *host) keepImporting(ctx context.Context) (err error) {
	for range keepUpAttempts {
		clock.Sleep(ctx, retryInterval) // usually the pause begins meanwhile
		err = h.step(ctx, StepKeepUp)
		if ctx.Err() != nil {
			return nil
		}
	}
	return err
}

// step returns the last line of a failed step's output as its error. The end of ctx kills the step, which
// may still wait long for its disk. Only the next step waits for that, because it needs the same locks.
func (h *host) step(ctx context.Context, name string) error {
	var out bytes.Buffer
	done := make(chan error, 1)
	go func() {
		h.stepRunning.Lock()
		defer h.stepRunning.Unlock()
		both := io.MultiWriter(&out, h.log.Writer())
		done <- h.Migrate(ctx, both, both, "switch", "--step", name)
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-done:
		if text := strings.TrimSpace(out.String()); err != nil {
			return fmt.Errorf("%s failed (%w): %s", name, err, strings.TrimPrefix(text[strings.LastIndexByte(text, '\n')+1:], "barnabas: migrate switch: "))
		}
		return nil
	}
}

// Migrate runs a subcommand of `barnabas migrate` with this host's flags. Its standard input closes if
// this process dies.
func (j *Job) Migrate(ctx context.Context, stdout, stderr io.Writer, args ...string) error {
	cmd := exec.CommandContext(ctx, j.Self.Path, slices.Concat([]string{"migrate"}, args, j.Self.Args)...)
	cmd.Env = append([]string{}, j.Self.Env...)
	cmd.Dir = j.Self.Dir
	cmd.Stdout, cmd.Stderr = stdout, stderr
	_, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	return cmd.Run()
}
