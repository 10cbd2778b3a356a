// Package trust holds the credentials with which nodes authenticate each other: the cluster's CA
// (Authority), a node's certificate and trusted CAs (Keys), and join Tokens. It performs no I/O.
// Values are not modified once in use, so goroutines may share them.
//
// A node that holds the CA's key issues its own first certificate (Found). A joining node instead
// sends a proof derived from a token, which Authority.Admits verifies. The response is sealed with
// a MAC, so that a relaying node cannot alter it. Keys.Read verifies a peer's certificate chain and
// returns its identity as a Card.
//
// A node's identity is the ID of its data directory. A first certificate is one that was issued before the node
// became a member. Later ones record an index of the metadata log at which it was one. An operator's (foreign)
// certificate comes from an external CA, and names no directory.
package trust

import (
	"crypto"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"math/big"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Lifetimes of certificates and tokens. A joining node's first certificate permits registration,
// like the token that obtained it, so it is equally short-lived.
const (
	Lifetime      = 90 * 24 * time.Hour
	TokenLifetime = time.Hour
	FirstLifetime = TokenLifetime
)

// AuthorityPrefix precedes the cluster ID in the common name of an Authority.
const AuthorityPrefix = "barnabas cluster "

// Authority signs the certificates of one cluster. Every voter has its key.
type Authority struct {
	Certificate *x509.Certificate
	key         ed25519.PrivateKey
}

// NewAuthority creates a CA with a random key.
func NewAuthority(clusterID string) (*Authority, error) {
	seed := make([]byte, ed25519.SeedSize)
	rand.Read(seed) // never fails (crypto/rand)
	return authority(clusterID, ed25519.NewKeyFromSeed(seed))
}

// SharedAuthority derives a CA from a secret, so that all nodes with that secret get the same one.
func SharedAuthority(clusterID, secret string) (*Authority, error) {
	seed, err := hkdf.Key(sha256.New, []byte(secret), []byte(clusterID), "barnabas cluster authority", ed25519.SeedSize)
	if err != nil {
		return nil, err
	}
	return authority(clusterID, ed25519.NewKeyFromSeed(seed))
}

var (
	began = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	never = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC) // RFC 5280, 4.1.2.5
)

func authority(clusterID string, key ed25519.PrivateKey) (*Authority, error) {
	t := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: AuthorityPrefix + clusterID},
		NotBefore:             began,
		NotAfter:              never,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	raw, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(raw)
	return &Authority{cert, key}, err
}

// Sign issues a node certificate. since is a metadata log index at which the node was a member, or
// 0 for a first certificate.
func (a *Authority) Sign(public crypto.PublicKey, of id.DirectoryID, since id.Index, now time.Time) (*x509.Certificate, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return nil, err
	}
	t := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: string(of)},
		NotBefore:    began, // tolerate clock skew
		NotAfter:     now.Add(FirstLifetime),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if since > 0 {
		t.Subject.SerialNumber, t.NotAfter = strconv.FormatUint(uint64(since), 10), now.Add(Lifetime)
	}
	raw, err := x509.CreateCertificate(rand.Reader, t, a.Certificate, public, a.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(raw)
}

// Fingerprint is what `openssl x509 -fingerprint -sha256` shows, without the colons.
func Fingerprint(c *x509.Certificate) string {
	sum := sha256.Sum256(c.Raw)
	return hex.EncodeToString(sum[:])
}
