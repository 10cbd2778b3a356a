package consumers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
)

// virtualProcess runs a member inside the test, on a machine of its own. Suspending it blocks its
// sockets. Killing it closes them and its output, and lets it end unobserved.
type virtualProcess struct {
	sockets       *memnet.Process
	stdin, stdout io.Closer
	resumed       chan os.Signal
	done          chan struct{}
	err           error // valid after done
}

func (d Client) startVirtual(t *testing.T, w *virtual.World, j JoinConfig, stdout *os.File) (*virtualProcess, io.WriteCloser) {
	t.Helper()
	if d.serve == nil {
		t.Fatalf("%s needs a process: do not use harness.Run", d.Name)
	}
	input, stdin := io.Pipe()
	p := &virtualProcess{sockets: w.NewMachine().Host.Start(), stdin: stdin, stdout: stdout, resumed: make(chan os.Signal, 1), done: make(chan struct{})}
	system := member.System{
		Dial:    func(ctx context.Context, _, addr string) (net.Conn, error) { return p.sockets.Dial(ctx, addr) },
		Suspend: func() error { return p.Signal(syscall.SIGSTOP) }, Resumed: p.resumed, AwaitRunning: p.sockets.AwaitThaw,
	}
	go func() {
		defer close(p.done)
		p.err = d.serve(j, system, input, stdout)
		input.Close()
	}()
	t.Cleanup(p.Kill)
	return p, stdin
}

func (p *virtualProcess) Alive() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

func (p *virtualProcess) Kill() {
	p.stdout.Close()
	p.sockets.Kill()
	p.stdin.Close()
}

func (p *virtualProcess) Signal(s syscall.Signal) error {
	switch s {
	case syscall.SIGSTOP:
		p.sockets.Freeze(true)
	case syscall.SIGCONT:
		select {
		case p.resumed <- s:
		default: // one is pending
		}
		p.sockets.Freeze(false)
	default:
		return fmt.Errorf("%w: a virtual member cannot receive %v", errors.ErrUnsupported, s)
	}
	return nil
}

// Stop is Kill, because a member does not handle SIGTERM.
func (p *virtualProcess) Stop(time.Duration) error {
	p.Kill()
	return errors.New("terminated")
}

func (p *virtualProcess) WaitFor(limit time.Duration) error {
	select {
	case <-p.done:
		return p.err
	case <-time.After(limit):
		p.Kill()
		return fmt.Errorf("it did not exit within %v and was killed", limit)
	}
}

// Tail returns the error with which the member ended.
func (p *virtualProcess) Tail(int) string {
	if p.Alive() {
		return ""
	}
	return fmt.Sprint(p.err)
}
