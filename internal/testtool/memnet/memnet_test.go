package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

const serverAddr = "127.0.0.2:1"

type pair struct {
	*Network
	clientHost, serverHost *Host
	client, server         *Process
	near, far              net.Conn
}

func withPair(t *testing.T, test func(*testing.T, pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := pair{Network: New()}
		p.clientHost, p.serverHost = p.AddHost(netip.MustParseAddr("127.0.0.1")), p.AddHost(netip.MustParseAddr("127.0.0.2"))
		p.client, p.server = p.clientHost.Start(), p.serverHost.Start()
		l, err := p.server.Listen(":1")
		if err == nil {
			p.near, err = p.client.Dial(t.Context(), serverAddr)
		}
		if err == nil {
			p.far, err = l.Accept()
		}
		if err != nil {
			t.Fatal(err)
		}
		test(t, p)
	})
}

// read returns the result of a read that waits for at most a minute, and how long it took.
func read(c net.Conn) (string, time.Duration, error) {
	began, b := time.Now(), make([]byte, 100)
	c.SetReadDeadline(began.Add(time.Minute))
	n, err := c.Read(b)
	return string(b[:n]), time.Since(began), err
}

func (p pair) dialError() error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_, err := p.client.Dial(ctx, serverAddr)
	return err
}

func TestFaultyLinkHoldsDataBack(t *testing.T) {
	for name, fault := range map[string]Link{"cut": {Cut: true}, "small packets": {MaxPacket: 2}, "delay": {Delay: 5*time.Second - Latency}} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(t *testing.T, p pair) {
				p.Change(p.clientHost, p.serverHost, func(l *Link) { *l = fault })
				time.AfterFunc(5*time.Second, func() { p.Change(p.clientHost, p.serverHost, func(l *Link) { *l = Link{} }) })
				io.WriteString(p.near, "one")
				io.WriteString(p.near, "2")
				io.WriteString(p.far, "back")
				if got, took, err := read(p.near); got != "back" || took != Latency {
					t.Errorf("the other direction: %q after %v: %v", got, took, err)
				}
				if got, took, err := read(p.far); got != "one2" || took != 5*time.Second-Latency {
					t.Errorf("%q after %v: %v", got, took, err)
				}
			})
		})
	}
}

func TestKilledProcessIsNoticedAtOnce(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.server.Kill()
		if _, took, err := read(p.near); err != io.EOF || took != Latency {
			t.Errorf("read: %v after %v", err, took)
		}
		if err := p.dialError(); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial: %v", err)
		}
	})
}

func TestPowerCutIsSilentUntilTheHostReturns(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.server.PowerOff()
		io.WriteString(p.near, "lost")
		if _, _, err := read(p.near); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read: %v", err)
		}
		if err := p.dialError(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("dial: %v", err)
		}
		p.serverHost.Start()
		if _, took, err := read(p.near); !errors.Is(err, syscall.ECONNRESET) || took != retransmission {
			t.Errorf("read after the reboot: %v after %v", err, took)
		}
	})
}

func TestFrozenProcessAcceptsButDoesNotRead(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.server.Freeze(true)
		if err := p.dialError(); err != nil {
			t.Errorf("dial: %v", err)
		}
		time.AfterFunc(3*time.Second, func() { p.server.Freeze(false) })
		io.WriteString(p.near, "late")
		if got, took, err := read(p.far); got != "late" || took != 3*time.Second {
			t.Errorf("%q after %v: %v", got, took, err)
		}
	})
}

func TestWriterWaitsForTheReader(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.near.SetWriteDeadline(time.Now().Add(time.Second))
		if n, err := p.near.Write(make([]byte, window+1)); n != window || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("wrote %d: %v", n, err)
		}
		p.near.SetWriteDeadline(time.Time{})
		go func() { p.near.Write(make([]byte, window)); p.near.Close() }()
		if n, err := io.Copy(io.Discard, p.far); n != 2*window || err != nil {
			t.Errorf("read %d: %v", n, err)
		}
	})
}
