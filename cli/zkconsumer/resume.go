package zkconsumer

import (
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

// watchesPatience is how long answers wait for a setWatches that does not come: the library sends none for a session without watches.
const setWatchesTimeout = 500 * time.Millisecond

// watchesFirst makes connections on which a session that goes on gets no answer before it has set its watches again. go-zookeeper sets them from the last
// zxid that it has seen, and reads answers meanwhile, without a lock. An early answer would hide the changes that the session has missed.
//
// Such a session gives a server no longer than answerIn for its connect request. The library would wait for a frozen one until the session has expired.
func watchesFirst(dial zk.Dialer, answerIn time.Duration) zk.Dialer {
	return func(network, address string, limit time.Duration) (net.Conn, error) {
		nc, err := dial(network, address, limit)
		if err != nil {
			return nil, err
		}
		c := &resumingConn{Conn: nc, connectTimeout: answerIn, released: make(chan struct{})}
		c.release = sync.OnceFunc(func() { close(c.released) })
		return c, nil
	}
}

type resumingConn struct {
	net.Conn
	frames         atomic.Int64 // written; the first is the connect request
	resumes        atomic.Bool  // that names a session
	connectTimeout time.Duration
	released       chan struct{}
	release        func()
}

// Write gets one whole frame from the library.
func (c *resumingConn) Write(frame []byte) (int, error) {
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

// SetReadDeadline is called by the library before each answer. The first is that to the connect request.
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
