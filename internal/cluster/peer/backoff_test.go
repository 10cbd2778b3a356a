package peer

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// retry makes an attempt every 10 ms, and returns the number of dials.
func retry(b *backoff, k dialKey, refusal error, from time.Time, d time.Duration) (dials int) {
	for now := from; now.Before(from.Add(d)); now = now.Add(10 * time.Millisecond) {
		if b.paused(k, now) == nil {
			dials++
			b.record(k, refusal, now)
		}
	}
	return dials
}

func TestEveryRefusalIsRetriedOnceASecond(t *testing.T) {
	for _, refusal := range []error{ErrRefused, ErrUnregistered, ErrRemoved, ErrOtherCluster, ErrWrongPeer, errPlain, errClosed, syscall.EHOSTUNREACH} {
		b, k, began := &backoff{}, dialKey{"b:1", "b", kindRPC}, time.Unix(1, 0)
		early, late := retry(b, k, refusal, began, 10*time.Second), retry(b, k, refusal, began.Add(10*time.Second), time.Minute)
		if early <= 2*freeRefusals || early > 60 || late != 60 {
			t.Errorf("%v: %d dials in the first 10 s, and %d in the next minute", refusal, early, late)
		}
	}
}

func TestPauseEndsWhenItsCauseMayHave(t *testing.T) {
	for name, event := range map[string]func(a, b *Cluster){
		"the peer connects": func(_, b *Cluster) { _, _ = b.Probe(testCtx(t), ToDirectory("a")) },
		"a probe succeeds":  func(a, _ *Cluster) { _, _ = a.Probe(testCtx(t), ToDirectory("b")) },
		"a new certificate": func(a, _ *Cluster) { a.SetKeys(keysOf(t, "a")) },
		"a new identity":    func(a, _ *Cluster) { a.SetClusterID(testCluster) },
	} {
		a, b := pair(t)
		b.Handle("echo", echo)
		for _, kind := range []byte{kindRPC, kindProbe} { // the pauses outlast the test
			retry(&a.backoff, dialKey{b.Addr().String(), "b", kind}, ErrRefused, time.Now().Add(time.Hour), time.Second)
		}
		if _, err := a.Call(testCtx(t), ToDirectory("b"), "echo", nil); !errors.Is(err, ErrRefused) {
			t.Errorf("during the pause: %v", err)
		}
		event(a, b)
		if _, err := a.Call(testCtx(t), ToDirectory("b"), "echo", nil); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRefusedCallersShareDials(t *testing.T) {
	var dials atomic.Int64
	a := start(t, "a", func(c *Config) {
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			dials.Add(1)
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	})
	a.SetAddress("b", start(t, "other", nil).Addr().String())
	const calls = 500
	for range calls {
		if _, err := a.Call(testCtx(t), ToDirectory("b"), "echo", nil); !errors.Is(err, ErrWrongPeer) || !NotSent(err) {
			t.Fatal(err)
		}
	}
	if dials.Load() > calls/2 {
		t.Errorf("%d calls made %d connections", calls, dials.Load())
	}
}

func TestCallOnceKeepsNoConnection(t *testing.T) {
	a, b := pair(t)
	b.Handle("echo", echo)
	if reply, err := a.CallOnce(testCtx(t), ToDirectory("b"), "echo", []byte("x")); err != nil || string(reply) != "x" {
		t.Fatalf("%q, %v", reply, err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.peers) > 0 {
		t.Errorf("%d connections remain", len(a.peers))
	}
}
