package backend

import (
	"errors"
	"io"
	"sync"
)

// loan gives another goroutine sequential access to a caller's buffer until end. An HTTP transport
// and an abandoned file system call can both outlive the request that started them.
type loan struct {
	mu    sync.Mutex
	rest  []byte
	ended bool
}

var errLoanEnded = errors.New("the request has ended")

func (l *loan) Read(p []byte) (int, error) {
	return l.advance(func() int { return copy(p, l.rest) })
}

// Write copies p, which must fit, into the buffer.
func (l *loan) Write(p []byte) (int, error) {
	return l.advance(func() int { return copy(l.rest, p) })
}

func (l *loan) advance(transfer func() int) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case len(l.rest) == 0:
		return 0, io.EOF
	case l.ended:
		return 0, errLoanEnded
	}
	n := transfer()
	l.rest = l.rest[n:]
	return n, nil
}

func (l *loan) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
}
