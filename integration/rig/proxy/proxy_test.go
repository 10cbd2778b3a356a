package proxy

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// echo starts an echo server "b" behind a Network, and returns a connection to it from "a".
func echo(t *testing.T) (*Network, net.Conn, *bufio.Reader) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() { _, _ = io.Copy(c, c); c.Close() }()
		}
	}()
	n := New()
	addr, err := n.Add("test", "b", l.Addr().String(), Always("a"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close(); l.Close(); <-done })
	c := dial(t, addr)
	return n, c, bufio.NewReader(c)
}

func dial(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func sendLine(t *testing.T, c net.Conn, line string) {
	t.Helper()
	if _, err := io.WriteString(c, line+"\n"); err != nil {
		t.Fatal(err)
	}
}

// expectLine fails unless the next line is want.
func expectLine(t *testing.T, c net.Conn, r *bufio.Reader, want string) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	if got, err := r.ReadString('\n'); err != nil || got != want+"\n" {
		t.Fatalf("read %q, %v; want %q", got, err, want)
	}
}

func expectNoData(t *testing.T, c net.Conn, r *bufio.Reader) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if got, err := r.Peek(1); !isTimeout(err) {
		t.Fatalf("read %q, %v; want nothing", got, err)
	}
}

func isTimeout(err error) bool {
	var ne net.Error
	return errors.As(err, &ne) && ne.Timeout()
}

func TestCutHoldsOneDirectionAndHealDelivers(t *testing.T) {
	for _, c := range []struct{ from, to string }{{"a", "b"}, {"b", "a"}} {
		n, conn, r := echo(t)
		sendLine(t, conn, "before")
		expectLine(t, conn, r, "before")
		n.Cut(c.to+"x", c.from)
		n.Cut(c.from, c.to)
		sendLine(t, conn, "held")
		expectNoData(t, conn, r)
		sendLine(t, conn, "and this")
		n.Restore(c.from, c.to)
		expectLine(t, conn, r, "held")
		expectLine(t, conn, r, "and this")
	}
}

func TestDelayIsLatencyNotLessBandwidth(t *testing.T) {
	n, conn, r := echo(t)
	const delay = 200 * time.Millisecond
	n.Delay("a", "b", delay)
	start := time.Now()
	for range 50 { // 10 s if the delays added up
		sendLine(t, conn, strings.Repeat("x", 1000))
		time.Sleep(time.Millisecond)
	}
	for range 50 {
		expectLine(t, conn, r, strings.Repeat("x", 1000))
	}
	if took := time.Since(start); took < delay || took > 45*delay {
		t.Errorf("50 lines took %v with a delay of %v", took, delay)
	}
}

func TestDownRefusesAndUpServesTheSameAddress(t *testing.T) {
	n, conn, r := echo(t)
	addr := conn.RemoteAddr().String()
	sendLine(t, conn, "x")
	expectLine(t, conn, r, "x")
	n.Cut("a", "b") // undelivered data must not keep the connection open
	sendLine(t, conn, "held")
	n.Down("b")
	_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := r.ReadByte(); err == nil || isTimeout(err) {
		t.Fatalf("the connection is still open after Down: %v", err)
	}
	if c, err := net.Dial("tcp", addr); err == nil {
		c.Close()
		t.Fatal("a connection was accepted after Down")
	}
	n.Heal()
	if err := n.Up("b"); err != nil {
		t.Fatal(err)
	}
	again := dial(t, addr)
	sendLine(t, again, "hello")
	expectLine(t, again, bufio.NewReader(again), "hello")
}

func TestHalfCloseIsPassedOn(t *testing.T) {
	_, conn, r := echo(t)
	sendLine(t, conn, "last words")
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	expectLine(t, conn, r, "last words")
	if _, err := r.ReadByte(); !errors.Is(err, io.EOF) {
		t.Fatalf("after the half close: %v, want EOF", err)
	}
}

func TestResetClosesTheLinksOfTwoEnds(t *testing.T) {
	n, conn, r := echo(t)
	sendLine(t, conn, "x")
	expectLine(t, conn, r, "x")
	n.Reset("a", "c")
	sendLine(t, conn, "y")
	expectLine(t, conn, r, "y")
	n.Reset("b", "a")
	_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := r.ReadByte(); err == nil || isTimeout(err) {
		t.Fatalf("after the reset: %v", err)
	}
}

func TestClusterPeer(t *testing.T) {
	identify := ClusterPeer(map[string]string{"dirA": "a"})
	hello := func(directory string) []byte {
		body := "\x00\x04dirB\x00\x02id" + "\x00" + string(rune(len(directory))) + directory + "rest"
		return append([]byte{'R', 'b', 'n', 'b', 1, 0, byte(len(body))}, body...)
	}
	if name, err := identify(bytes.NewReader(hello("dirA"))); name != "a" || err != nil {
		t.Errorf("identify = %q, %v; want a", name, err)
	}
	secure := func(directory string) io.Reader {
		x, y := net.Pipe()
		t.Cleanup(func() { y.Close() })
		go tls.Client(x, &tls.Config{ServerName: directory, InsecureSkipVerify: true}).Handshake()
		return y
	}
	if name, err := identify(secure("dirA")); name != "a" || err != nil {
		t.Errorf("identify = %q, %v with TLS; want a", name, err)
	}
	if name, err := identify(secure(Successor(Successor("dirA")))); name != "a" || err != nil {
		t.Errorf("identify = %q, %v for a's replacement directory; want a", name, err)
	}
	if name, err := identify(secure("dirC")); err == nil {
		t.Errorf("an unknown directory with TLS is identified as %q", name)
	}
	for _, bad := range [][]byte{nil, []byte("GET / HT"), hello("dirC"), hello("dirA")[:12], {'R', 'b', 'n', 'b', 1, 0, 1, 0}} {
		if name, err := identify(bytes.NewReader(bad)); err == nil {
			t.Errorf("%q is identified as %q", bad, name)
		}
	}
}
