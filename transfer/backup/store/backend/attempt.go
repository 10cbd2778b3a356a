package backend

import (
	"context"
	"io"
	"time"
)

// attempt is one try of a request. Its context ends when it has made no progress for the timeout,
// so a hung connection fails while a large object on a slow link does not.
type attempt struct {
	ctx     context.Context
	cancel  context.CancelFunc
	timer   *time.Timer
	timeout time.Duration
}

func startAttempt(ctx context.Context, timeout time.Duration) *attempt {
	a := &attempt{timeout: timeout}
	a.ctx, a.cancel = context.WithCancel(ctx)
	a.timer = time.AfterFunc(timeout, a.cancel)
	return a
}

// progress restarts the timeout.
func (a *attempt) progress() { a.timer.Reset(a.timeout) }

// pause suspends the timeout until the next progress.
func (a *attempt) pause() { a.timer.Stop() }

func (a *attempt) end() {
	a.timer.Stop()
	a.cancel()
}

// watch returns a reader whose reads count as progress.
func (a *attempt) watch(r io.Reader) io.Reader { return watchedReader{r, a} }

type watchedReader struct {
	r io.Reader
	a *attempt
}

func (w watchedReader) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if n > 0 {
		w.a.progress()
	}
	return n, err
}
