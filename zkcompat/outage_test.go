package zkcompat_test

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

func TestConnectionOutlastsAnOutageOfTwoThirdsOfItsTimeout(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) {
		c.IgnoreLeaderContact = false
		c.Clock = clk
		c.BrokerSessionTimeout = 18 * time.Second
	})
	client := connect(t, addr, jute.ConnectRequest{TimeoutMs: 6000})
	clk.add(time.Second)
	s.AckTouches(s.Touches())
	clk.add(3500 * time.Millisecond)
	client.sendXid(jute.XidPing, jute.OpPing, nil)
	awaitReceived(t, s, 1)
	s.AckTouches(s.Touches())
	response := client.next()
	if response.Xid != jute.XidPing {
		t.Fatal(response)
	}
	clk.add(4001 * time.Millisecond)
	closed, got := client.closed(time.Minute)
	if !closed || len(got) > 0 {
		t.Fatalf("with a third of the timeout left: closed %v, received %v", closed, got)
	}
}
