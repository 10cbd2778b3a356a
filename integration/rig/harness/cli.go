package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// CLI runs a subcommand of barnabas in this process, against any cluster. It returns the standard
// output and standard error together. As from the binary, they end with the error.
func CLI(ctx context.Context, input string, args ...string) (string, error) {
	var out lockedBuffer
	err := CLIStreams(ctx, input, &out, &out, args...)
	return out.String(), err
}

// CLIStreams is CLI with separate output streams.
func CLIStreams(ctx context.Context, input string, stdout, stderr io.Writer, args ...string) error {
	m := machine.Local()
	m.Network = operator{}
	err := cli.Run(ctx, m, args, strings.NewReader(input), stdout, stderr)
	if err != nil {
		fmt.Fprintln(stderr, "barnabas:", err)
	}
	return err
}

// Command is a subcommand that runs in the background of this process.
type Command struct {
	t      testing.TB
	out    lockedBuffer
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid after done
}

// StartCLI is CLI in the background. The subcommand is interrupted when the test ends.
func StartCLI(t testing.TB, input string, args ...string) *Command {
	ctx, cancel := context.WithCancel(context.Background())
	c := &Command{t: t, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(c.done)
		c.err = CLIStreams(ctx, input, &c.out, &c.out, args...)
	}()
	t.Cleanup(c.Interrupt)
	return c
}

// Output returns the standard output and standard error so far.
func (c *Command) Output() string { return c.out.String() }

// AwaitOutput waits until the output contains the text.
func (c *Command) AwaitOutput(text string) {
	c.t.Helper()
	testtool.Eventually(c.t, StartLimit, func() error {
		if out := c.Output(); !strings.Contains(out, text) {
			return fmt.Errorf("no %q in:\n%s", text, out)
		}
		return nil
	})
}

// Wait returns the subcommand's error. It fails the test if the subcommand does not end.
func (c *Command) Wait() error {
	c.t.Helper()
	select {
	case <-c.done:
	case <-time.After(StartLimit):
		c.t.Fatalf("the subcommand did not end within %v:\n%s", StartLimit, c.Output())
	}
	return c.err
}

// Interrupt ends the subcommand as Ctrl-C would.
func (c *Command) Interrupt() {
	c.t.Helper()
	c.cancel()
	_ = c.Wait() // an interrupted subcommand may fail
}

// operator is the network of a subcommand.
type operator struct{}

func (operator) Listen(addr string) (net.Listener, error) {
	return nil, fmt.Errorf("%w: a subcommand in a test cannot listen on %s", errors.ErrUnsupported, addr)
}

func (operator) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return Dial(ctx, "tcp", addr)
}

type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
