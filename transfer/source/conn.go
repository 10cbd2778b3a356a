package source

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
)

const dialTimeout = 3 * time.Second

// dialer returns franz-go's dial function. config is nil without TLS.
func dialer(network machine.Network, config *tls.Config) machine.DialFunc {
	dial := machine.Dialer(network, dialTimeout, config)
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &idleTimeoutConn{Conn: conn}, nil
	}
}

// idleTimeoutConn restarts its read timeout whenever bytes arrive. A silent source is still noticed
// within seconds, but a response may take as long as a slow link needs.
type idleTimeoutConn struct {
	net.Conn

	mu      sync.Mutex
	timeout time.Duration // not positive without a deadline, or when a read is being cancelled
}

func (c *idleTimeoutConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timeout = time.Until(t)
	return c.Conn.SetReadDeadline(t)
}

func (c *idleTimeoutConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n > 0 && c.timeout > 0 {
		_ = c.Conn.SetReadDeadline(time.Now().Add(c.timeout)) // the next read reports a closed connection
	}
	return n, err
}
