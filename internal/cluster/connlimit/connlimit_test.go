package connlimit

import (
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// memListener is an in-memory net.Listener.
type memListener struct{ in chan net.Conn }

func (p *memListener) Accept() (net.Conn, error) {
	c, ok := <-p.in
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}
func (p *memListener) Close() error   { close(p.in); return nil }
func (p *memListener) Addr() net.Addr { return &net.TCPAddr{} }

type connFrom struct {
	net.Conn
	ip string
}

func (f connFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(f.ip), Port: 1} }

// echoServer is an echo server behind a Limit.
type echoServer struct {
	t           *testing.T
	memListener *memListener
	ln          net.Listener
	*Limit
}

func newEchoServer(t *testing.T, cfg Config) *echoServer {
	cfg.Log, cfg.Clients = slog.New(slog.DiscardHandler), "test"
	return addEchoServer(t, New(cfg), math.MaxInt)
}

// addEchoServer adds a listener with its own connection limit to l.
func addEchoServer(t *testing.T, l *Limit, limit int) *echoServer {
	b := &echoServer{t: t, memListener: &memListener{make(chan net.Conn, 100)}, Limit: l}
	b.ln = b.BoundedListener(b.memListener, limit)
	go func() {
		for {
			c, err := b.ln.Accept()
			if err != nil {
				return
			}
			go func() {
				_, _ = io.Copy(c, c)
				_ = c.Close()
			}()
		}
	}()
	return b
}

func (b *echoServer) dial(ip string) net.Conn {
	client, server := net.Pipe()
	b.memListener.in <- connFrom{server, ip}
	synctest.Wait()
	return client
}

// served reports whether the server echoes a byte on c.
func (b *echoServer) served(c net.Conn) bool {
	_ = c.SetDeadline(time.Now().Add(time.Millisecond))
	if _, err := c.Write([]byte("x")); err != nil {
		return false
	}
	_, err := io.ReadFull(c, make([]byte, 1))
	return err == nil
}

// closed reports whether the server has closed c.
func closed(c net.Conn) bool {
	_ = c.SetReadDeadline(time.Now().Add(time.Millisecond))
	_, err := c.Read(make([]byte, 1))
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe)
}

func (b *echoServer) expectOpen(want int) {
	b.t.Helper()
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	sum := 0
	for _, n := range b.byIP {
		sum += n
	}
	if len(b.all) != want || sum != want || b.mute.Len() > want {
		b.t.Errorf("%d connections, %d by address, %d silent; want %d", len(b.all), sum, b.mute.Len(), want)
	}
}

// Clients that send nothing cannot lock others out, and active ones keep their slots.
func TestMuteConnectionsAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEchoServer(t, Config{Max: 10, PerIP: 100, Wait: true})
		active := b.dial("10.0.0.1")
		if !b.served(active) {
			t.Fatal("the first client was not served")
		}
		for range 50 {
			b.dial("10.0.0.2")
		}
		b.expectOpen(10)
		late := b.dial("10.0.0.1")
		if b.served(late) {
			t.Error("served although all slots are held by connections within their grace period")
		}
		time.Sleep(15 * defaultMute)
		if !b.served(late) || !b.served(active) {
			t.Error("silent connections keep a client out")
		}
		b.expectOpen(10)
		_ = b.ln.Close()
		b.mu.Lock()
		for c := range b.all {
			_ = c.Conn.Close()
		}
		b.mu.Unlock()
		b.expectOpen(0)
	})
}

// With a short Config.Mute, an accept queue full of silent connections drains quickly.
func TestQueueOfSilentConnectionsDrains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slots, mute = 10, 200 * time.Millisecond
		b := newEchoServer(t, Config{Max: slots, PerIP: 100_000, Wait: true, Mute: mute})
		begun := time.Now()
		for range 50 * slots {
			_, server := net.Pipe()
			b.memListener.in <- connFrom{server, "10.0.0.2"}
		}
		late := b.dial("10.0.0.1")
		_ = late.SetDeadline(begun.Add(time.Hour))
		if _, err := late.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		if waited := time.Since(begun); waited > 50*(mute+pollInterval) {
			t.Errorf("served after %v", waited)
		}
		_ = b.ln.Close()
		_ = late.Close()
		b.mu.Lock()
		for c := range b.all {
			_ = c.Conn.Close()
		}
		b.mu.Unlock()
		b.expectOpen(0)
	})
}

