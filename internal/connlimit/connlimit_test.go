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
	"testing/synctest"
	"time"
)

// memListener is an in-memory net.Listener.
type port struct{ in chan net.Conn }

func (p *port) Accept() (net.Conn, error) {
	c, ok := <-p.in
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}
func (p *port) Close() error   { close(p.in); return nil }
func (p *port) Addr() net.Addr { return &net.TCPAddr{} }

type from struct {
	net.Conn
	ip string
}

func (f from) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(f.ip), Port: 1} }

// echoServer is an echo server behind a Limit.
type bench struct {
	t    *testing.T
	port *port
	ln   net.Listener
	*Limit
}

func newBench(t *testing.T, cfg Config) *bench {
	cfg.Log, cfg.Clients = slog.New(slog.DiscardHandler), "test"
	return benchOf(t, New(cfg), math.MaxInt)
}

// addEchoServer adds a listener with its own connection limit to l.
func benchOf(t *testing.T, l *Limit, most int) *bench {
	b := &bench{t: t, port: &port{make(chan net.Conn, 100)}, Limit: l}
	b.ln = b.BoundedListener(b.port, most)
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

func (b *bench) dial(ip string) net.Conn {
	client, server := net.Pipe()
	b.port.in <- from{server, ip}
	synctest.Wait()
	return client
}

// served reports whether the server echoes a byte on c.
func (b *bench) served(c net.Conn) bool {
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

func (b *bench) count(want int) {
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
		b := newBench(t, Config{Max: 10, PerIP: 100, Wait: true})
		talker := b.dial("10.0.0.1")
		if !b.served(talker) {
			t.Fatal("the first client was not served")
		}
		for range 50 {
			b.dial("10.0.0.2")
		}
		b.count(10)
		late := b.dial("10.0.0.1")
		if b.served(late) {
			t.Error("served although all slots are held by connections within their grace period")
		}
		time.Sleep(15 * defaultMute)
		if !b.served(late) || !b.served(talker) {
			t.Error("silent connections keep a client out")
		}
		b.count(10)
		_ = b.ln.Close()
		b.mu.Lock()
		for c := range b.all {
			_ = c.Conn.Close()
		}
		b.mu.Unlock()
		b.count(0)
	})
}

// With a short Config.Mute, an accept queue full of silent connections drains quickly.
func TestQueueOfSilentOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const places, mute = 10, 200 * time.Millisecond
		b := newBench(t, Config{Max: places, PerIP: 100_000, Wait: true, Mute: mute})
		begun := time.Now()
		for range 50 * places {
			_, server := net.Pipe()
			b.port.in <- from{server, "10.0.0.2"}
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
		b.count(0)
	})
}

// Connections that await a response do not count as idle.
func TestIdleConnectionsAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, Config{Max: 2, PerIP: 2})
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
		b.count(0)
	})
}

// Covers max.connections.per.ip and its overrides.
func TestLimitsByAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, Config{Max: 100, PerIP: 2, IPs: map[netip.Addr]int{netip.MustParseAddr("10.0.0.9"): 3, netip.MustParseAddr("::1"): 0}})
		var open []net.Conn
		for _, c := range []struct {
			ip   string
			most int
		}{{"10.0.0.1", 2}, {"10.0.0.9", 3}, {"::1", 0}, {"::ffff:10.0.0.8", 2}} {
			for i := range 5 {
				conn := b.dial(c.ip)
				if served := b.served(conn); served != (i < c.most) {
					t.Errorf("connection %d from %s: served is %t, %d are allowed", i+1, c.ip, served, c.most)
				} else if served {
					open = append(open, conn)
				}
			}
		}
		b.count(7)
		b.dial("10.0.0.7")
		b.dial("10.0.0.7")
		time.Sleep(defaultMute)
		if third := b.dial("10.0.0.7"); !b.served(third) { // evicts a silent connection
			t.Error("an address is kept out by its own silent connections")
		} else {
			open = append(open, third)
		}
		b.count(9)
		time.Sleep(defaultMute)
		if fourth := b.dial("10.0.0.7"); !b.served(fourth) {
			t.Error("an address is kept out by its own silent connections")
		} else {
			open = append(open, fourth)
		}
		b.count(9)
		_ = open[0].Close()
		b.count(8)
		if again := b.dial("10.0.0.1"); !b.served(again) {
			t.Error("the slot of a closed connection was not released")
		} else {
			open = append(open, again)
		}
		for _, c := range open {
			_ = c.Close()
		}
		b.count(0)
		_ = b.ln.Close()
	})
}

