package tlsfiles

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"reflect"
	"testing"
	"time"
)

// rsaServer returns a configuration with an RSA key, which the suites with RSA key exchange need.
func rsaServer(t *testing.T) Config {
	key, err := rsa.GenerateKey(rand.Reader, minRSABits)
	must(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	return Config{KeyStore: Store{PEM: block("CERTIFICATE", cert) + block("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key))}}
}

// negotiate returns the version on which a client agrees with the server, or 0. The client offers every version
// up to highest.
func negotiate(t *testing.T, c Config, highest uint16, suites ...uint16) uint16 {
	server, err := Server(c, slog.New(slog.DiscardHandler))
	must(t, err)
	ours, theirs := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer ours.Close()
		_ = tls.Server(ours, server).Handshake() // the client sees a failure too
	}()
	client := tls.Client(theirs, &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS10, MaxVersion: highest, CipherSuites: suites})
	err = client.Handshake()
	theirs.Close()
	<-done
	if err != nil {
		return 0
	}
	return client.ConnectionState().Version
}

func TestOnlyListedVersionsAreNegotiated(t *testing.T) {
	const v10, v11, v12, v13 = tls.VersionTLS10, tls.VersionTLS11, tls.VersionTLS12, tls.VersionTLS13
	server := rsaServer(t)
	for _, c := range []struct {
		protocols []string
		want      [4]uint16 // for clients up to TLS 1.0, 1.1, 1.2 and 1.3
	}{
		{nil, [4]uint16{0, 0, v12, v13}},
		{[]string{"TLSv1.2", "TLSv1.1", "TLSv1"}, [4]uint16{v10, v11, v12, v12}},
		{[]string{"SSLv3", "TLSv1"}, [4]uint16{v10, v10, v10, v10}},
		{[]string{"TLSv1.2", "TLSv1", "TLSv1"}, [4]uint16{v10, v10, v12, v12}},
		{[]string{"TLSv1.1", "TLSv1.3"}, [4]uint16{0, v11, v11, v13}},
	} {
		server.Protocols = c.protocols
		var got [4]uint16
		for i := range got {
			got[i] = negotiate(t, server, v10+uint16(i))
		}
		if got != c.want {
			t.Errorf("%q: negotiated %x, want %x", c.protocols, got, c.want)
		}
	}
}

func TestInsecureSuitesAreOfferedOnlyIfListed(t *testing.T) {
	byKey := []Config{rsaServer(t), newAuthority(t).stores("broker")["PEM in the configuration"]}
	accepts := func(suite uint16, listed ...string) (accepted bool) {
		for _, server := range byKey {
			server.Ciphers = listed
			accepted = accepted || negotiate(t, server, tls.VersionTLS12, suite) != 0
		}
		return accepted
	}
	for _, suite := range tls.InsecureCipherSuites() {
		if accepts(suite.ID) || accepts(suite.ID, Config{}.CipherOffer().Enabled...) {
			t.Errorf("%s is offered without being listed", suite.Name)
		}
		if !accepts(suite.ID, suite.Name) {
			t.Errorf("%s is listed, but not offered", suite.Name)
		}
	}
	if !accepts(tls.TLS_RSA_WITH_3DES_EDE_CBC_SHA, "SSL_RSA_WITH_3DES_EDE_CBC_SHA") {
		t.Error("Java's name of a suite has no effect")
	}
}

func TestOffersClassifyTheirEntries(t *testing.T) {
	const secure, insecure, missing = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "SSL_RSA_WITH_RC4_128_SHA", "TLS_DHE_RSA_WITH_AES_128_CBC_SHA"
	c := Config{Protocols: []string{"SSLv3", "TLSv1.1", "TLSv1.2"}, Ciphers: []string{secure, insecure, missing, renegotiationSignal}}
	got := []Offer{c.ProtocolOffer(), c.CipherOffer()}
	want := []Offer{
		{Enabled: []string{"TLSv1.1", "TLSv1.2"}, Insecure: []string{"TLSv1.1"}, Unsupported: []string{"SSLv3"}},
		{Enabled: []string{secure, insecure}, Insecure: []string{insecure}, Unsupported: []string{missing}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
