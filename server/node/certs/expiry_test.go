package certs

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/internal/interop/clientauth"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const day = 24 * time.Hour

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// selfSigned returns a key and its certificate in PEM format.
func selfSigned(t *testing.T, name string, left time.Duration) (key, certificate string) {
	return selfSignedFor(t, name, "kafka1", left)
}

func selfSignedFor(t *testing.T, name, host string, left time.Duration) (key, certificate string) {
	public, private, errKey := ed25519.GenerateKey(nil)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{host}, NotAfter: time.Now().Add(left),
		IsCA: true, BasicConstraintsValid: true}
	signed, errSign := x509.CreateCertificate(rand.Reader, template, template, public, private)
	encoded, errEncode := x509.MarshalPKCS8PrivateKey(private)
	check(t, errKey, errSign, errEncode)
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded})), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}))
}

func storeFile(t *testing.T, name string, left time.Duration) string {
	file := filepath.Join(t.TempDir(), name+".pem")
	key, certificate := selfSigned(t, name, left)
	check(t, os.WriteFile(file, []byte(key+certificate), 0o600))
	return file
}

func newMonitor(t *testing.T, settings map[string]string, keys *trust.Keys) *ExpiryMonitor {
	c, err := config.Parse(settings, "kafka1")
	check(t, err)
	return NewExpiryMonitor(ExpiryDeps{Config: c, Log: slog.New(slog.DiscardHandler), Clock: clock.System{}, ClusterKeys: func() *trust.Keys { return keys }, View: state.New().View})
}

func wantFindings(t *testing.T, m *ExpiryMonitor, warnings, outages int, texts ...string) {
	t.Helper()
	w, o := m.Findings()
	for _, text := range append(texts, "") {
		if len(w) != warnings || len(o) != outages || !strings.Contains(strings.Join(append(w, o...), "\n"), text) {
			t.Fatalf("warnings %q and outages %q, want %d and %d with %q", w, o, warnings, outages, text)
		}
	}
}

func TestEveryCertificateIsReportedAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, own := selfSigned(t, "node", 40*day)
		_, authority := selfSigned(t, "nodes", 40*day)
		keys, err := trust.Parse([]byte(key + own + authority))
		check(t, err)
		keys.Foreign = true
		m := newMonitor(t, map[string]string{
			"listeners": "SSL://:9092,SASL_PLAINTEXT://:9093", "ssl.client.auth": "required",
			"ssl.keystore.location": storeFile(t, "broker", 40*day), "ssl.truststore.location": storeFile(t, "clients", 40*day),
			"sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": "file:///keys",
			"sasl.oauthbearer.expected.issuer": "a", "sasl.oauthbearer.expected.audience": "b",
			"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": `M required ssl.truststore.location="` + storeFile(t, "issuer", 40*day) + `";`,
			"object.storage.url": "s3://bucket/a?region=x", "object.storage.credentials": "environment", "object.storage.ca.file": storeFile(t, "store", 40*day),
		}, keys)
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(m)
		families, err := registry.Gather()
		check(t, err)
		if series := families[0].Metric; len(series) != 10 || series[0].Gauge.GetValue() != float64(time.Now().Add(40*day).Unix()) {
			t.Errorf("series: %v", series)
		}
		if got := m.ClientCAs(); len(got) != 3 || !strings.HasPrefix(got[0], "CN=clients (key ") {
			t.Errorf("client CAs: %q", got)
		}
		wantFindings(t, m, 0, 0)
		time.Sleep(11 * day)
		wantFindings(t, m, 6, 0, `"CN=broker" (listener SSL, ZooKeeper port, admin port) expires`, "CN=clients", "CN=issuer", "CN=store", `"CN=nodes" (cluster.certificate)`)
		time.Sleep(30 * day)
		wantFindings(t, m, 4, 2, `"CN=node" (cluster.certificate) expired`)
	})
}

func TestOnlyAUsableRenewalEndsTheWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := storeFile(t, "old", day)
		m := newMonitor(t, map[string]string{"listeners": "SSL://:9092", "ssl.keystore.location": file}, nil)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go m.Run(ctx)
		check(t, os.Rename(storeFile(t, "expired", -day), file))
		time.Sleep(2 * refreshInterval)
		wantFindings(t, m, 1, 0, "CN=old")
		check(t, os.Rename(storeFile(t, "renewed", 365*day), file))
		time.Sleep(2 * refreshInterval)
		wantFindings(t, m, 0, 0)
	})
}

func TestClusterIssuedCertificatesWarnOnlyWhenRenewalIsOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authority, err := trust.NewAuthority("c")
		check(t, err)
		first, err := trust.Found(authority, "d", time.Now())
		check(t, err)
		wantFindings(t, newMonitor(t, nil, first), 0, 0)
		key, errKey := trust.NewKey()
		own, err := authority.Sign(key.Public(), "d", 1, time.Now())
		check(t, errKey, err)
		m := newMonitor(t, nil, trust.New(key, own, first.Authorities))
		time.Sleep(trust.Lifetime*2/3 + time.Minute)
		wantFindings(t, m, 0, 0)
		time.Sleep(day)
		wantFindings(t, m, 1, 0, "failed to renew")
	})
}

func TestMirrorCredentialsListTheirCertificates(t *testing.T) {
	_, bundle, err := clientauth.Load(map[string]string{
		"security.protocol": "SSL", "ssl.keystore.location": storeFile(t, "mirror", day), "ssl.truststore.location": storeFile(t, "source", day),
	})
	check(t, err)
	if got := bundle.Certificates(); len(got.Own) != 1 || len(got.Trusted) != 1 || got.Trusted[0].Subject.CommonName != "source" {
		t.Errorf("%+v", got)
	}
}