// An incomplete request does not count as activity, whether it is the first or a later one.
func TestPartialRequestsDoNotPreventEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Config{Max: 1, PerIP: 1, Asks: true, Log: slog.New(slog.DiscardHandler), Clients: "test"})
		ln := l.Listener(&port{}).(*listener)
		enter := func() *conn {
			client, server := net.Pipe()
			go func() { _, _ = client.Write([]byte("x")) }()
			c := l.admit(from{server, "10.0.0.1"}, ln)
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
		b := newBench(t, Config{Max: 64, PerIP: 32, Few: 4, Wait: true})
		defer b.ln.Close()
		for _, stranger := range []struct {
			ip   string
			gets int
		}{{"10.0.0.2", 32}, {"10.0.0.3", 16}, {"10.0.0.4", 8}, {"10.0.0.1", 4}, {"10.0.0.5", 4}} {
			got := 0
			for range 40 {
				c := b.dial(stranger.ip)
				defer c.Close()
				if b.served(c) {
					got++
				} else if !closed(c) {
					t.Fatalf("a connection from %s is blocking the accept queue", stranger.ip)
				}
			}
			if got != stranger.gets {
				t.Errorf("%s has %d slots, want %d", stranger.ip, got, stranger.gets)
			}
		}
	})
}

// fill dials until a client is refused, and returns the admitted connections.
func (b *bench) crowd() (all []net.Conn) {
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
func TestListenersLeavePlacesForEachOther(t *testing.T) {
	const none = math.MaxInt
	for _, c := range []struct{ most, want []int }{
		{[]int{none}, []int{24}}, {[]int{none, none}, []int{18, 6}}, {[]int{none, none, none}, []int{16, 4, 4}},
		{[]int{3, none}, []int{3, 21}}, {[]int{none, 2}, []int{22, 2}}, {[]int{0, none}, []int{0, 24}},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := New(Config{Max: 24, PerIP: 100, Log: slog.New(slog.DiscardHandler)})
			var benches []*bench
			for _, most := range c.most {
				benches = append(benches, benchOf(t, l, most))
			}
			for range 2 { // the second round checks that the slots were released
				var all []net.Conn
				for i, b := range benches {
					got := b.crowd()
					if all = append(all, got...); len(got) != c.want[i] {
						t.Errorf("bounds %v: listener %d has %d connections, want %d", c.most, i, len(got), c.want[i])
					}
				}
				for _, c := range all {
					_ = c.Close()
				}
				benches[0].count(0)
			}
			for _, b := range benches {
				_ = b.ln.Close()
			}
		})
	}
}

// A connection is evicted only if the new one may use its slot.
func TestNoUselessEvictions(t *testing.T) {
	for _, most := range []int{math.MaxInt, 2} { // limited by the other listener's reservation, then by its own limit
		synctest.Test(t, func(t *testing.T) {
			l := New(Config{Max: 8, PerIP: 100, Log: slog.New(slog.DiscardHandler)})
			open, other := benchOf(t, l, most), benchOf(t, l, math.MaxInt)
			silent, idle := other.dial("10.0.0.2"), other.dial("10.0.0.2")
			other.served(idle)
			time.Sleep(time.Second)
			all := open.crowd()
			time.Sleep(2 * defaultIdle)
			late := open.dial("10.0.0.1")
			if !open.served(late) || closed(silent) || closed(idle) {
				t.Errorf("limit %d: want an idle connection of the same listener to be evicted", most)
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
func TestOneAddressDoesNotHoldUpTheLine(t *testing.T) {
	for _, ip := range []string{"10.0.0.1", "10.0.0.2"} { // the second is a neighbour behind the same NAT
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, Config{Max: 10, PerIP: 1000, Wait: true})
			defer b.ln.Close()
			begun := time.Now()
			for range 200 {
				client, server := net.Pipe()
				defer client.Close()
				b.port.in <- from{server, "10.0.0.2"}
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
			b := newBench(t, Config{Max: 10, PerIP: 1000, Wait: true})
			defer b.ln.Close()
			for range silent {
				defer b.dial("10.0.0.2").Close()
			}
			time.Sleep(pause)
			var wg sync.WaitGroup
			for i := range 60 {
				c, server := net.Pipe()
				placed := make(chan struct{})
				b.port.in <- from{firstRead{server, sync.OnceFunc(func() { close(placed) })}, "10.0.0.2"}
				wg.Go(func() {
					defer c.Close()
					<-placed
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
	tell func()
}

func (c firstRead) Read(b []byte) (int, error) {
	c.tell()
	return c.Conn.Read(b)
}
