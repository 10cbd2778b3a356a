package peer

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
)

// trio is three members that have just exchanged calls.
type trio struct {
	*site
	a, b, c *Cluster
}

func onTrio(t *testing.T, name string, test func(*testing.T, trio)) {
	t.Run(name, func(t *testing.T) {
		onSite(t, func(t *testing.T, s *site) {
			x := trio{s, s.start("a", ipA), s.start("b", ipB), s.start("c", ipC)}
			for _, member := range []*Cluster{x.a, x.b, x.c} {
				member.SetAddress("c", "c:1")
				member.HandleRelayed("relayed", echo)
			}
			x.exchange(x.a, x.b)
			x.exchange(x.a, x.c)
			x.exchange(x.c, x.b)
			test(t, x)
		})
	})
}

func (x trio) exchange(from, to *Cluster) {
	x.t.Helper()
	_, err := from.Call(testCtx(x.t), ToDirectory(to.cfg.Directory), "usual", nil)
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x trio) cut(from, to string) {
	x.net.Change(x.hosts[from], x.hosts[to], func(l *memnet.Link) { l.Cut = true })
}

// outlastContact waits until no earlier frame counts, and then lets a and c exchange a call.
func (x trio) outlastContact() {
	time.Sleep(lease.Duration + time.Second)
	x.exchange(x.a, x.c)
}

func TestCallOrRelayWaitsOnlyForATargetThatSomebodyReaches(t *testing.T) {
	const prompt = relayDelay / 2
	for name, c := range map[string]struct {
		fault  func(trio)
		want   error
		within time.Duration
	}{
		"the link works":        {func(trio) {}, nil, prompt},
		"a bystander does not":  {func(x trio) { x.cut(ipA, ipC) }, nil, prompt},
		"the link was just cut": {func(x trio) { x.cut(ipA, ipB) }, nil, lease.Duration + prompt},
		"the link has been cut for long": {func(x trio) {
			x.cut(ipA, ipB)
			x.outlastContact()
			x.exchange(x.c, x.b)
		}, nil, prompt},
		"the link is slow, and no relay helps": {func(x trio) {
			x.c.Stop()
			x.net.Change(x.hosts[ipA], x.hosts[ipB], func(l *memnet.Link) { l.Delay = relayDelay })
		}, nil, 2 * time.Second},
		"the target is silent to all": {func(x trio) {
			x.cut(ipA, ipB)
			x.outlastContact()
		}, ErrUnreachable, prompt},
		"a bystander has just become silent too": {func(x trio) {
			x.cut(ipA, ipB)
			x.outlastContact()
			x.cut(ipA, ipC)
		}, ErrUnreachable, relayDelay + prompt},
		"that bystander has been silent for long": {func(x trio) {
			x.cut(ipA, ipB)
			x.cut(ipA, ipC)
			time.Sleep(lease.Duration)
		}, ErrUnreachable, prompt},
		"the target has exited beside a silent bystander": {func(x trio) {
			x.cut(ipA, ipC)
			x.b.Stop()
			time.Sleep(10 * time.Millisecond)
		}, ErrExited, prompt},
		"the target has restarted, and called only another member": {func(x trio) {
			x.b.Stop()
			x.outlastContact()
			b := x.start("b", ipB)
			b.HandleRelayed("relayed", echo)
			x.exchange(x.c, b)
		}, nil, prompt},
		"the relay is of an earlier release": {func(x trio) {
			x.c.mu.Lock()
			delete(x.c.handlers, methodCanRelay)
			x.c.mu.Unlock()
			x.cut(ipA, ipB)
			x.outlastContact()
			x.exchange(x.c, x.b)
		}, ErrUnreachable, prompt},
	} {
		onTrio(t, name, func(t *testing.T, x trio) {
			c.fault(x)
			began := time.Now()
			reply, err := x.a.CallOrRelay(testCtx(t), ToDirectory("b"), "relayed", []byte("payload"))
			if took := time.Since(began); !errors.Is(err, c.want) || took > c.within {
				t.Errorf("%v after %v, want %v within %v", err, took, c.want, c.within)
			}
			if err == nil && string(reply) != "payload" {
				t.Errorf("the reply is %q", reply)
			}
			if CodeOf(err) != 0 {
				t.Errorf("%v passes for a response of the target", err)
			}
		})
	}
}

func TestCallOrRelayReturnsTheTargetsErrorWithoutRelays(t *testing.T) {
	onTrio(t, "failing handler", func(t *testing.T, x trio) {
		calls := 0
		x.c.HandleRelayed("fails", echo)
		x.b.HandleRelayed("fails", func(context.Context, Peer, []byte) ([]byte, error) {
			calls++
			return nil, &Error{Code: 123}
		})
		_, err := x.a.CallOrRelay(testCtx(t), ToDirectory("b"), "fails", nil)
		if CodeOf(err) != 123 || calls != 1 {
			t.Errorf("%v after %d calls, want code 123 after one", err, calls)
		}
	})
}

// Other handlers rely on the identity of their caller.
func TestOnlyRelayedMethodsAreRelayed(t *testing.T) {
	onTrio(t, "cut link", func(t *testing.T, x trio) {
		x.cut(ipA, ipB)
		_, err := x.a.CallOrRelay(testCtx(t), ToDirectory("b"), "usual", nil)
		if !errors.Is(err, ErrUnreachable) || CodeOf(err) != 0 {
			t.Errorf("got %v, want %v without a code", err, ErrUnreachable)
		}
	})
}
