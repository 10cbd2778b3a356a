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

// parsedToken returns a token in the form that a joining node holds.
func parsedToken(t *testing.T, token Token) Token {
	t.Helper()
	token, err := ParseToken(token.Text())
	must(t, err)
	return token
}

func TestTokens(t *testing.T) {
	a, err := NewAuthority("c")
	must(t, err)
	b, err := NewAuthority("c")
	must(t, err)
	now, key := time.Now(), []byte("key")
	ends := now.Add(time.Hour)
	for _, token := range []Token{a.Token(ends, ""), a.Token(ends, "dir")} {
		token = parsedToken(t, token)
		if token.Fingerprint != Fingerprint(a.Certificate) {
			t.Errorf("the fingerprint is %s", token.Fingerprint)
		}
		proof := token.Proof("dir", key)
		if got, err := a.Admits(proof, "dir", key, now); err != nil || got.Named() != token.Named() {
			t.Errorf("valid proof (token bound to a directory: %v): %v", got.Named(), err)
		}
		if _, err := a.Admits(proof, "dir", key, ends); !errors.Is(err, ErrTokenExpired) {
			t.Errorf("an hour later: %v", err)
		}
		if _, err := b.Admits(proof, "dir", key, now); !errors.Is(err, ErrToken) {
			t.Errorf("another authority: %v", err)
		}
		if _, err := a.Admits(token.Proof("other", key), "other", key, now); (err != nil) != token.Named() {
			t.Errorf("for another directory, named %v: %v", token.Named(), err)
		}
		for i := range proof {
			changed := []byte(proof)
			changed[i] ^= 1
			if _, err := a.Admits(string(changed), "dir", key, now); !errors.Is(err, ErrToken) {
				t.Errorf("proof altered at byte %d: %v", i, err)
			}
		}
		for _, bad := range []string{"", "x", proof, "." + token.Fingerprint, token.Text() + "0", token.Text()[1:], proof + "." + token.Fingerprint[1:]} {
			if _, err := ParseToken(bad); err == nil {
				t.Errorf("malformed token %q was accepted", bad)
			}
		}
	}
}

// Whoever relays a request could use a secret in it, and forge the response.
func TestSecretIsNotItsOwnProof(t *testing.T) {
	a, err := SharedAuthority("c", "s")
	must(t, err)
	ends := time.Unix(2e9, 0)
	const withoutScope = "o42ziac42eddacivnolgempcwxpftf4x" // the format of 16 bytes, for this authority and expiry
	forNewNodes, _, _ := strings.Cut(a.Token(ends, "").Text(), ".")
	forDirectory, _, _ := strings.Cut(a.Token(ends, "dir").Text(), ".")
	for _, secret := range []string{withoutScope, forNewNodes, forDirectory} {
		if _, err := a.Admits(secret, "dir", nil, began); !errors.Is(err, ErrToken) {
			t.Errorf("%s: %v, want ErrToken", secret, err)
		}
	}
}

// A joining node may contact a removed one, which must be unable to reuse the request or forge a
// response.
func TestJoinRequestDoesNotRevealToken(t *testing.T) {
	a, err := NewAuthority("c")
	must(t, err)
	now, key, theirs := time.Now(), []byte("key"), []byte("their key")
	token := parsedToken(t, a.Token(now.Add(time.Hour), ""))
	intercepted := token.Proof("dir", key)
	guessed, err := ParseToken(intercepted + "." + token.Fingerprint)
	must(t, err)
	for _, proof := range []string{intercepted, guessed.Proof("dir", theirs)} {
		if _, err := a.Admits(proof, "dir", theirs, now); !errors.Is(err, ErrToken) {
			t.Errorf("for another key: %v", err)
		}
	}
	if _, err := a.Admits(intercepted, "other", key, now); !errors.Is(err, ErrToken) {
		t.Errorf("for another directory: %v", err)
	}
	admitted, err := a.Admits(intercepted, "dir", key, now)
	must(t, err)
	sealed := admitted.Seal([]byte("answer"))
	if got, err := token.Open(sealed); err != nil || string(got) != "answer" {
		t.Errorf("%q, %v", got, err)
	}
	for _, forged := range [][]byte{nil, []byte("answer"), guessed.Seal([]byte("answer")), append(sealed, '!')} {
		if _, err := token.Open(forged); err == nil {
			t.Errorf("%q was accepted as the cluster's response", forged)
		}
	}
}

// A copy of a node's initial certificate allows registration just as the token does, so it must not
// outlive the token.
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

// Founding nodes derive the same CA if and only if they have the same secret.
func TestSharedAuthority(t *testing.T) {
	print := func(cluster, secret string) string {
		a, err := SharedAuthority(cluster, secret)
		must(t, err)
		return Fingerprint(a.Certificate)
	}
	first := print("c", "s")
	if again := print("c", "s"); again != first || first == print("c", "t") || first == print("d", "s") {
		t.Error("the CA must depend on exactly the cluster ID and the secret")
	}
}

