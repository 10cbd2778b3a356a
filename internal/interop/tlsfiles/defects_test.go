package tlsfiles

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func defectFile(t *testing.T, name string) string {
	data, err := os.ReadFile(filepath.Join("testdata", "defects", name+".pem"))
	must(t, err)
	return string(data)
}

func wantDefects(t *testing.T, c Config, now time.Time, want ...string) {
	t.Helper()
	defects, err := c.Defects(now)
	must(t, err)
	var got []string
	for _, d := range defects {
		got = append(got, d.Certificate.Subject.CommonName+" "+d.Reason)
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOldAlgorithmsAreDefectsInEitherStore(t *testing.T) {
	sound := newAuthority(t).mutualTLSConfig()
	now := time.Now().Truncate(time.Second)
	wantDefects(t, sound, now)
	for name, reason := range map[string]string{
		"dsa": "has a DSA key", "signed-with-dsa": "is signed with DSA", "md5": "is signed with MD5",
		"sha1": "is signed with SHA-1", "ecdsa-sha1": "is signed with SHA-1", "sha224": "is signed with an unsupported algorithm",
		"rsa768": "has an RSA key of only 768 bits", "ed448": "has a key of an unsupported type",
	} {
		for _, stores := range [][2]bool{{true, false}, {false, true}, {true, true}} {
			c := sound
			if stores[0] {
				c.KeyStore.PEM += defectFile(t, name)
			}
			if stores[1] {
				c.TrustStore.PEM += defectFile(t, name)
			}
			wantDefects(t, c, now, name+" "+reason)
			c.ClientAuth = "none"
			wantDefects(t, c, now)
		}
	}
}

// reissued returns the CA's certificate with the same name and key, after a change.
func (a *authority) reissued(change func(*x509.Certificate)) *x509.Certificate {
	template := *a.cert
	change(&template)
	raw, err := x509.CreateCertificate(rand.Reader, &template, &template, a.key.Public(), a.key)
	must(a.t, err)
	cert, err := x509.ParseCertificate(raw)
	must(a.t, err)
	return cert
}

// A trust store has a defect exactly if it cannot verify a valid client of its CA.
func TestDefectsOfACAMatchTheVerification(t *testing.T) {
	a, sameName := newAuthority(t), newAuthority(t)
	server := a.mutualTLSConfig()
	client, _ := a.sign("client", false)
	now := time.Now()
	expired := a.reissued(func(c *x509.Certificate) { c.NotAfter = now.Add(-time.Minute) })
	early := a.reissued(func(c *x509.Certificate) { c.NotBefore = now.Add(time.Minute) })
	renamed := a.reissued(func(c *x509.Certificate) { c.RawSubject, c.Subject = nil, pkix.Name{CommonName: "renamed"} })
	usedFor := func(usage x509.ExtKeyUsage) *x509.Certificate {
		return a.reissued(func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} })
	}
	unknownUsage := a.reissued(func(c *x509.Certificate) { c.UnknownExtKeyUsage = append(c.UnknownExtKeyUsage, []int{1, 2, 3}) })
	critical := a.reissued(func(c *x509.Certificate) { c.ExtraExtensions = []pkix.Extension{{Id: []int{1, 2, 3}, Critical: true}} })
	notCA := func(c *x509.Certificate) { c.IsCA, c.MaxPathLen = false, 0 }
	pinned := sameName.reissued(func(c *x509.Certificate) { notCA(c); c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })
	type certs = []*x509.Certificate
	for name, c := range map[string]struct {
		trusted certs
		want    []string
	}{
		"expired":                   {certs{expired}, []string{"authority expired on"}},
		"renewed":                   {certs{expired, a.cert}, nil},
		"followed by another key":   {certs{expired, sameName.cert}, []string{"authority expired on"}},
		"followed by another name":  {certs{expired, renamed}, []string{"authority expired on"}},
		"renewed from a later date": {certs{expired, early}, []string{"authority expired on", "authority is not valid before"}},
		"renewed ahead":             {certs{a.cert, early}, nil},
		"for servers":               {certs{usedFor(x509.ExtKeyUsageServerAuth)}, []string{"authority is a CA whose extended key usage"}},
		"for an unknown purpose":    {certs{unknownUsage}, []string{"authority is a CA whose extended key usage"}},
		"for clients":               {certs{usedFor(x509.ExtKeyUsageClientAuth)}, nil},
		"for any purpose":           {certs{usedFor(x509.ExtKeyUsageAny)}, nil},
		"critical extension":        {certs{critical}, []string{"authority has an unknown critical extension"}},
		"not a CA":                  {certs{a.reissued(notCA)}, []string{"authority has signed another certificate"}},
		"beside a host's own":       {certs{a.cert, pinned, client}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			server.TrustStore.PEM = ""
			for _, cert := range c.trusted {
				server.TrustStore.PEM += block("CERTIFICATE", cert.Raw)
			}
			wantDefects(t, server, now, c.want...)
			err := TrustRoots(c.trusted).Verify(certs{client}, now, x509.ExtKeyUsageClientAuth)
			if (err == nil) != (c.want == nil) {
				t.Errorf("the verification returns %v", err)
			}
		})
	}
}

func TestDSAKeyIsNamedAsTheCause(t *testing.T) {
	err := Config{KeyStore: Store{PEM: defectFile(t, "dsa")}}.Check()
	if err == nil || !strings.Contains(err.Error(), "DSA certificate") {
		t.Errorf("got %v", err)
	}
	err = Config{KeyStore: Store{PEM: defectFile(t, "sha1")}}.Check()
	if err == nil || strings.Contains(err.Error(), "DSA") {
		t.Errorf("without a DSA certificate, got %v", err)
	}
	c := newAuthority(t).mutualTLSConfig()
	c.KeyStore.PEM += defectFile(t, "dsa")
	must(t, c.Check())
}
