package trust

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"
)

// newVoter returns the keys of a node that has founded a cluster.
func newVoter(t *testing.T, clusterID string) *Keys {
	t.Helper()
	a, err := NewAuthority(clusterID)
	must(t, err)
	k, err := Found(a, "dir", time.Now())
	must(t, err)
	return k
}

func chainOf(k *Keys) []*x509.Certificate { return []*x509.Certificate{k.Own.Leaf} }

func TestOnlyCertificatesOfATrustedCAIdentifyAPeer(t *testing.T) {
	k := newVoter(t, "c")
	now := time.Now()
	if card, err := k.Read(nil, now); err == nil {
		t.Errorf("no certificate: %+v", card)
	}
	if _, err := k.Read(chainOf(newVoter(t, "c")), now); !errors.Is(err, ErrOtherAuthority) {
		t.Errorf("another CA of the cluster: %v", err)
	}
	if _, err := k.Read(chainOf(newVoter(t, "other")), now); !errors.Is(err, ErrUntrusted) || errors.Is(err, ErrOtherAuthority) {
		t.Errorf("another cluster: %v", err)
	}

	member, err := k.Signer.Sign(k.Own.Leaf.PublicKey, "member", 7, now)
	must(t, err)
	for after, want := range map[time.Duration]Card{
		Lifetime - time.Minute: {Directory: "member", Since: 7},
		Lifetime + time.Minute: {Directory: "member", Since: 7, Expired: true},
	} {
		if card, err := k.Read([]*x509.Certificate{member}, now.Add(after)); card != want || err != nil {
			t.Errorf("after %v: %+v, %v", after, card, err)
		}
	}
}

// issue has the CA of k sign a certificate that Authority.Sign would not issue.
func issue(t *testing.T, k *Keys, subject pkix.Name, public crypto.PublicKey) *x509.Certificate {
	t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(2), Subject: subject, NotAfter: time.Now().Add(time.Hour)}
	key := ed25519.NewKeyFromSeed(k.Signer.Marshal()[:ed25519.SeedSize])
	raw, err := x509.CreateCertificate(rand.Reader, template, k.Signer.Certificate, public, key)
	must(t, err)
	certificate, err := x509.ParseCertificate(raw)
	must(t, err)
	return certificate
}

// Without its index it would pass for a first certificate, which permits a registration.
func TestCertificateWithAnInvalidLogIndexIsRejected(t *testing.T) {
	k := newVoter(t, "c")
	shown := issue(t, k, pkix.Name{CommonName: "dir", SerialNumber: "x"}, k.Own.Leaf.PublicKey)
	if card, err := k.Read([]*x509.Certificate{shown}, time.Now()); err == nil {
		t.Errorf("%+v", card)
	}
}

func TestNodeChecksItsOwnCertificate(t *testing.T) {
	k := newVoter(t, "c")
	must(t, k.Check(time.Now()))
	k.Authorities = newVoter(t, "c").Authorities
	if err := k.Check(time.Now()); !errors.Is(err, ErrUntrusted) {
		t.Errorf("under another CA: %v", err)
	}
	k.Own.Certificate = [][]byte{[]byte("corrupt")}
	if err := k.Check(time.Now()); err == nil || !strings.Contains(err.Error(), "x509") {
		t.Errorf("a corrupt certificate: %v", err)
	}
}

func TestKeysDuringARotationOfTheCA(t *testing.T) {
	old := newVoter(t, "c")
	next := newVoter(t, "c").Signer.Certificate
	rotating := *old
	rotating.Authorities = []*x509.Certificate{next, old.Signer.Certificate}
	renewed, err := Found(old.Signer, "dir", time.Now())
	must(t, err)
	nonVoter := *old
	nonVoter.Signer = nil

	if !rotating.Trusts(Fingerprint(old.Signer.Certificate)) || rotating.Trusts(Fingerprint(next)) || rotating.Trusts("unknown") {
		t.Error("Trusts does not single out the CA that signed the certificate")
	}
	if !old.Signs() || rotating.Signs() || nonVoter.Signs() {
		t.Error("Signs does not require the key of the first CA")
	}
	if !old.Same(&nonVoter) || old.Same(&rotating) || old.Same(renewed) {
		t.Error("Same does not compare the certificate and the CAs")
	}
}

