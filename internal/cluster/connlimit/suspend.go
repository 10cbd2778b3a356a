package connlimit

import (
	"net"
	"net/netip"
	"time"
)

// Suspend with true closes all connections and listening sockets, until it is called with false. It
// does not block.
//
// Accepting and closing would not do: franz-go looks for a new coordinator only after a failed
// dial, and TCP health checks would pass.
func (l *Limit) Suspend(suspended bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if was := l.suspended.Swap(suspended); was || !suspended {
		return
	}
	for _, ln := range l.listeners {
		_ = ln.unbindLocked()
	}
	for c := range l.all {
		l.leaveLocked(c)
		go c.Conn.Close() // Close waits for a sendfile that is blocked on the disk
	}
}

func (ln *listener) unbindLocked() error {
	socket := ln.socket
	if socket == nil {
		return nil
	}
	ln.socket = nil
	return socket.Close()
}

// bind returns the listening socket, reopening it after a suspension. It returns nil while
// suspended or closed.
func (ln *listener) bind() (_ net.Listener, err error) {
	ln.limit.mu.Lock()
	defer ln.limit.mu.Unlock()
	select {
	case <-ln.closed:
		return nil, nil
	default:
	}
	if ln.limit.suspended.Load() {
		return nil, ln.unbindLocked()
	}
	if ln.socket == nil {
		ln.socket, err = ln.limit.cfg.Network.Listen(ln.Addr().String())
	}
	return ln.socket, err
}

// acceptNext waits for a connection, across suspensions.
func (ln *listener) acceptNext() (net.Conn, error) {
	for {
		socket, err := ln.bind()
		if err != nil {
			ln.limit.warn(ln, netip.Addr{}, "bind", time.Now(), "cannot reopen the port; retrying", "error", err)
		}
		if socket != nil {
			// If the socket was closed by Suspend, the server must not see the error, or it would stop
			// accepting.
			if nc, err := socket.Accept(); err == nil || ln.isBound() {
				return nc, err
			}
		}
		select {
		case <-ln.closed:
			return nil, net.ErrClosed
		case <-time.After(pollInterval):
		}
	}
}

func (ln *listener) isBound() bool {
	ln.limit.mu.Lock()
	defer ln.limit.mu.Unlock()
	return ln.socket != nil
}
