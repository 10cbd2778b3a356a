package peer

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/idle"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// slowLink is an in-memory listener whose connections carry about 20 kB/s.
type slowLink chan net.Conn

func (l slowLink) Addr() net.Addr { return addrString("slow:1") }
func (l slowLink) Close() error   { close(l); return nil }

func (l slowLink) Accept() (net.Conn, error) {
	if nc, ok := <-l; ok {
		return nc, nil
	}
	return nil, net.ErrClosed
}

func (l slowLink) dial(context.Context, string) (net.Conn, error) {
	near, far := net.Pipe()
	l <- throttledConn{far}
	return throttledConn{near}, nil
}

type throttledConn struct{ net.Conn }

func (c throttledConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 1000)])
	time.Sleep(time.Duration(n) * 50 * time.Microsecond)
	return n, err
}

func TestCallsTimeOutOnlyWithoutProgress(t *testing.T) {
	for _, plaintext := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			link := make(slowLink)
			listen := func(l slowLink) func(*Config) {
				return func(c *Config) {
					c.Dial, c.NewListener = link.dial, func(string) (net.Listener, error) { return l, nil }
					if plaintext {
						c.Keys = nil
					}
				}
			}
			a, b := start(t, "a", listen(make(slowLink))), start(t, "b", listen(link))
			b.Handle("echo", echo)
			b.Handle("hang", func(ctx context.Context, _ Peer, _ []byte) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() })
			call := func(method string, size int) error {
				ctx, cancel := idle.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				_, err := a.CallBulk(ctx, ToAddr("slow:1"), method, make([]byte, size))
				return err
			}
			if err := call("echo", 600_000); err != nil { // 30 s each way
				t.Fatalf("plaintext %v: %v", plaintext, err)
			}

			hung := make(chan error, 1)
			go func() { hung <- call("hang", 0) }()
			for range 10 {
				time.Sleep(300 * time.Millisecond)
				if err := call("echo", 10); err != nil {
					t.Fatal(err)
				}
			}
			if len(hung) == 0 {
				t.Error("other calls kept a hung call alive")
			}
			if err := <-hung; !errors.Is(err, ErrTimeout) {
				t.Errorf("hung call: %v", err)
			}
		})
	}
}