func TestNodePEMFile(t *testing.T) {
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
		t.Errorf("the file changed in a round trip: %v", err)
	}
	card, err := back.Read([]*x509.Certificate{k.Own.Leaf}, time.Now())
	if err != nil || card != (Card{Directory: "dir"}) {
		t.Errorf("%+v, %v", card, err)
	}
}

// An operator's file holds openssl output in any order, including an intermediate CA.
func TestOperatorPEMFile(t *testing.T) {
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
	intermediate := sign("between", true, root)
	one, two := sign("kafka1", false, intermediate), sign("kafka2", false, intermediate)
	block := func(typ string, b []byte) string { return string(pem.EncodeToMemory(&pem.Block{Type: typ, Bytes: b})) }
	key, err := x509.MarshalECPrivateKey(one.key)
	must(t, err)
	certs := block("CERTIFICATE", root.cert.Raw) + block("CERTIFICATE", intermediate.cert.Raw) + block("CERTIFICATE", one.cert.Raw)
	k, err := Parse([]byte("# kafka1\n" + certs + block("EC PRIVATE KEY", key)))
	must(t, err)
	k.Foreign = true
	if len(k.Own.Certificate) != 2 || !k.Own.Leaf.Equal(one.cert) || len(k.Authorities) != 1 {
		t.Errorf("%d certificates of its own, %d authorities", len(k.Own.Certificate), len(k.Authorities))
	}
	if _, err := k.Read([]*x509.Certificate{two.cert, intermediate.cert}, time.Now()); err != nil {
		t.Error(err)
	}
	if _, err := k.Read([]*x509.Certificate{two.cert, intermediate.cert}, time.Now().Add(2*time.Hour)); err == nil || !strings.Contains(err.Error(), "expired") {
		t.Errorf("expired certificate: %v", err)
	}
	if _, err := k.Read([]*x509.Certificate{sign("kafka2", false, nil).cert}, time.Now()); !errors.Is(err, ErrUntrusted) {
		t.Errorf("self-signed certificate: %v", err)
	}
	k, err = Parse([]byte(block("CERTIFICATE", intermediate.cert.Raw) + block("CERTIFICATE", one.cert.Raw) + block("EC PRIVATE KEY", key)))
	if err != nil || !k.Authorities[0].Equal(intermediate.cert) {
		t.Errorf("intermediate CA without its root: %v", err)
	}
	for want, text := range map[string]string{
		"no private key":                         certs,
		"no certificate matches the private key": block("CERTIFICATE", root.cert.Raw) + block("EC PRIVATE KEY", key),
		"no CA certificate":                      block("CERTIFICATE", one.cert.Raw) + block("EC PRIVATE KEY", key),
		"the key is encrypted":                   certs + block("ENCRYPTED PRIVATE KEY", key),
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

// FuzzToken checks that only tokens issued by the CA are accepted.
func FuzzToken(f *testing.F) {
	a, err := NewAuthority("c")
	if err != nil {
		f.Fatal(err)
	}
	now := time.Now()
	proof := a.Token(now.Add(time.Hour), "").Proof("dir", nil)
	f.Add(proof[:20] + "x" + proof[21:])
	f.Fuzz(func(t *testing.T, input string) {
		_, _ = ParseToken(input)
		if _, err := a.Admits(input, "dir", nil, now); err == nil && strings.NewReplacer("\r", "", "\n", "").Replace(input) != proof {
			t.Errorf("forged proof %q was accepted", input)
		}
	})
}

// Five cross-signed certificates would need a hundred signature checks, or 70 ms with P-521.
func TestUntrustedChainVerificationIsBounded(t *testing.T) {
	k, err := Blank()
	must(t, err)
	key, err := NewKey()
	must(t, err)
	var presented []*x509.Certificate
	for i := range 6 {
		c := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "stranger"}, DNSNames: []string{strings.Repeat("n", i+1)},
			NotBefore: began, NotAfter: never, IsCA: true, BasicConstraintsValid: true}
		raw, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
		must(t, err)
		c, err = x509.ParseCertificate(raw)
		must(t, err)
		presented = append(presented, c)
	}
	work := func(presented []*x509.Certificate) float64 {
		return testing.AllocsPerRun(10, func() {
			if _, err := k.Read(presented, began); !errors.Is(err, ErrUntrusted) {
				t.Errorf("%d certificates: %v", len(presented), err)
			}
		})
	}
	for _, k.Foreign = range []bool{false, true} {
		if one, all := work(presented[:1]), work(presented); all > 2*one {
			t.Errorf("operator-supplied CA %v: %v allocations for one certificate, %v for the chain", k.Foreign, one, all)
		}
	}
}

// A machine without a battery starts in 1970. Only an operator's certificate has a start that counts.
func TestClockBeforeTheStartOfACertificate(t *testing.T) {
	a, err := NewAuthority("c")
	if err != nil {
		t.Fatal(err)
	}
	k, err := Found(a, "d", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := k.Check(time.Unix(0, 0)); err != nil {
		t.Errorf("from the cluster's CA: %v", err)
	}
	k.Foreign = true
	if err := k.Check(time.Unix(0, 0)); err == nil || errors.Is(err, ErrUntrusted) {
		t.Errorf("from the operator's CA: %v", err)
	}
}
