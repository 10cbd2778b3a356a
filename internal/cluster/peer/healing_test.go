package peer

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// site is a network in memory, on which the members a and b have host names.
type site struct {
	t       *testing.T
	net     *memnet.Network
	hosts   map[string]*memnet.Host
	started uint64

	mu      sync.Mutex
	records map[string]string
	delay   time.Duration
}

const ipA, ipB, ipOther, ipC = "127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"

func onSite(t *testing.T, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, net: memnet.New(), hosts: map[string]*memnet.Host{}, records: map[string]string{"a": ipA, "b": ipB, "c": ipC}}
		for _, ip := range []string{ipA, ipB, ipOther, ipC} {
			s.hosts[ip] = s.net.AddHost(netip.MustParseAddr(ip))
		}
		test(t, s)
	})
}

const noSuchHost = "none"

// resolveB changes the addresses of b, and the time that a lookup takes. With "" the lookup fails.
func (s *site) resolveB(ip string, delay time.Duration) {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records["b"], s.delay = ip, delay
}

func (s *site) lookup(ctx context.Context, host string) ([]string, error) {
	s.mu.Lock()
	ip, delay := s.records[host], s.delay
	s.mu.Unlock()
	if !clock.Sleep(ctx, delay) || ip == "" {
		return nil, &net.DNSError{Err: "server misbehaving", Name: host}
	}
	if ip == noSuchHost {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return strings.Fields(ip), nil
}

func (s *site) start(dir, ip string, changes ...func(*Config)) *Cluster {
	sockets := s.hosts[ip].Start()
	s.started++
	c := start(s.t, dir, func(c *Config) {
		c.Listen, c.Advertise, c.Incarnation, c.DialTimeout = ip+":1", dir+":1", s.started, time.Second
		c.Dial, c.NewListener, c.Lookup = sockets.Dial, sockets.Listen, s.lookup
		c.Keys, c.Standing = signed(s.t, authority(s.t, "secret"), dir, time.Now()), func(id.DirectoryID, id.Index) Standing { return Member }
		for _, change := range changes {
			change(c)
		}
	})
	c.SetAddress("a", "a:1")
	c.SetAddress("b", "b:1")
	c.Handle("usual", echo)
	c.HandleRaft("raft", echo)
	c.HandleLate("late", echo)
	return c
}

// wantCodes calls both methods of a. A code of 0 stands for success.
func (s *site) wantCodes(when string, from *Cluster, usual, raft Code) {
	s.t.Helper()
	time.Sleep(redialAfter)
	for i, method := range []string{"raft", "usual"} {
		want := []Code{raft, usual}[i]
		if _, err := from.Call(testCtx(s.t), ToDirectory("a"), method, nil); CodeOf(err) != want || want == 0 && err != nil {
			s.t.Errorf("%s, method %s: %v, want code %d", when, method, err, want)
		}
	}
}

func (s *site) wantRaftStreamClosed(a, duplicate *Cluster) {
	s.t.Helper()
	a.StreamLayer()
	stream, err := duplicate.StreamLayer().Dial("a", time.Minute)
	if err != nil {
		s.t.Fatal(err)
	}
	_ = stream.SetDeadline(time.Now().Add(time.Minute))
	if _, err := stream.Read(make([]byte, 1)); isTimeout(err) {
		s.t.Error("the Raft stream of a copy stays open")
	}
}

// wantProbe probes b, which must not wait for a slow lookup.
func (s *site) wantProbe(when string, from *Cluster, want error) {
	s.t.Helper()
	began := time.Now()
	_, err := from.Probe(testCtx(s.t), ToDirectory("b"))
	if took := time.Since(began); !errors.Is(err, want) || errors.Is(err, ErrRefused) != (want == ErrRefused) || took > 2*lookupGrace {
		s.t.Errorf("%s: %v after %v, want %v", when, err, took, want)
	}
}

func TestOnlyTheProcessAtTheAddressIsBelieved(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		a, original, duplicate := s.start("a", ipA), s.start("b", ipB), s.start("b", ipOther)
		s.wantCodes("a copy", duplicate, CodeDuplicate, CodeDuplicate)
		s.wantCodes("the original", original, 0, 0)
		original.Stop()
		s.wantCodes("a copy while the original is down", duplicate, 0, CodeNotMember)
		s.wantRaftStreamClosed(a, duplicate)

		original = s.start("b", ipB)
		s.wantCodes("the restarted original", original, 0, 0)
		duplicate.Stop()
		moved := s.start("b", ipOther, func(c *Config) { c.Advertise = ipOther + ":1" })
		s.wantCodes("a copy with its own address", moved, CodeDuplicate, CodeDuplicate)
		original.Stop()
		s.wantCodes("a node that has moved", moved, 0, 0)
	})
}

