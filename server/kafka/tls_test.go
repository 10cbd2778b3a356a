package kafka

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// tlsListener describes a listener with a self-signed certificate. It sends no session tickets,
// which can block the handshake on an unbuffered pipe.
func tlsListener() Listener {
	web := httptest.NewTLSServer(nil) // for its certificate
	defer web.Close()
	return Listener{Name: "SSL", TLS: &tls.Config{Certificates: web.TLS.Certificates, SessionTicketsDisabled: true}}
}

// listenTLS opens a second listener, with TLS.
func (f *fixture) listenTLS(t *testing.T) (addr string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = f.Serve(ln, tlsListener()) }()
	return ln.Addr().String()
}

func dialTLS(t *testing.T, addr string) *client {
	t.Helper()
	c, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return &client{t: t, c: c, in: bufio.NewReader(c)}
}

// Over TLS, a slow reader receives a large response intact.
func TestSlowTLSReader(t *testing.T) {
	listener := tlsListener()
	synctest.Test(t, func(t *testing.T) { slowTLSReader(t, listener) })
}

func slowTLSReader(t *testing.T, listener Listener) {
	f := startInMemory(t, func(c *Config) { c.WriteTimeout = 2 * time.Second })
	f.fill(t, 8)
	slow := &client{t: t, c: tls.Client(f.pipe(t, listener), &tls.Config{InsecureSkipVerify: true})}
	slow.send(fetchAll())
	begun := time.Now()
	slow.in = bufio.NewReaderSize(slowConn{slow.c}, 64<<10)
	if got := slow.receive(fetchAll()).(*kmsg.FetchResponse); len(got.Topics[0].Partitions[0].RecordBatches) < 4<<20 {
		t.Errorf("%d bytes", len(got.Topics[0].Partitions[0].RecordBatches))
	}
	if time.Since(begun) < 2*time.Second {
		t.Error("the read did not outlast StallTimeout")
	}
	for range 5 { // the connection is still usable
		if got := roundTrip[*kmsg.MetadataResponse](slow, kmsg.NewPtrMetadataRequest()); len(got.Brokers) != 1 {
			t.Fatalf("%+v", got)
		}
	}
}

// Over TLS, a stalled reader is disconnected. A TLS or plaintext client on the wrong kind of listener
// is logged with the remedy.
func TestTLSClients(t *testing.T) {
	f := start(t, func(c *Config) { c.SendBuffer, c.WriteTimeout = 16<<10, 2*time.Second })
	f.fill(t, 8)
	addr := f.listenTLS(t)
	mute := dialTLS(t, addr)
	// More than the sockets hold, in one write, so that the disconnect cannot come between requests.
	mute.write(bytes.Repeat(frameOf(fetchAll(), 1), 10))
	log := ""
	logged := func(what string) {
		t.Helper()
		waitFor(t, func() bool { log += strings.Join(f.logs.take(), "\n"); return strings.Contains(log, what) })
	}
	logged("has not read its responses")
	if _, err := tls.Dial("tcp", f.addr, &tls.Config{InsecureSkipVerify: true}); err == nil {
		t.Error("a plain listener speaks TLS")
	}
	logged("security.protocol=PLAINTEXT")
	f.addr = addr
	f.dial(t).send(kmsg.NewPtrApiVersionsRequest())
	logged("security.protocol=SSL")
	waitFor(t, f.unsentIsFree)
}

// slowConn delays each read.
type slowConn struct{ net.Conn }

func (s slowConn) Read(b []byte) (int, error) {
	time.Sleep(10 * time.Millisecond) // simulates a slow client
	return s.Conn.Read(b)
}
