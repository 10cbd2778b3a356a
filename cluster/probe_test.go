package cluster

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// behindFirewall returns a node whose dials of its caller, b, are refused from now on. The handler of
// b's call blocks until the test ends.
func behindFirewall(t *testing.T) (a, b *Cluster) {
	firewall, raise := context.WithCancel(context.Background())
	defer raise()
	a = start(t, "a", func(cfg *Config) {
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if firewall.Err() != nil {
				return nil, syscall.ECONNREFUSED
			}
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	})
	b = start(t, "b", nil)
	a.SetAddress("b", b.Addr().String())
	b.SetAddress("a", a.Addr().String())

	blocked := make(chan struct{})
	a.Handle("block", func(context.Context, Peer, []byte) ([]byte, error) {
		close(blocked)
		<-t.Context().Done()
		return nil, nil
	})
	go b.Call(testCtx(t), ToDirectory("a"), "block", nil) // it ends when b stops
	<-blocked
	return a, b
}

func TestRefusalProvesNothingWhileThePeerIsConnected(t *testing.T) {
	a, b := behindFirewall(t)
	_, err := a.Probe(testCtx(t), ToDirectory("b"))
	if errors.Is(err, ErrRefused) || !errors.Is(err, ErrUnreachable) {
		t.Fatalf("while the peer is connected: %v", err)
	}
	b.Stop()
	testtool.Eventually(t, testTimeout, func() error {
		_, err := a.Probe(testCtx(t), ToDirectory("b"))
		if errors.Is(err, ErrRefused) {
			return nil
		}
		return errors.Join(errors.New("the refusal does not count after the peer has stopped"), err)
	})
}

func TestRefusalCountsBesideConnectionsOfOtherProcesses(t *testing.T) {
	a, b := behindFirewall(t)
	a.SetAddress("c", b.Addr().String())
	_, err := a.Probe(testCtx(t), ToDirectory("c"))
	if !errors.Is(err, ErrRefused) {
		t.Errorf("another member is connected: %v", err)
	}

	restarted := b.Self()
	restarted.Incarnation++
	a.incarnations.confirm(restarted)
	_, err = a.Probe(testCtx(t), ToDirectory("b"))
	if !errors.Is(err, ErrRefused) {
		t.Errorf("a copy or an earlier process of the member is connected: %v", err)
	}
}