// The address book of a starting node is empty until it has read its metadata.
func TestUnlistedCallerNeedsConfirmationForRaft(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		a, duplicate := s.start("a", ipA), s.start("b", ipOther)
		wantLate := func(when string, want Code) {
			t.Helper()
			time.Sleep(redialAfter)
			if _, err := duplicate.Call(testCtx(t), ToDirectory("a"), "late", nil); CodeOf(err) != want || want == 0 && err != nil {
				t.Errorf("%s, a late method: %v, want code %d", when, err, want)
			}
		}
		wantLate("a listed caller", CodeNotMember)

		a.Forget("b")
		wantLate("an unlisted caller", 0)
		s.wantCodes("a copy while the original is down", duplicate, 0, CodeNotMember)
		s.wantRaftStreamClosed(a, duplicate)
		original := s.start("b", ipB)
		s.wantCodes("the original", original, 0, 0)
	})
}

func TestWitnessConfirmsAMemberThatCannotBeDialed(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		a := s.start("a", ipA, func(c *Config) {
			c.Lookup = func(ctx context.Context, host string) ([]string, error) {
				if host == "b" {
					return []string{"127.0.0.9"}, nil
				}
				return s.lookup(ctx, host)
			}
		})
		s.net.AddHost(netip.MustParseAddr("127.0.0.9")).Start()
		a.SetAddress("c", "c:1")
		original, duplicate, witness := s.start("b", ipB), s.start("b", ipOther), s.start("c", ipC)
		wantAfterCheck := func(when string, from *Cluster, raft Code) {
			t.Helper()
			time.Sleep(redialAfter)
			_, _ = from.Call(testCtx(t), ToDirectory("a"), "raft", nil)
			s.wantCodes(when, from, 0, raft)
		}
		wantAfterCheck("before anyone has reached it", original, CodeNotMember)
		s.wantProbe("by the witness", witness, nil)
		wantAfterCheck("the original", original, 0)
		wantAfterCheck("a copy", duplicate, CodeNotMember)

		witness.Stop()
		time.Sleep(2 * checkMemory)
		wantAfterCheck("the original, after the witness has stopped", original, 0)
		original.Stop()
		wantAfterCheck("a copy while the original is down", duplicate, CodeNotMember)
	})
}

func TestDialsDoNotWaitForDNS(t *testing.T) {
	for name, dns := range map[string]struct {
		ip    string
		delay time.Duration
	}{"slow": {ipB, 5 * time.Second}, "silent": {"", 10 * time.Second}, "failing": {"", 0}, "without the record": {noSuchHost, 0}} {
		onSite(t, func(t *testing.T, s *site) {
			a, b := s.start("a", ipA), s.start("b", ipB)
			s.wantProbe("healthy", a, nil)
			s.resolveB(dns.ip, dns.delay)
			s.wantProbe(name, a, nil)
			time.Sleep(15 * time.Second)
			if len(a.Warnings()) != 1 {
				t.Errorf("%s: the warnings are %q", name, a.Warnings())
			}
			b.Stop()
			s.wantProbe(name+", peer stopped", a, ErrRefused)
			s.start("b", ipB)
			s.wantProbe(name+", peer restarted", a, nil)
			a.Stop()
			s.wantProbe(name+", after a restart", s.start("a", ipA, func(c *Config) { c.KnownIPs = a.KnownIPs() }), nil)
		})
	}
}

func TestOutdatedIPAddressIsNoProofOfDeath(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		a, b := s.start("a", ipA), s.start("b", ipB)
		s.wantProbe("at first", a, nil)
		s.resolveB(ipOther, 0)
		s.wantProbe("with a wrong record", a, nil)
		b.Stop()
		s.resolveB("", 0)
		b = s.start("b", ipOther)
		s.wantCodes("moved, without a record", b, 0, CodeNotMember)
		s.wantProbe("moved, without a record", a, ErrUnreachable)
		s.resolveB(ipOther, 0)
		s.wantProbe("moved", a, nil)
		s.wantCodes("moved", b, 0, 0)
	})
}

