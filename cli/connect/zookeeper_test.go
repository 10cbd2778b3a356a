package connect

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAnonymousDialKeepsTLSWithoutCredentials(t *testing.T) {
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "client certificates: ", len(r.TLS.PeerCertificates))
	}))
	srv.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	srv.StartTLS()
	defer srv.Close()
	who := Account{user: "alice", TLS: &tls.Config{RootCAs: x509.NewCertPool(), Certificates: srv.TLS.Certificates}}
	who.TLS.RootCAs.AddCert(srv.Certificate())
	conn, err := who.DialAnonymous(t.Context(), srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	if got, err := io.ReadAll(conn); !strings.HasSuffix(string(got), "client certificates: 0") {
		t.Errorf("%q, %v", got, err)
	}
	if len(who.TLS.Certificates) == 0 {
		t.Error("the authenticated account lost its certificate")
	}
}
