package trust

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"strings"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTokens(t *testing.T) {
	a, err := NewAuthority("c")
	must(t, err)
	b, err := NewAuthority("c")
	must(t, err)
	now := time.Now()
	token, err := a.Token(now.Add(time.Hour))
	must(t, err)
	proof, fingerprint, err := SplitToken(token)
	must(t, err)
	if fingerprint != Fingerprint(a.Certificate) {
		t.Errorf("the fingerprint is %s", fingerprint)
	}
	if err := a.Admits(proof, now); err != nil {
		t.Error(err)
	}
	if err := a.Admits(proof, now.Add(time.Hour)); !errors.Is(err, ErrTokenExpired) {
		t.Errorf("an hour later: %v", err)
	}
	if err := b.Admits(proof, now); !errors.Is(err, ErrToken) {
		t.Errorf("another authority: %v", err)
	}
	for i := range proof {
		changed := []byte(proof)
		changed[i] ^= 1
		if err := a.Admits(string(changed), now); !errors.Is(err, ErrToken) {
			t.Errorf("with another letter %d: %v", i, err)
		}
	}
	for _, bad := range []string{"", "x", proof, "." + fingerprint, token + "0", proof + "." + fingerprint[1:]} {
		if _, _, err := SplitToken(bad); err == nil {
			t.Errorf("%q is a token", bad)
		}
	}
}

// Who has a copy of a node's first certificate can register with it, as with the token: nobody could say that the node was replaced since. So it lasts no longer.
func TestFirstCertificateLastsNoLongerThanAToken(t *testing.T) {
	a, err := NewAuthority("c")
	must(t, err)
	now := time.Now()
	k, err := Found(a, "dir", now)
	must(t, err)
	if card, err := k.Read([]*x509.Certificate{k.Own.Leaf}, now.Add(TokenLifetime+time.Second)); err != nil || !k.First() || !card.Expired {
		t.Errorf("%+v, %v", card, err)
	}
}

// All first nodes make the same authority of the same secret, and no other one.
func TestSharedAuthority(t *testing.T) {
	print := func(cluster, secret string) string {
		a, err := SharedAuthority(cluster, secret)
		must(t, err)
		return Fingerprint(a.Certificate)
	}
	first := print("c", "s")
	if again := print("c", "s"); again != first || first == print("c", "t") || first == print("d", "s") {
		t.Error("the authority does not follow from the cluster's id and the secret")
	}
}

func TestFileOfANode(t *testing.T) {
	a, err := NewAuthority("c")
	must(t, err)
	other, err := NewAuthority("c")
	must(t, err)
	k, err := Found(a, "dir", time.Now())
	must(t, err)
	k.Authorities, k.Plain = append(k.Authorities, other.Certificate), PlainTaken
	text, err := k.Marshal()
	must(t, err)
	back, err := Parse(text)
	must(t, err)
	if !back.Same(k) || !back.Signs() || back.Plain != PlainTaken || len(back.Authorities) != 2 {
		t.Errorf("%+v came back as %+v", k, back)
	}
	if again, err := back.Marshal(); err != nil || !bytes.Equal(again, text) {
		t.Errorf("written again it is another file: %v", err)
	}
	card, err := back.Read([]*x509.Certificate{k.Own.Leaf}, time.Now())
	if err != nil || card != (Card{Directory: "dir"}) {
		t.Errorf("%+v, %v", card, err)
	}
}

