package tlsfiles

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/barnabas-mq/barnabas/internal/base/filecache"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// authority is a test CA.
type authority struct {
	t        *testing.T
	cert     *x509.Certificate
	key      *ecdsa.PrivateKey
	lifetime time.Duration // of certificates signed from now on; default: one hour
}

func newAuthority(t *testing.T) *authority {
	a := &authority{t: t}
	a.cert, a.key = a.sign("authority", true)
	return a
}

func (a *authority) sign(name string, ca bool) (*x509.Certificate, *ecdsa.PrivateKey) {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(a.t, err)
	serial, err := rand.Int(rand.Reader, big.NewInt(1<<62))
	must(a.t, err)
	c := &x509.Certificate{SerialNumber: serial, Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(cmp.Or(a.lifetime, time.Hour)),
		IsCA: ca, BasicConstraintsValid: true, DNSNames: []string{name}}
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = c, key
	}
	raw, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), signer)
	must(a.t, err)
	cert, err := x509.ParseCertificate(raw)
	must(a.t, err)
	return cert, key
}

func block(typ string, b []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: typ, Bytes: b}))
}

const password = "secret1"

// stores issues a certificate, and returns a key store and trust store in each supported format.
func (a *authority) stores(name string) map[string]Config {
	t, dir := a.t, a.t.TempDir()
	cert, key := a.sign(name, false)
	plain, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	locked, err := pkcs8.MarshalPrivateKey(key, []byte("other"), nil)
	must(t, err)
	chain, ca := block("CERTIFICATE", cert.Raw)+block("CERTIFICATE", a.cert.Raw), block("CERTIFICATE", a.cert.Raw)
	file := func(name string, data []byte) string {
		name = filepath.Join(dir, name)
		must(t, os.WriteFile(name, data, 0o600))
		return name
	}
	ks, ts := keystore.New(), keystore.New()
	must(t, ks.SetPrivateKeyEntry("own", keystore.PrivateKeyEntry{CreationTime: time.Now(), PrivateKey: plain,
		CertificateChain: []keystore.Certificate{{Type: "X509", Content: cert.Raw}, {Type: "X509", Content: a.cert.Raw}}}, []byte("other")))
	must(t, ts.SetTrustedCertificateEntry("ca", keystore.TrustedCertificateEntry{CreationTime: time.Now(), Certificate: keystore.Certificate{Type: "X509", Content: a.cert.Raw}}))
	var jksKeys, jksTrust bytes.Buffer
	must(t, ks.Store(&jksKeys, []byte(password)))
	must(t, ts.Store(&jksTrust, []byte(password)))
	p12Keys, err := pkcs12.Modern.Encode(key, cert, []*x509.Certificate{a.cert}, password)
	must(t, err)
	p12Trust, err := pkcs12.Modern.EncodeTrustStore([]*x509.Certificate{a.cert}, password)
	must(t, err)
	return map[string]Config{
		"PEM": {KeyStore: Store{Type: "PEM", Location: file("k.pem", []byte(chain+block("ENCRYPTED PRIVATE KEY", locked)))}, KeyPassword: "other",
			TrustStore: Store{Location: file("t.pem", []byte(ca))}},
		"PEM in the configuration": {KeyStore: Store{Type: "PEM", PEM: strings.ReplaceAll(chain+block("PRIVATE KEY", plain), "\n", " ")},
			TrustStore: Store{PEM: strings.ReplaceAll(ca, "\n", " ")}},
		"JKS": {KeyStore: Store{Type: "JKS", Location: file("k.jks", jksKeys.Bytes()), Password: password}, KeyPassword: "other",
			TrustStore: Store{Location: file("t.jks", jksTrust.Bytes()), Password: password}},
		"PKCS12 that is called JKS": {KeyStore: Store{Type: "JKS", Location: file("k.p12", p12Keys), Password: password},
			TrustStore: Store{Type: "PKCS12", Location: file("t.p12", p12Trust), Password: password}},
	}
}

// handshake connects a client, with its certificate if it has one, and returns each side's outcome.
func handshake(t *testing.T, server *tls.Config, ca *x509.Certificate, own ...tls.Certificate) (seen *x509.Certificate, serverErr, clientErr error) {
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	a, b := net.Pipe()
	defer a.Close()
	serverResult := make(chan error, 1)
	go func() {
		s := tls.Server(a, server)
		err := s.Handshake()
		if err == nil {
			_, err = s.Write([]byte{1})
		}
		serverResult <- err
		_ = a.Close()
	}()
	c := tls.Client(b, &tls.Config{RootCAs: roots, ServerName: "broker", Certificates: own})
	clientErr = c.Handshake()
	if clientErr == nil {
		_, clientErr = io.ReadFull(c, make([]byte, 1))
		seen = c.ConnectionState().PeerCertificates[0]
	}
	_ = b.Close()
	return seen, <-serverResult, clientErr
}

