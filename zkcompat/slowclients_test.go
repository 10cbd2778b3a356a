package zkcompat_test

import (
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// cloggedListener accepts connections on which a write of more than 1,000 bytes blocks until they close.
type cloggedListener struct{ net.Listener }

type cloggedConn struct {
	net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l cloggedListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &cloggedConn{Conn: nc, closed: make(chan struct{})}, nil
}

func (c *cloggedConn) Write(b []byte) (int, error) {
	if len(b) > 1000 {
		<-c.closed
	}
	return c.Conn.Write(b)
}

func (c *cloggedConn) Close() error {
	err := c.Conn.Close()
	c.once.Do(func() { close(c.closed) })
	return err
}

const maxUnsent = 10_000

var clogged = nodeOptions{
	server:   func(c *zkcompat.Config) { c.MaxUnsent = maxUnsent },
	listener: func(l net.Listener) net.Listener { return cloggedListener{l} },
}

// block lets c request a response of exactly size bytes, which stays unsent.
func (n *virtualNode) block(c *rawClient, size int) {
	const overhead = 4 + 16 + 4 + 68 // frame length, reply header, data length and Stat
	n.put("/data", strings.Repeat("x", size-overhead))
	c.send(jute.OpGetData, pathWatch("/data"))
	settle()
}

func (n *virtualNode) wantUnsent(want int64) {
	n.t.Helper()
	if got := n.server.Unsent(); got != want {
		n.t.Errorf("%d bytes are unsent, want %d", got, want)
	}
}

func TestLargestBlockedClientIsEvictedAboveTheLimit(t *testing.T) {
	onVirtualNode(t, clogged, func(_ *testing.T, n *virtualNode) {
		last := n.session() // later, its connect response would exceed the limit
		n.block(n.session(), 2000)
		n.block(n.session(), 3000)
		n.block(n.session(), 5000)
		time.Sleep(5 * time.Second)
		n.wantUnsent(maxUnsent)

		n.block(last, 5001) // it has not been blocked for long enough to be chosen
		n.wantUnsent(2000 + 5001)
	})
}

func TestClientThatIsNotBlockedIsEvictedOnlyAboveFourTimesTheLimit(t *testing.T) {
	onVirtualNode(t, clogged, func(_ *testing.T, n *virtualNode) {
		first, second := n.session(), n.session()
		n.block(first, 4*maxUnsent)
		time.Sleep(time.Second / 2)
		n.wantUnsent(4 * maxUnsent)
		n.block(second, 2000)
		n.wantUnsent(2000)
	})
}

func TestRequestsWaitOnlyAboveMaxOutput(t *testing.T) {
	const maxOutput = 2000
	o := clogged
	o.server = func(c *zkcompat.Config) { c.MaxOutput = maxOutput }
	for unsent, proceeds := range map[int]bool{maxOutput: true, maxOutput + 1: false} {
		onVirtualNode(t, o, func(_ *testing.T, n *virtualNode) {
			c := n.session()
			n.block(c, unsent)
			c.send(jute.OpCreate, createReq("/a", nil, 0))
			settle()
			n.wantZnode("/a", proceeds)
		})
	}
}

func TestRequestLargerThanTheQueueIsServed(t *testing.T) {
	tiny := func(c *zkcompat.Config) {
		c.MaxQueuedBytes = 1
		c.MaxBorrowed = 1
	}
	onVirtualNode(t, nodeOptions{server: tiny}, func(_ *testing.T, n *virtualNode) { n.session().must(jute.OpExists, pathWatch("/")) })
}
