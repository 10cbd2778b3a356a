package zkconsumer

import (
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

// setWatchesTimeout bounds how long responses are held for SetWatches, which go-zookeeper does not
// send if the session has no watches.
const setWatchesTimeout = 500 * time.Millisecond

// watchesFirst wraps dial so that a resumed session receives no response until it has sent
// SetWatches. go-zookeeper sends its last seen zxid in that request while it concurrently reads
// responses, so an early response would advance the zxid and hide missed changes.
//
// A resumed session also waits at most connectTimeout for the ConnectResponse. The library would otherwise
// wait on a frozen server until the session had expired.
func watchesFirst(dial zk.Dialer, connectTimeout time.Duration) zk.Dialer {
	return func(network, address string, limit time.Duration) (net.Conn, error) {
		nc, err := dial(network, address, limit)
		if err != nil {
			return nil, err
		}
		c := &resumingConn{Conn: nc, connectTimeout: connectTimeout, released: make(chan struct{})}
		c.release = sync.OnceFunc(func() { close(c.released) })
		return c, nil
	}
}

// resumingConn is a connection of watchesFirst. It holds back everything after the ConnectResponse until
// release closes released: at once for a new session, and otherwise when SetWatches is written or
// setWatchesTimeout has passed.
type resumingConn struct {
	net.Conn
	frames         atomic.Int64 // frames written; the first is the ConnectRequest
	resumes        atomic.Bool  // the ConnectRequest carried a session ID
	connectTimeout time.Duration
	released       chan struct{}
	release        func()
}

// Write relies on go-zookeeper writing exactly one frame per call.
func (c *resumingConn) Write(frame []byte) (int, error) {
	// sessionAt is the byte offset of the session ID in a ConnectRequest, and opAt that of the opcode in any
	// later frame. Both include the length prefix.
	const sessionAt, opAt, setWatches = 20, 8, 101
	if c.frames.Add(1) == 1 {
		if binary.BigEndian.Uint64(frame[sessionAt:]) == 0 {
			c.release()
		} else {
			c.resumes.Store(true)
		}
	} else if binary.BigEndian.Uint32(frame[opAt:]) == setWatches {
		c.release()
	}
	return c.Conn.Write(frame)
}

// SetReadDeadline shortens a resumed session's first deadline, which go-zookeeper sets for the
// ConnectResponse.
func (c *resumingConn) SetReadDeadline(t time.Time) error {
	if c.resumes.Swap(false) {
		t = time.Now().Add(c.connectTimeout)
	}
	return c.Conn.SetReadDeadline(t)
}

func (c *resumingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && c.frames.Load() > 1 {
		select {
		case <-c.released:
		case <-time.After(setWatchesTimeout):
			c.release()
		}
	}
	return n, err
}
