//go:build unix

package consume

import (
	"context"
	"io"
	"os"
	"os/signal"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// untilPipeCloses returns a context that ends when out is a pipe and loses its reader. An idle
// consumer writes nothing, and would not notice. Until stop is called, SIGPIPE does not kill the
// process, so the consumer can leave its group.
func untilPipeCloses(parent context.Context, out io.Writer) (_ context.Context, stop func()) {
	f, ok := out.(*os.File)
	if !ok {
		return parent, func() {}
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, unix.SIGPIPE)
	ctx, cancel := context.WithCancelCause(parent)
	var watcher sync.WaitGroup
	if info, err := f.Stat(); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLOUT}}
		watcher.Go(func() {
			clock.Repeat(ctx, 250*time.Millisecond, func() {
				if _, err := unix.Poll(fds, 0); err == nil && fds[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0 {
					cancel(&os.PathError{Op: "write", Path: f.Name(), Err: unix.EPIPE})
				}
			})
		})
	}
	return ctx, func() {
		cancel(nil)
		watcher.Wait()
		signal.Stop(signals)
	}
}
