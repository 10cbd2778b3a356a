package peer

import (
	"bufio"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestOnlyAnOrderlyCloseShowsAnExit(t *testing.T) {
	for name, c := range map[string]struct {
		event func(trio)
		want  peerState
	}{
		"nothing happens":           {func(trio) {}, peerActive},
		"it sends nothing":          {func(trio) { time.Sleep(lease.Duration) }, peerSilent},
		"it stops":                  {func(x trio) { x.b.Stop() }, peerExited},
		"its connections are reset": {func(x trio) { x.net.Reset(x.hosts[ipA], x.hosts[ipB]) }, peerActive},
		"it gives up a connection":  {func(x trio) { _, _ = x.b.CallOnce(testCtx(x.t), ToDirectory("a"), "usual", nil) }, peerActive},
		"this node gives up one":    {func(x trio) { _, _ = x.a.CallOnce(testCtx(x.t), ToDirectory("b"), "usual", nil) }, peerActive},
		"it gives up a dial after its hello": {func(x trio) {
			nc, _, err := x.b.dial(testCtx(x.t), kindRPC, "a:1", "a")
			if err != nil {
				x.t.Fatal(err)
			}
			if _, err := readFrame(bufio.NewReader(nc), maxFrame, false); err != nil { // unread data would cause a reset
				x.t.Fatal(err)
			}
			nc.Close()
		}, peerActive},
		"it stopped a long time ago": {func(x trio) {
			x.b.Stop()
			time.Sleep(lease.Duration)
		}, peerUnknown},
		"it has restarted and called": {func(x trio) {
			x.b.Stop()
			time.Sleep(2 * closeSlack)
			x.exchange(x.start("b", ipB), x.a)
		}, peerActive},
	} {
		onTrio(t, name, func(t *testing.T, x trio) {
			c.event(x)
			time.Sleep(10 * time.Millisecond)
			if got := x.a.contacts.state("b"); got != c.want {
				t.Errorf("state %d, want %d", got, c.want)
			}
		})
	}
}

func TestNonMembersLeaveNoContact(t *testing.T) {
	cs := contacts{created: time.Now()}
	client := Peer{Directory: "x"}
	cn := &conn{}
	cs.noteFrame(client, cn)
	cs.noteEnd(client, cn, io.EOF)
	if _, stored := cs.members.Load(client.Directory); stored {
		t.Error("an unauthenticated client has an entry")
	}
}

// On real sockets, whoever uses a connection first after a reset gets the error, and a later read gets EOF.
func TestEndOfStreamAfterAResetIsNoOrderlyClose(t *testing.T) {
	for _, reset := range []bool{false, true} {
		c, far := connPair(t, Config{})
		if reset {
			if err := far.SetLinger(0); err != nil {
				t.Fatal(err)
			}
		}
		far.Close()
		if reset {
			testtool.Eventually(t, testTimeout, func() error {
				if _, err := c.nc.Write([]byte{0}); err == nil {
					return io.ErrNoProgress
				}
				return nil
			})
		}
		_, err := c.nc.Read(make([]byte, 1))
		if got := c.wasClosedInOrder(err); got == reset {
			t.Errorf("reset %v: the read error %v counts as an orderly close: %v", reset, err, got)
		}
	}
}

func TestRefusalProvesAnExitOnlyAfterAnOrderlyClose(t *testing.T) {
	// The port refuses connections from then on, and the connections end without FIN.
	reject := func(x trio) {
		x.net.Reset(x.hosts[ipA], x.hosts[ipB])
		x.b.Stop()
	}
	for name, c := range map[string]struct {
		event func(trio) (prober *Cluster)
		proof bool
	}{
		"it runs": {func(x trio) *Cluster { return x.a }, false},
		"it has exited": {func(x trio) *Cluster {
			x.b.Stop()
			return x.a
		}, true},
		"it exited long ago": {func(x trio) *Cluster {
			x.b.Stop()
			time.Sleep(time.Minute)
			return x.a
		}, true},
		"it exited before this node started": {func(x trio) *Cluster {
			x.b.Stop()
			x.a.Stop()
			return x.start("a", ipA)
		}, true},
		"a firewall rejects": {func(x trio) *Cluster {
			reject(x)
			return x.a
		}, false},
		"it has done so for long": {func(x trio) *Cluster {
			reject(x)
			time.Sleep(time.Minute)
			return x.a
		}, false},
	} {
		onTrio(t, name, func(t *testing.T, x trio) {
			prober := c.event(x)
			time.Sleep(10 * time.Millisecond)
			err := prober.ProbeExit(testCtx(t), "b")
			if errors.Is(err, ErrRefused) != c.proof {
				t.Errorf("got %v, want proof of an exit: %v", err, c.proof)
			}
		})
	}
}