// Connections that await a response do not count as idle.
func TestIdleConnectionsAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEchoServer(t, Config{Max: 2, PerIP: 2})
		idle, waits := b.dial("10.0.0.1"), b.dial("10.0.0.1")
		if !b.served(idle) || !b.served(waits) {
			t.Fatal("not served")
		}
		if c := b.dial("10.0.0.2"); !closed(c) {
			t.Error("a connection above the limit was admitted")
		}
		time.Sleep(time.Millisecond)
		_ = waits.SetDeadline(time.Time{})
		_, _ = waits.Write([]byte("x")) // the response is never read, so it stays outstanding
		time.Sleep(defaultIdle + pollInterval)
		if c := b.dial("10.0.0.2"); !b.served(c) || !closed(idle) {
			t.Error("an idle connection keeps a client out")
		}
		if closed(waits) {
			t.Error("a connection with an outstanding response was evicted")
		}
		_, _ = io.Copy(io.Discard, idle)
		_ = b.ln.Close()
		b.mu.Lock()
		for c := range b.all {
			_ = c.Conn.Close()
		}
		b.mu.Unlock()
		b.expectOpen(0)
	})
}

// Covers max.connections.per.ip and its overrides.
func TestLimitsByAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEchoServer(t, Config{Max: 100, PerIP: 2, IPs: map[netip.Addr]int{netip.MustParseAddr("10.0.0.9"): 3, netip.MustParseAddr("::1"): 0}})
		var open []net.Conn
		for _, c := range []struct {
			ip    string
			limit int
		}{{"10.0.0.1", 2}, {"10.0.0.9", 3}, {"::1", 0}, {"::ffff:10.0.0.8", 2}} {
			for i := range 5 {
				conn := b.dial(c.ip)
				if served := b.served(conn); served != (i < c.limit) {
					t.Errorf("connection %d from %s: served is %t, %d are allowed", i+1, c.ip, served, c.limit)
				} else if served {
					open = append(open, conn)
				}
			}
		}
		b.expectOpen(7)
		b.dial("10.0.0.7")
		b.dial("10.0.0.7")
		time.Sleep(defaultMute)
		if third := b.dial("10.0.0.7"); !b.served(third) { // evicts a silent connection
			t.Error("an address is kept out by its own silent connections")
		} else {
			open = append(open, third)
		}
		b.expectOpen(9)
		time.Sleep(defaultMute)
		if fourth := b.dial("10.0.0.7"); !b.served(fourth) {
			t.Error("an address is kept out by its own silent connections")
		} else {
			open = append(open, fourth)
		}
		b.expectOpen(9)
		_ = open[0].Close()
		b.expectOpen(8)
		if again := b.dial("10.0.0.1"); !b.served(again) {
			t.Error("the slot of a closed connection was not released")
		} else {
			open = append(open, again)
		}
		for _, c := range open {
			_ = c.Close()
		}
		b.expectOpen(0)
		_ = b.ln.Close()
	})
}

// An incomplete request does not count as activity, whether it is the first or a later one.
func TestPartialRequestsDoNotPreventEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Config{Max: 1, PerIP: 1, Asks: true, Log: slog.New(slog.DiscardHandler), Clients: "test"})
		ln := l.Listener(&memListener{}).(*listener)
		enter := func() *conn {
			client, server := net.Pipe()
			go func() { _, _ = client.Write([]byte("x")) }()
			c := l.admit(connFrom{server, "10.0.0.1"}, ln)
			if c == nil {
				_ = server.Close()
				return nil
			}
			_, _ = c.Read(make([]byte, 1))
			return c
		}
		if enter() == nil || enter() != nil {
			t.Fatal("want exactly one connection admitted")
		}
		time.Sleep(defaultMute)
		c := enter()
		if c == nil {
			t.Fatal("a partial request prevented eviction")
		}
		c.Asked()
		time.Sleep(defaultMute)
		if enter() != nil {
			t.Error("a connection was evicted after a complete request")
		}
		_ = c.Close()
	})
}

// A few addresses with many active connections fill neither all slots nor the accept queue.
func TestSeveralAddressesLeaveFreeSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEchoServer(t, Config{Max: 64, PerIP: 32, Few: 4, Wait: true})
		defer b.ln.Close()
		for _, host := range []struct {
			ip   string
			gets int
		}{{"10.0.0.2", 32}, {"10.0.0.3", 16}, {"10.0.0.4", 8}, {"10.0.0.1", 4}, {"10.0.0.5", 4}} {
			got := 0
			for range 40 {
				c := b.dial(host.ip)
				defer c.Close()
				if b.served(c) {
					got++
				} else if !closed(c) {
					t.Fatalf("a connection from %s is blocking the accept queue", host.ip)
				}
			}
			if got != host.gets {
				t.Errorf("%s has %d slots, want %d", host.ip, got, host.gets)
			}
		}
	})
}