// An operator's file has what openssl writes, in any order, and an authority in between.
func TestFileOfAnOperator(t *testing.T) {
	type pair struct {
		cert *x509.Certificate
		key  *ecdsa.PrivateKey
	}
	sign := func(name string, ca bool, by *pair) *pair {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		must(t, err)
		c := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour),
			NotAfter: time.Now().Add(time.Hour), IsCA: ca, BasicConstraintsValid: true}
		if by == nil {
			by = &pair{c, key}
		}
		raw, err := x509.CreateCertificate(rand.Reader, c, by.cert, key.Public(), by.key)
		must(t, err)
		c, err = x509.ParseCertificate(raw)
		must(t, err)
		return &pair{c, key}
	}
	root := sign("root", true, nil)
	between := sign("between", true, root)
	one, two := sign("kafka1", false, between), sign("kafka2", false, between)
	block := func(typ string, b []byte) string { return string(pem.EncodeToMemory(&pem.Block{Type: typ, Bytes: b})) }
	key, err := x509.MarshalECPrivateKey(one.key)
	must(t, err)
	certs := block("CERTIFICATE", root.cert.Raw) + block("CERTIFICATE", between.cert.Raw) + block("CERTIFICATE", one.cert.Raw)
	k, err := Parse([]byte("# kafka1\n" + certs + block("EC PRIVATE KEY", key)))
	must(t, err)
	k.Foreign = true
	if len(k.Own.Certificate) != 2 || !k.Own.Leaf.Equal(one.cert) || len(k.Authorities) != 1 {
		t.Errorf("%d certificates of its own, %d authorities", len(k.Own.Certificate), len(k.Authorities))
	}
	if _, err := k.Read([]*x509.Certificate{two.cert, between.cert}, time.Now()); err != nil {
		t.Error(err)
	}
	if _, err := k.Read([]*x509.Certificate{two.cert, between.cert}, time.Now().Add(2*time.Hour)); err == nil || !strings.Contains(err.Error(), "expired") {
		t.Errorf("after its time: %v", err)
	}
	if _, err := k.Read([]*x509.Certificate{sign("kafka2", false, nil).cert}, time.Now()); !errors.Is(err, ErrUntrusted) {
		t.Errorf("signed by itself: %v", err)
	}
	if k, err = Parse([]byte(block("CERTIFICATE", between.cert.Raw) + block("CERTIFICATE", one.cert.Raw) + block("EC PRIVATE KEY", key))); err != nil || !k.Authorities[0].Equal(between.cert) {
		t.Errorf("an authority that another one has signed, which the file has not: %v", err)
	}
	for want, text := range map[string]string{
		"no private key":                    certs,
		"no certificate of the private key": block("CERTIFICATE", root.cert.Raw) + block("EC PRIVATE KEY", key),
		"no certificate of an authority":    block("CERTIFICATE", one.cert.Raw) + block("EC PRIVATE KEY", key),
		"it has a password":                 certs + block("ENCRYPTED PRIVATE KEY", key),
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

// FuzzToken: nobody gets in with a token that the authority has not made.
func FuzzToken(f *testing.F) {
	a, err := NewAuthority("c")
	if err != nil {
		f.Fatal(err)
	}
	now := time.Now()
	token, err := a.Token(now.Add(time.Hour))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(token[:20] + "x" + token[21:])
	f.Fuzz(func(t *testing.T, said string) {
		proof, _, _ := SplitToken(said)
		if proof == "" {
			proof = said
		}
		if err := a.Admits(proof, now); err == nil && !strings.HasPrefix(token, proof) {
			t.Errorf("%q lets a node in", said)
		}
	})
}

// Five certificates that have signed each other make a hundred signatures to check, 70 ms with P-521. The cluster's own authority signs nodes alone, so
// nothing else of what a stranger shows is looked at.
func TestStrangersChainsAreNotFollowed(t *testing.T) {
	k, err := Blank()
	must(t, err)
	key, err := NewKey()
	must(t, err)
	var shown []*x509.Certificate
	for i := range 6 {
		c := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "stranger"}, DNSNames: []string{strings.Repeat("n", i+1)},
			NotBefore: began, NotAfter: never, IsCA: true, BasicConstraintsValid: true}
		raw, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
		must(t, err)
		c, err = x509.ParseCertificate(raw)
		must(t, err)
		shown = append(shown, c)
	}
	work := func(shown []*x509.Certificate) float64 {
		return testing.AllocsPerRun(10, func() {
			if _, err := k.Read(shown, began); !errors.Is(err, ErrUntrusted) {
				t.Errorf("%d certificates: %v", len(shown), err)
			}
		})
	}
	if one, all := work(shown[:1]), work(shown); all > 2*one {
		t.Errorf("%v allocations for one certificate, %v for all", one, all)
	}
}