// issue returns a CA certificate and its key. It is self-signed if parent is nil.
func issue(t *testing.T, name string, age, left time.Duration, parent *tls.Certificate) *tls.Certificate {
	public, private, errKey := ed25519.GenerateKey(nil)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-age), NotAfter: time.Now().Add(left), IsCA: true, BasicConstraintsValid: true}
	if parent == nil {
		parent = &tls.Certificate{Leaf: template, PrivateKey: private}
	}
	signed, errSign := x509.CreateCertificate(rand.Reader, template, parent.Leaf, public, parent.PrivateKey)
	leaf, errParse := x509.ParseCertificate(signed)
	check(t, errKey, errSign, errParse)
	return &tls.Certificate{Leaf: leaf, PrivateKey: private}
}

func TestUrgencyFollowsLifetimeAndUse(t *testing.T) {
	const year = 365 * day
	for _, c := range []struct {
		use       string
		age, left time.Duration
		want      urgency
	}{
		{"own", 0, 3 * day, healthy}, {"own", 2 * day, day, healthy}, {"own", 61 * day, 29 * day, healthy},
		{"own", 60 * time.Hour, 12 * time.Hour, due}, {"own", year, 29 * day, due},
		{"own", 70 * time.Hour, 2 * time.Hour, critical}, {"own", year, 6 * day, critical}, {"own", 2 * year, -year, critical},
		{"issuer", year, day, critical}, {"only CA", year, day, critical},
		{"other CA", year, day, due}, {"other CA", year, -day, due}, {"other CA", 2 * year, -year, healthy},
		{"CA of clients", year, year, healthy}, {"CA of clients", 2 * year, -year, due},
	} {
		subject, lasting := issue(t, "subject", c.age, c.left, nil), issue(t, "lasting", 0, year, nil)
		var s source
		switch c.use {
		case "own":
			s.Own, s.Trusted = []*x509.Certificate{subject.Leaf}, []*x509.Certificate{lasting.Leaf}
		case "issuer":
			s.Own, s.Trusted = []*x509.Certificate{issue(t, "node", 0, year, subject).Leaf}, []*x509.Certificate{subject.Leaf, lasting.Leaf}
		case "only CA":
			s.Trusted = []*x509.Certificate{subject.Leaf}
		case "other CA", "CA of clients":
			s.Trusted = []*x509.Certificate{subject.Leaf, lasting.Leaf}
			s.forClients = c.use == "CA of clients"
		}
		m := newMonitor(t, nil, nil)
		m.fixed = []source{s}
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(m)
		families, err := registry.Gather()
		check(t, err)
		got := healthy
		for _, series := range families[1].Metric {
			got = max(got, urgency(series.Gauge.GetValue()))
		}
		warnings, outages := m.Findings()
		if silent := len(warnings)+len(outages) == 0; got != c.want || silent != (c.want == healthy) {
			t.Errorf("%+v: urgency %d, warnings %q, outages %q", c, got, warnings, outages)
		}
	}
}

func pemOf(t *testing.T, key any, certificates ...*x509.Certificate) string {
	var text []byte
	if key != nil {
		encoded, err := x509.MarshalPKCS8PrivateKey(key)
		check(t, err)
		text = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded})
	}
	for _, c := range certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	file := filepath.Join(t.TempDir(), "store.pem")
	check(t, os.WriteFile(file, text, 0o600))
	return file
}

// The trust store also has a CA that lasts, so only its use shows that the expiring one is needed.
func TestCAThatHasVerifiedAClientIsCritical(t *testing.T) {
	const year = 365 * day
	expiring, lasting := issue(t, "clients", year, 2*day, nil), issue(t, "brokers", time.Hour, year, nil)
	server, err := tlsfiles.Server(tlsfiles.Config{
		ClientAuth: "required", KeyStore: tlsfiles.Store{Location: pemOf(t, lasting.PrivateKey, lasting.Leaf)},
		TrustStore: tlsfiles.Store{Location: pemOf(t, nil, expiring.Leaf, lasting.Leaf)},
	}, slog.New(slog.DiscardHandler))
	check(t, err)
	server, err = server.GetConfigForClient(nil)
	check(t, err)
	connect := func(ca *tls.Certificate) error {
		return server.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{issue(t, "client", time.Hour, day, ca).Leaf}})
	}
	want := func(when string, want urgency, successors ...*x509.Certificate) {
		var s source
		s.Trusted = append(successors, expiring.Leaf, lasting.Leaf)
		if got := s.urgencyOf(expiring.Leaf, time.Now()); got != want {
			t.Errorf("%s: urgency %d, want %d", when, got, want)
		}
	}
	sameName := issue(t, "clients", time.Hour, year, nil)
	if connect(sameName) == nil {
		t.Fatal("a client of an unknown CA was accepted")
	}
	check(t, connect(lasting))
	want("after other clients", due)
	check(t, connect(expiring))
	want("after its client", critical)

	renewed, renamed := *expiring.Leaf, *lasting.Leaf
	renewed.Raw, renewed.NotAfter = []byte("renewed"), lasting.Leaf.NotAfter
	renamed.RawSubjectPublicKeyInfo = expiring.Leaf.RawSubjectPublicKeyInfo
	want("renewed with the same key", due, &renewed)
	want("followed by another key", critical, sameName.Leaf)
	want("followed by another name", critical, &renamed)
}
