package connect

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http/httptest"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestLocalhostFindsTheOneBoundAddress(t *testing.T) {
	port := testtool.FreePort(t)
	for _, c := range []struct {
		host  string
		found bool
	}{{"127.0.1.1", true}, {"127.0.1.2", false}} { // the second listener makes localhost ambiguous
		l, err := net.Listen("tcp", net.JoinHostPort(c.host, fmt.Sprint(port)))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		conn, err := NetworkOf(t.Context()).Dial(t.Context(), fmt.Sprint("localhost:", port))
		if err == nil {
			conn.Close()
		}
		if (err == nil) != c.found {
			t.Errorf("after listening on %s: %v", c.host, err)
		}
	}
}

func TestLocalhostNeedsATrustedCertificateOfThisMachine(t *testing.T) {
	server := httptest.NewTLSServer(nil) // its certificate is for example.com
	defer server.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(server.Certificate())
	for _, c := range []struct {
		host, machine string
		roots         *x509.CertPool
		accepted      bool
	}{
		{"localhost", "example.com.", trusted, true},
		{"localhost", "example.org", trusted, false},
		{"localhost", "", trusted, false},
		{"localhost", "example.com", x509.NewCertPool(), false},
		{"kafka2", "example.com", trusted, false},
	} {
		config := tlsFor(c.host, &tls.Config{RootCAs: c.roots, ServerName: c.host}, func() []string { return []string{c.machine} })
		conn, err := tls.Dial("tcp", server.Listener.Addr().String(), config)
		if err == nil {
			conn.Close()
		}
		if (err == nil) != c.accepted {
			t.Errorf("%s on %q: %v", c.host, c.machine, err)
		}
	}
}