// fill dials until a client is refused, and returns the admitted connections.
func (b *echoServer) fill() (all []net.Conn) {
	for {
		c := b.dial("10.0.0.1")
		if !b.served(c) {
			_ = c.Close()
			return all
		}
		all = append(all, c)
	}
}

// Each listener has reserved slots, and may have its own limit.
func TestListenersHaveReservedSlots(t *testing.T) {
	const none = math.MaxInt
	for _, c := range []struct{ limit, want []int }{
		{[]int{none}, []int{24}}, {[]int{none, none}, []int{18, 6}}, {[]int{none, none, none}, []int{16, 4, 4}},
		{[]int{3, none}, []int{3, 21}}, {[]int{none, 2}, []int{22, 2}}, {[]int{0, none}, []int{0, 24}},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := New(Config{Max: 24, PerIP: 100, Log: slog.New(slog.DiscardHandler)})
			var servers []*echoServer
			for _, limit := range c.limit {
				servers = append(servers, addEchoServer(t, l, limit))
			}
			for range 2 { // the second round checks that the slots were released
				var all []net.Conn
				for i, b := range servers {
					got := b.fill()
					all = append(all, got...)
					if len(got) != c.want[i] {
						t.Errorf("bounds %v: listener %d has %d connections, want %d", c.limit, i, len(got), c.want[i])
					}
				}
				for _, c := range all {
					_ = c.Close()
				}
				servers[0].expectOpen(0)
			}
			for _, b := range servers {
				_ = b.ln.Close()
			}
		})
	}
}

// A connection is evicted only if the new one may use its slot.
func TestNoUselessEvictions(t *testing.T) {
	for _, limit := range []int{math.MaxInt, 2} { // limited by the other listener's reservation, then by its own limit
		synctest.Test(t, func(t *testing.T) {
			l := New(Config{Max: 8, PerIP: 100, Log: slog.New(slog.DiscardHandler)})
			open, other := addEchoServer(t, l, limit), addEchoServer(t, l, math.MaxInt)
			silent, idle := other.dial("10.0.0.2"), other.dial("10.0.0.2")
			other.served(idle)
			time.Sleep(time.Second)
			all := open.fill()
			time.Sleep(2 * defaultIdle)
			late := open.dial("10.0.0.1")
			if !open.served(late) || closed(silent) || closed(idle) {
				t.Errorf("limit %d: want an idle connection of the same listener to be evicted", limit)
			}
			for _, c := range append(all, silent, idle, late) {
				_ = c.Close()
			}
			_, _ = open.ln.Close(), other.ln.Close()
		})
	}
}

// Queued silent connections from one address must not each get the full grace period, which would
// delay every client behind them.
func TestOneAddressCannotBlockTheAcceptQueue(t *testing.T) {
	for _, ip := range []string{"10.0.0.1", "10.0.0.2"} { // the second is a neighbour behind the same NAT
		synctest.Test(t, func(t *testing.T) {
			b := newEchoServer(t, Config{Max: 10, PerIP: 1000, Wait: true})
			defer b.ln.Close()
			begun := time.Now()
			for range 200 {
				client, server := net.Pipe()
				defer client.Close()
				b.memListener.in <- connFrom{server, "10.0.0.2"}
			}
			late := b.dial(ip)
			defer late.Close()
			if _, err := late.Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
			if waited := time.Since(begun); waited > 4*defaultMute {
				t.Errorf("%s is served after %v", ip, waited)
			}
		})
	}
}

// Slow clients keep the full grace period if their address had only a few silent connections, or
// had many a while ago.
func TestSlowClientsOfOneAddressKeepTheirSlots(t *testing.T) {
	for silent, pause := range map[int]time.Duration{5: 0, 50: time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			b := newEchoServer(t, Config{Max: 10, PerIP: 1000, Wait: true})
			defer b.ln.Close()
			for range silent {
				defer b.dial("10.0.0.2").Close()
			}
			time.Sleep(pause)
			var wg sync.WaitGroup
			for i := range 60 {
				c, server := net.Pipe()
				admitted := make(chan struct{})
				b.memListener.in <- connFrom{firstRead{server, sync.OnceFunc(func() { close(admitted) })}, "10.0.0.2"}
				wg.Go(func() {
					defer c.Close()
					<-admitted
					time.Sleep(defaultMute / 2)
					if !b.served(c) {
						t.Errorf("after %d silent connections, client %d was evicted", silent, i)
					}
				})
			}
			wg.Wait()
		})
	}
}

// firstRead signals that the server reads from a connection, and so has admitted it.
type firstRead struct {
	net.Conn
	onRead func()
}

func (c firstRead) Read(b []byte) (int, error) {
	c.onRead()
	return c.Conn.Read(b)
}
