package peer

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestOnlyASilentConnectionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := make(slowLink)
		var dials atomic.Int32
		a := start(t, "a", func(c *Config) {
			c.ReplaceSilentAfter = 4 * time.Second
			c.NewListener = func(string) (net.Listener, error) { return make(slowLink), nil }
			c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				dials.Add(1)
				return link.dial(ctx, addr)
			}
		})
		b := start(t, "b", func(c *Config) {
			c.Dial = link.dial
			c.NewListener = func(string) (net.Listener, error) { return link, nil }
		})
		b.Handle("echo", echo)
		b.Handle("late", func(context.Context, Peer, []byte) ([]byte, error) {
			time.Sleep(10 * time.Second)
			return nil, nil
		})
		call := func(method string, wantDials int32) {
			_, err := a.Call(t.Context(), ToAddr("slow:1"), method, nil)
			if err != nil || dials.Load() != wantDials {
				t.Errorf("%s: %v after %d dials, want %d", method, err, dials.Load(), wantDials)
			}
		}
		for range 3 {
			call("echo", 1)
			time.Sleep(time.Minute)
		}
		go call("late", 2)
		time.Sleep(5 * time.Second)
		call("echo", 2)
		time.Sleep(time.Minute)
	})
}
