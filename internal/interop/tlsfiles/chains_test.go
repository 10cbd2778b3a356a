package tlsfiles

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"log/slog"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"
)

// intermediate returns a new CA signed by a.
func (a *authority) intermediate(name string) *authority {
	b := &authority{t: a.t}
	b.cert, b.key = a.sign(name, true)
	return b
}

func clientChain(key *ecdsa.PrivateKey, certs ...*x509.Certificate) tls.Certificate {
	own := tls.Certificate{PrivateKey: key}
	for _, c := range certs {
		own.Certificate = append(own.Certificate, c.Raw)
	}
	return own
}

// mutualTLSConfig returns a server configuration that requires client certificates issued by a.
func (a *authority) mutualTLSConfig() Config {
	c := a.stores("broker")["PEM in the configuration"]
	c.ClientAuth = "required"
	return c
}

// connect performs one handshake. It returns whether the session was resumed, and the server's error.
func connect(t *testing.T, server *tls.Config, own tls.Certificate, version uint16, sessions tls.ClientSessionCache) (resumed bool, err error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0") // an unbuffered pipe would deadlock when both ends write
	must(t, err)
	defer ln.Close()
	b, err := net.Dial("tcp", ln.Addr().String())
	must(t, err)
	a, err := ln.Accept()
	must(t, err)
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		c := tls.Client(b, &tls.Config{InsecureSkipVerify: true, ServerName: "broker", MaxVersion: version, ClientSessionCache: sessions,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }})
		_, _ = io.Copy(io.Discard, c)
		b.Close()
	}()
	s := tls.Server(a, server)
	err = s.Handshake()
	_ = a.(*net.TCPConn).CloseWrite()
	<-gone
	a.Close()
	return s.ConnectionState().DidResume, err
}

func TestClientCertificateChains(t *testing.T) {
	root := newAuthority(t)
	upper := root.intermediate("upper")
	lower := upper.intermediate("lower")
	cert, key := lower.sign("client", false)
	root.lifetime = -time.Minute
	late := root.intermediate("late")
	root.lifetime = 0
	expiredCALeaf, lateKey := late.sign("client", false)
	forged := newAuthority(t).intermediate("upper") // by an authority of the same name
	forgedCALeaf, forgedKey := forged.sign("client", false)
	clientSignedLeaf, clientsKey := (&authority{t: t, cert: cert, key: key}).sign("admin", false)
	raw, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: cert.NotAfter,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}, root.cert, key.Public(), root.key)
	must(t, err)
	server, err := Server(root.mutualTLSConfig(), slog.New(slog.DiscardHandler))
	must(t, err)
	for _, tt := range []struct {
		name    string
		own     tls.Certificate
		refused string
	}{
		{"in order", clientChain(key, cert, lower.cert, upper.cert), ""},
		{"reordered, with extra certificates", clientChain(key, cert, root.cert, forged.cert, upper.cert, upper.cert, lower.cert), ""},
		{"missing intermediate", clientChain(key, cert, lower.cert), "unknown authority"},
		{"expired intermediate", clientChain(lateKey, expiredCALeaf, late.cert), "expired"},
		{"forged intermediate", clientChain(forgedKey, forgedCALeaf, forged.cert, upper.cert), "unknown authority"},
		{"signed by a client", clientChain(clientsKey, clientSignedLeaf, cert, lower.cert, upper.cert), "unknown authority"},
		{"server-only key usage", tls.Certificate{PrivateKey: key, Certificate: [][]byte{raw}}, "key usage"},
		{"wrong private key", clientChain(lateKey, cert, lower.cert, upper.cert), "invalid signature"},
	} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			if _, err := connect(t, server, tt.own, version, nil); (err == nil) != (tt.refused == "") || err != nil && !strings.Contains(err.Error(), tt.refused) {
				t.Errorf("%s, %s: %v", tt.name, tls.VersionName(version), err)
			}
		}
	}
}

// A session can be resumed only while its certificates are still valid and trusted.
func TestResumedSessions(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		first, second := newAuthority(t), newAuthority(t)
		first.lifetime = 30 * time.Minute
		between := first.intermediate("between")
		first.lifetime = 0
		cert, key := between.sign("client", false)
		own, sessions := clientChain(key, cert, between.cert), tls.NewLRUClientSessionCache(1)
		files, err := first.mutualTLSConfig().server()
		must(t, err)
		server := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return files, nil }}
		expect := func(when string, resumes bool) {
			t.Helper()
			if resumed, err := connect(t, server, own, version, sessions); err != nil || resumed != resumes {
				t.Errorf("%s, %s: resumed %v, %v", tls.VersionName(version), when, resumed, err)
			}
		}
		expect("first connection", false)
		expect("second connection", true)
		files.Time = func() time.Time { return time.Now().Add(45 * time.Minute) }
		if _, err := connect(t, server, own, version, sessions); err == nil {
			t.Errorf("%s: accepted after the intermediate CA expired", tls.VersionName(version))
		}
		files.Time, sessions = nil, tls.NewLRUClientSessionCache(1)
		expect("with an empty session cache", false)
		files, err = second.mutualTLSConfig().server()
		must(t, err)
		cert, key = second.sign("client", false)
		own = clientChain(key, cert)
		expect("after both sides changed their CA", false)
	}
}

// Five untrusted certificates that sign each other could force a hundred signature checks with keys
// that the client chose. Allocations serve as a measure of the work.
func TestUntrustedChainsCostBoundedWork(t *testing.T) {
	server, err := Server(newAuthority(t).mutualTLSConfig(), slog.New(slog.DiscardHandler))
	must(t, err)
	key := newAuthority(t).key
	work := func(issuer string) float64 {
		own := tls.Certificate{PrivateKey: key}
		for i := range 6 {
			c := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "stranger"}, DNSNames: []string{strings.Repeat("n", i+1)},
				NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
			raw, err := x509.CreateCertificate(rand.Reader, c, &x509.Certificate{Subject: pkix.Name{CommonName: issuer}}, key.Public(), key)
			must(t, err)
			own.Certificate = append(own.Certificate, raw)
		}
		return testing.AllocsPerRun(3, func() {
			if _, err := connect(t, server, own, tls.VersionTLS13, nil); err == nil {
				t.Error("an untrusted client was accepted")
			}
		})
	}
	if unrelatedAllocs, crossSignedAllocs := work("nobody"), work("stranger"); crossSignedAllocs > 1.3*unrelatedAllocs {
		t.Errorf("%v allocations for unrelated certificates, %v for cross-signed ones", unrelatedAllocs, crossSignedAllocs)
	}
}