// Every store format works, and only client certificates from the trusted CA are accepted.
func TestStores(t *testing.T) {
	ours, others := newAuthority(t), newAuthority(t)
	client := func(of *authority) tls.Certificate {
		cert, key := of.sign("client", false)
		return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key}
	}
	for name, c := range ours.stores("broker") {
		t.Run(name, func(t *testing.T) {
			for auth, want := range map[string][3]bool{"none": {true, true, true}, "requested": {true, true, false}, "required": {false, true, false}} {
				c.ClientAuth = auth
				server, err := Server(c, slog.New(slog.DiscardHandler))
				must(t, err)
				for i, own := range [][]tls.Certificate{nil, {client(ours)}, {client(others)}} {
					if auth == "none" && i > 0 {
						own = nil // the server does not request it
					}
					if _, serverErr, clientErr := handshake(t, server, ours.cert, own...); (serverErr == nil && clientErr == nil) != want[i] {
						t.Errorf("client.auth %s, client %d: %v, %v", auth, i, serverErr, clientErr)
					}
				}
			}
		})
	}
}

// New files apply to the next client. Invalid ones are logged and ignored.
func TestCertificateReload(t *testing.T) {
	a := newAuthority(t)
	c := a.stores("broker")["JKS"]
	var log bytes.Buffer
	server, err := c.server()
	must(t, err)
	now := time.Now()
	files := c.files(server, slog.New(slog.NewTextHandler(&log, nil)))
	presented := func() *x509.Certificate {
		t.Helper()
		now = now.Add(2 * filecache.CheckInterval)
		seen, _, err := handshake(t, files.At(now), a.cert)
		must(t, err)
		return seen
	}
	first := presented()
	replace := func(data []byte) {
		must(t, os.WriteFile(c.KeyStore.Location, data, 0o600))
		must(t, os.Chtimes(c.KeyStore.Location, now, now.Add(time.Minute)))
	}
	replace([]byte{0xfe, 0xed, 0xfe, 0xed})
	if !presented().Equal(first) || !strings.Contains(log.String(), "cannot be used") {
		t.Errorf("after a broken file: %s", &log)
	}
	a.lifetime = -time.Minute
	old, err := os.ReadFile(a.stores("broker")["JKS"].KeyStore.Location)
	must(t, err)
	replace(old)
	if !presented().Equal(first) || !strings.Contains(log.String(), "expired at") {
		t.Errorf("after an expired certificate: %s", &log)
	}
	a.lifetime = 0
	next, err := os.ReadFile(a.stores("broker")["JKS"].KeyStore.Location)
	must(t, err)
	replace(next)
	if presented().Equal(first) {
		t.Error("the server still presents the old certificate")
	}
}

// Each configuration error names its cause, and contains no password.
func TestConfigurationErrors(t *testing.T) {
	a := newAuthority(t)
	good := a.stores("broker")
	wrong := func(form string, change func(*Config)) Config {
		c := good[form]
		change(&c)
		return c
	}
	for want, c := range map[string]Config{
		"no such file":          wrong("JKS", func(c *Config) { c.KeyStore.Location += "x" }),
		"k.jks":                 wrong("JKS", func(c *Config) { c.KeyStore.Password = "secret2" }),
		"k.p12":                 wrong("PKCS12 that is called JKS", func(c *Config) { c.KeyStore.Password = "secret2" }),
		"is ssl.key.password":   wrong("PEM", func(c *Config) { c.KeyPassword = "secret2" }),
		"looks like PEM":        wrong("PEM", func(c *Config) { c.KeyStore.Type = "JKS" }),
		"ssl.client.auth":       wrong("PEM", func(c *Config) { c.ClientAuth = "maybe" }),
		"ssl.enabled.protocols": wrong("PEM", func(c *Config) { c.Protocols = []string{"SSLv3"} }),
		"ssl.cipher.suites":     wrong("PEM", func(c *Config) { c.Ciphers = []string{"NULL"} }),
		"ssl.truststore":        wrong("PEM", func(c *Config) { c.ClientAuth, c.TrustStore = "required", Store{} }),
		"needs a private key":   wrong("PEM", func(c *Config) { c.KeyStore = c.TrustStore }),
		"authority":             wrong("JKS", func(c *Config) { c.ClientAuth, c.TrustStore = "required", Store{PEM: block("PRIVATE KEY", nil)} }),
	} {
		if _, err := Server(c, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