func TestJoiningNodeTrustsOnlyTheCAOfItsToken(t *testing.T) {
	k := newVoter(t, "c")
	impostor := newVoter(t, "c")
	shown := []*x509.Certificate{impostor.Own.Leaf, impostor.Signer.Certificate, k.Signer.Certificate}
	trusting, ok := Believes(shown, Fingerprint(k.Signer.Certificate))
	if !ok {
		t.Fatal("the CA was not found")
	}
	if _, err := trusting.Read(shown, time.Now()); !errors.Is(err, ErrUntrusted) {
		t.Errorf("a chain to which the CA was appended: %v", err)
	}
	for what, fingerprint := range map[string]string{"an absent CA": "unknown", "a leaf": Fingerprint(impostor.Own.Leaf)} {
		if _, ok := Believes(shown, fingerprint); ok {
			t.Errorf("%s is trusted", what)
		}
	}
}

func TestBlankCertificateIsRecognized(t *testing.T) {
	blank, err := Blank()
	must(t, err)
	if !IsBlank(chainOf(blank)) || IsBlank(chainOf(newVoter(t, "c"))) || IsBlank(nil) {
		t.Error("IsBlank does not single out the blank certificate")
	}
}

func TestCorruptCAKeyIsRejected(t *testing.T) {
	stored := newVoter(t, "c").Signer.Marshal()
	other := newVoter(t, "c").Signer.Marshal()
	for want, data := range map[string][]byte{
		"truncated":      stored[:ed25519.SeedSize-1],
		"x509":           stored[:ed25519.SeedSize],
		"does not match": slices.Concat(other[:ed25519.SeedSize], stored[ed25519.SeedSize:]),
	} {
		if _, err := ParseAuthority(data); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

func TestSharedSecretSurvivesARestart(t *testing.T) {
	k := newVoter(t, "c")
	k.Shared = []byte("from the issuing node")
	text, err := k.Marshal()
	must(t, err)
	parsed, err := Parse(text)
	must(t, err)
	if !bytes.Equal(parsed.Secret(), k.Shared) {
		t.Errorf("secret %q", parsed.Secret())
	}
}

func TestKeysWithoutAPrivateKeyHaveNoSecretAndNoFile(t *testing.T) {
	k := &Keys{Authorities: newVoter(t, "c").Authorities}
	if text, err := k.Marshal(); err == nil || k.Secret() != nil {
		t.Errorf("file %q, secret %x", text, k.Secret())
	}
}

func TestUnsupportedPublicKeyGetsNoCertificate(t *testing.T) {
	_, err := newVoter(t, "c").Signer.Sign("no key", "dir", 0, time.Now())
	if err == nil || !strings.Contains(err.Error(), "unsupported public key") {
		t.Error(err)
	}
}

func TestOperatorFileWithAnRSAKeyTrustsNoLeaf(t *testing.T) {
	ca := newVoter(t, "c")
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	must(t, err)
	own := issue(t, ca, pkix.Name{CommonName: "kafka1"}, key.Public())
	text := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	for _, c := range []*x509.Certificate{newVoter(t, "other").Own.Leaf, own, ca.Signer.Certificate} {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	k, err := Parse(text)
	must(t, err)
	if !k.Own.Leaf.Equal(own) || len(k.Authorities) != 1 || !k.Authorities[0].Equal(ca.Signer.Certificate) {
		t.Errorf("leaf %v, %d authorities", k.Own.Leaf.Subject, len(k.Authorities))
	}
}

func TestJoinResponseIsSealed(t *testing.T) {
	a := newVoter(t, "c").Signer
	end := time.Now().Add(time.Hour)
	token := parsedToken(t, a.Token(end, ""))
	if opened, err := token.Open(token.Seal(nil)); err != nil || len(opened) > 0 {
		t.Errorf("an empty response: %q, %v", opened, err)
	}
	if opened, err := token.Open([]byte("unsealed")); err == nil {
		t.Errorf("an unsealed response: %q", opened)
	}
}