func TestNameFollowsANodeWhoseIPAddressWasReassigned(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		a, b := s.start("a", ipA), s.start("b", ipB)
		s.wantProbe("at first", a, nil)
		b.Stop()
		s.start("c", ipB)
		s.start("b", ipOther)
		s.resolveB(ipOther, 0)
		if peer, err := a.Probe(testCtx(t), ToAddr("b:1")); err != nil || peer.Directory != "b" {
			t.Errorf("reached %q: %v", peer.Directory, err)
		}
	})
}

func TestNodeAtAFreedIPAddressIsNotTakenForTheMember(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		a, b := s.start("a", ipA), s.start("b", ipB)
		s.wantProbe("at first", a, nil)
		b.Stop()
		s.resolveB(noSuchHost, 0)
		unrelated := s.start("c", ipB)
		s.wantProbe("without a record", a, ErrUnreachable)
		if got := a.Warnings(); got != nil {
			t.Errorf("DNS is blamed: %q", got)
		}
		a.Stop()
		s.wantProbe("after a restart", s.start("a", ipA, func(c *Config) { c.KnownIPs = a.KnownIPs() }), ErrUnreachable)
		if unrelated.sought.Load() != nil {
			t.Error("the node at the freed address was taken for the member")
		}
	})
}

func TestOtherClusterAtAFreedIPAddressSeesNoConflict(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		otherCA, err := trust.SharedAuthority("other", "other")
		if err != nil {
			t.Fatal(err)
		}
		a, b := s.start("a", ipA), s.start("b", ipB)
		s.wantProbe("at first", a, nil)
		b.Stop()
		s.resolveB(noSuchHost, 0)
		for name, change := range map[string]func(*Config){
			"new":         func(c *Config) { c.ClusterID, c.Keys = "", nil },
			"initialized": func(c *Config) { c.ClusterID, c.Keys = "other", signed(t, otherCA, "c", time.Now()) },
		} {
			member := s.start("a", ipOther, func(c *Config) { c.KnownIPs = a.KnownIPs() })
			unrelated := s.start("c", ipB, change)
			s.wantProbe(name, member, ErrUnreachable)
			synctest.Wait()
			if m, found := unrelated.LastMisdial(); found {
				t.Errorf("the %s node has recorded %+v", name, m)
			}
			member.Stop()
			unrelated.Stop()
		}
	})
}

func TestSilentIPAddressDoesNotUseUpADial(t *testing.T) {
	for records, limit := range map[string]time.Duration{ipOther: lookupGrace, ipB + " " + ipOther: fallbackDelay + lookupGrace} {
		onSite(t, func(t *testing.T, s *site) {
			a, b := s.start("a", ipA), s.start("b", ipB)
			s.wantProbe("at first", a, nil)
			b.Stop()
			s.net.Change(s.hosts[ipA], s.hosts[ipB], func(l *memnet.Link) { l.Cut = true })
			s.start("b", ipOther)
			s.resolveB(records, 0)
			began := time.Now()
			_, err := a.Probe(testCtx(t), ToDirectory("b"))
			if took := time.Since(began); err != nil || took > limit {
				t.Errorf("with the records %s: %v after %v", records, err, took)
			}
		})
	}
}

func TestRefusalForExpiryEndsWithItsCause(t *testing.T) {
	for name, heal := range map[string]func(a, b *Cluster){
		"the listener checks again": func(a, _ *Cluster) { a.Recheck() },
		"the caller dials again": func(_, b *Cluster) {
			time.Sleep(redialAfter)
			_, _ = b.Call(context.Background(), ToDirectory("a"), "usual", nil) // the last refusal
		},
	} {
		onSite(t, func(t *testing.T, s *site) {
			system := synctest.NewClock()
			dates := date.New(system)
			confirm := func(offset time.Duration) {
				dates.Update(date.Survey{Voters: 1, Others: []date.Reading{{Time: time.Now().Add(offset), Boot: system.Boot()}}})
			}
			confirm(2 * trust.Lifetime)
			a, b := s.start("a", ipA, func(c *Config) { c.Date = dates }), s.start("b", ipB)
			s.wantCodes("expired", b, CodeNotMember, 0)
			confirm(0)
			heal(a, b)
			s.wantCodes(name, b, 0, 0)
		})
	}
}
