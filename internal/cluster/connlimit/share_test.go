package connlimit

import (
	"net"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// dialAs opens a connection for an application, and sends one request.
func (b *echoServer) dialAs(ip, client string) (c net.Conn, served bool) {
	time.Sleep(time.Millisecond)
	c = b.dial(ip)
	b.mu.Lock()
	if newest := b.mute.Back(); newest != nil {
		newest.Value.(*conn).Identify(client)
	}
	b.mu.Unlock()
	return c, b.served(c)
}

func TestConnectionLeakFallsOnItsClient(t *testing.T) {
	for _, wait := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			b := newEchoServer(t, Config{Max: 60, PerIP: 1000, Wait: wait})
			defer b.ln.Close()
			neighbor, _ := b.dialAs("10.0.0.1", "neighbor")
			defer neighbor.Close()
			remote, _ := b.dialAs("10.0.0.2", "leaky")
			defer remote.Close()
			for range 100 {
				c, _ := b.dialAs("10.0.0.1", "leaky")
				defer c.Close()
			}
			late, served := b.dialAs("10.0.0.3", "admin")
			defer late.Close()
			if !served || !b.served(neighbor) || !b.served(remote) {
				t.Errorf("wait=%v: a bystander is not served (the new one: %v)", wait, served)
			}
			if used, slots, users := b.Usage(); used != 60 || slots != 60 || users[0].Name != "10.0.0.1, mostly leaky" {
				t.Errorf("%d of %d slots are used, by %v", used, slots, users)
			}
			if address, most := b.FullestAddress(); address.Name != "10.0.0.1" || most != 1000 {
				t.Errorf("the fullest address is %v with a limit of %d", address, most)
			}
		})
	}
}

func TestMuteConnectionsDisplaceFewOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEchoServer(t, Config{Max: 100, PerIP: 1000})
		defer b.ln.Close()
		working := b.fill()
		for range 100 {
			defer b.dial("10.0.0.2").Close()
		}
		lost := 0
		for _, c := range working {
			if !b.served(c) {
				lost++
			}
			_ = c.Close()
		}
		if lost > minUnproven {
			t.Errorf("%d working connections were closed", lost)
		}
	})
}
