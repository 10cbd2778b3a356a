package trust

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

// Plain is a node's policy for plaintext connections while a cluster migrates to TLS.
type Plain int

// A migrating node passes through these in reverse order.
const (
	PlainRefused Plain = iota
	PlainTaken         // accepted, from nodes that do not yet know that all have certificates
	PlainSpoken        // also dialed, to nodes without a certificate
)

// Keys holds a node's credentials and the CAs that it trusts. It is immutable.
type Keys struct {
	Own         tls.Certificate     // private key, leaf and intermediates
	Authorities []*x509.Certificate // trusted CAs, two during a rotation; the first signs new certificates
	Signer      *Authority          // nil on non-voters, and until a voter has fetched it
	Shared      []byte              // the issuing node's Secret; nil if self-issued or from an older build
	Plain       Plain
	Foreign     bool // from the operator's CA, whose certificates name no data directory
}

// NewKey makes the private key of a node.
func NewKey() (ed25519.PrivateKey, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	return key, err
}

// New returns the keys of a node whose certificate the cluster's CA issued.
func New(key crypto.Signer, own *x509.Certificate, authorities []*x509.Certificate) *Keys {
	return &Keys{Own: tls.Certificate{Certificate: [][]byte{own.Raw}, PrivateKey: key, Leaf: own}, Authorities: authorities}
}

// Found creates keys for a node that holds the CA, and issues its first certificate.
func Found(a *Authority, self id.DirectoryID, now time.Time) (*Keys, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	own, err := a.Sign(key.Public(), self, 0, now)
	if err != nil {
		return nil, err
	}
	k := New(key, own, []*x509.Certificate{a.Certificate})
	k.Signer = a
	return k, nil
}

// Custom PEM block types, which other programs skip.
const (
	signerBlock = "BARNABAS AUTHORITY KEY"
	secretBlock = "BARNABAS SHARED SECRET"
	plainBlock  = "BARNABAS PLAIN CONNECTIONS "
)

// Marshal writes the keys as PEM: the node's own key and certificates, the authorities, and what only barnabas reads.
func (k *Keys) Marshal() ([]byte, error) {
	var out bytes.Buffer
	put := func(typ string, b []byte) { _ = pem.Encode(&out, &pem.Block{Type: typ, Bytes: b}) } // writes to a Buffer cannot fail
	key, err := x509.MarshalPKCS8PrivateKey(k.Own.PrivateKey)
	if err != nil {
		return nil, err
	}
	put("PRIVATE KEY", key)
	for _, c := range k.Own.Certificate {
		put("CERTIFICATE", c)
	}
	for _, c := range k.Authorities {
		put("CERTIFICATE", c.Raw)
	}
	if k.Signer != nil {
		put(signerBlock, k.Signer.Marshal())
	}
	if k.Shared != nil {
		put(secretBlock, k.Shared)
	}
	if k.Plain != PlainRefused {
		put(plainBlock+strconv.Itoa(int(k.Plain)), nil)
	}
	return out.Bytes(), nil
}

// Marshal encodes the CA's private key and certificate.
func (a *Authority) Marshal() []byte { return append(a.key.Seed(), a.Certificate.Raw...) }

// ParseAuthority reads what Marshal wrote.
func ParseAuthority(b []byte) (*Authority, error) {
	if len(b) < ed25519.SeedSize {
		return nil, errors.New("the CA key is truncated")
	}
	cert, err := x509.ParseCertificate(b[ed25519.SeedSize:])
	if err != nil {
		return nil, err
	}
	a := &Authority{cert, ed25519.NewKeyFromSeed(b[:ed25519.SeedSize])}
	if !a.key.Public().(ed25519.PublicKey).Equal(cert.PublicKey) {
		return nil, errors.New("the CA key does not match the CA certificate")
	}
	return a, nil
}

// Parse reads keys from a PEM file written by Marshal or by an operator. It needs a private key,
// its certificate and a trusted CA, which is a CA certificate that no other in the file has signed.
func Parse(text []byte) (*Keys, error) {
	k := &Keys{}
	var certs []*x509.Certificate
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		var err error
		switch plain, isPlain := strings.CutPrefix(block.Type, plainBlock); {
		case isPlain:
			var n int
			n, err = strconv.Atoi(plain)
			k.Plain = Plain(n)
		case block.Type == "CERTIFICATE":
			var c *x509.Certificate
			c, err = x509.ParseCertificate(block.Bytes)
			certs = append(certs, c)
		case block.Type == signerBlock:
			k.Signer, err = ParseAuthority(block.Bytes)
		case block.Type == secretBlock:
			k.Shared = block.Bytes
		case block.Type == "EC PRIVATE KEY":
			k.Own.PrivateKey, err = x509.ParseECPrivateKey(block.Bytes)
		case block.Type == "RSA PRIVATE KEY":
			k.Own.PrivateKey, err = x509.ParsePKCS1PrivateKey(block.Bytes)
		case block.Type == "PRIVATE KEY":
			k.Own.PrivateKey, err = x509.ParsePKCS8PrivateKey(block.Bytes)
		case block.Type == "ENCRYPTED PRIVATE KEY":
			err = errors.New("the key is encrypted: store it without a password, in a file that only its owner can read")
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", strings.ToLower(block.Type), err)
		}
	}
	return k, k.classify(certs)
}

// classify sorts certs into the node's leaf, intermediates and trusted CAs.
func (k *Keys) classify(certs []*x509.Certificate) error {
	key, ok := k.Own.PrivateKey.(crypto.Signer)
	if !ok {
		return errors.New("there is no private key")
	}
	for _, c := range certs {
		public, _ := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		isIssuer := func(other *x509.Certificate) bool { return !other.Equal(c) && c.CheckSignatureFrom(other) == nil }
		switch {
		case k.Own.Leaf == nil && public != nil && public.Equal(key.Public()):
			k.Own.Leaf, k.Own.Certificate = c, append([][]byte{c.Raw}, k.Own.Certificate...)
		case c.IsCA && !slices.ContainsFunc(certs, isIssuer): // its issuer is not in the file; it need not be a root
			k.Authorities = append(k.Authorities, c)
		default:
			k.Own.Certificate = append(k.Own.Certificate, c.Raw)
		}
	}
	if k.Own.Leaf == nil {
		return errors.New("no certificate matches the private key")
	}
	if k.Authorities == nil {
		return errors.New("there is no CA certificate: add the one that signed the node certificates")
	}
	return nil
}

// Card is the node identity in a verified certificate.
type Card struct {
	Directory id.DirectoryID // "" in an operator's certificate
	Since     id.Index       // log index at which the node was a member; 0 in a first certificate
	Expired   bool
}

// Errors for certificates that no trusted CA has signed.
var (
	ErrUntrusted = errors.New("its certificate is not signed by a CA of this cluster")
	// ErrOtherAuthority means a different CA of the same cluster. It wraps ErrUntrusted.
	ErrOtherAuthority = fmt.Errorf("%w at present: if a node was offline when the CA changed, start it with a join token (`barnabas cluster token --for` and its broker id)",
		ErrUntrusted)
)

// Read verifies a peer's chain and returns its identity. An expired certificate from the cluster's
// CA only sets Card.Expired, for the caller to decide; an expired operator's certificate is an
// error.
func (k *Keys) Read(shown []*x509.Certificate, now time.Time) (Card, error) {
	if len(shown) == 0 {
		return Card{}, errors.New("the peer presented no certificate")
	}
	own := shown[0]
	// The chain is verified at a time when the leaf is valid, so that expiry is told apart from a wrong CA.
	at := now
	if own.NotAfter.Before(at) {
		at = own.NotAfter
	}
	if at.Before(own.NotBefore) { // a clock that is behind must not make the peer look like another cluster's
		at = own.NotBefore
	}
	if err := tlsfiles.TrustRoots(k.Authorities).Verify(shown, at, x509.ExtKeyUsageAny); err != nil {
		if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
			if slices.ContainsFunc(k.Authorities, func(a *x509.Certificate) bool { return bytes.Equal(a.RawSubject, own.RawIssuer) }) {
				return Card{}, ErrOtherAuthority
			}
			return Card{}, ErrUntrusted
		}
		return Card{}, fmt.Errorf("%w (%w)", ErrUntrusted, err)
	}
	c := Card{Expired: now.After(own.NotAfter)}
	if k.Foreign {
		if c.Expired {
			return c, fmt.Errorf("its certificate expired at %s, and this node's date is %s",
				own.NotAfter.Format(time.RFC3339), now.UTC().Format(time.DateOnly))
		}
		if now.Before(own.NotBefore) {
			return c, fmt.Errorf("its certificate is not valid before %s, and this node's clock shows %s",
				own.NotBefore.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
		}
		return c, nil
	}
	c.Directory = id.DirectoryID(own.Subject.CommonName)
	if s := own.Subject.SerialNumber; s != "" {
		since, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			return c, fmt.Errorf("its certificate has the invalid log index %q", s)
		}
		c.Since = id.Index(since)
	}
	return c, nil
}

// Check verifies this node's own certificate, as a peer with the same CAs would.
func (k *Keys) Check(now time.Time) error {
	shown, err := x509.ParseCertificates(bytes.Join(k.Own.Certificate, nil))
	if err == nil {
		_, err = k.Read(shown, now)
	}
	return err
}

// First reports whether the certificate was issued before the node became a member.
func (k *Keys) First() bool { return k.Own.Leaf.Subject.SerialNumber == "" }

// Left returns the time until the certificate expires.
func (k *Keys) Left(now time.Time) time.Duration { return k.Own.Leaf.NotAfter.Sub(now) }

// Trusts reports whether a trusted CA with the fingerprint signed this node's certificate.
func (k *Keys) Trusts(fingerprint string) bool {
	return slices.ContainsFunc(k.Authorities, func(a *x509.Certificate) bool {
		return Fingerprint(a) == fingerprint && k.Own.Leaf.CheckSignatureFrom(a) == nil
	})
}

// Same reports whether k and o have the same certificate and CAs.
func (k *Keys) Same(o *Keys) bool {
	return k.Own.Leaf.Equal(o.Own.Leaf) && slices.EqualFunc(k.Authorities, o.Authorities, (*x509.Certificate).Equal)
}

// Signs reports whether this node holds the current CA's key.
func (k *Keys) Signs() bool {
	return k.Signer != nil && k.Signer.Certificate.Equal(k.Authorities[0])
}

// Believes finds the CA with the fingerprint in a presented chain, and returns Keys that trust only
// that CA.
func Believes(shown []*x509.Certificate, fingerprint string) (*Keys, bool) {
	i := slices.IndexFunc(shown, func(c *x509.Certificate) bool { return c.IsCA && Fingerprint(c) == fingerprint })
	if i < 0 {
		return nil, false
	}
	return &Keys{Authorities: []*x509.Certificate{shown[i]}}, true
}

// blankName is the subject of Blank certificates.
const blankName = "barnabas node without a certificate"

// Blank returns throwaway keys. A node without a certificate presents them to signal that it has
// none.
func Blank() (*Keys, error) {
	a, err := NewAuthority("")
	if err != nil {
		return nil, err
	}
	return Found(a, blankName, time.Now())
}

// IsBlank reports whether a presented chain comes from Blank.
func IsBlank(shown []*x509.Certificate) bool {
	return len(shown) > 0 && shown[0].Subject.CommonName == blankName
}

// Server returns the TLS server configuration. It neither requires nor verifies a client
// certificate; the caller must, with Read.
func (k *Keys) Server() *tls.Config {
	own := k.Own
	own.Certificate = slices.Clone(own.Certificate)
	for _, a := range k.Authorities { // a joining node has only the CA's fingerprint
		own.Certificate = append(own.Certificate, a.Raw)
	}
	return &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		DynamicRecordSizingDisabled: true,
		Certificates:                []tls.Certificate{own},
		ClientAuth:                  tls.RequestClientCert,
		SessionTicketsDisabled:      true,
	}
}

// Client returns the TLS client configuration. The caller must verify the server with Read. Nil
// keys present no certificate. self is sent unencrypted in the otherwise unused SNI field, so that
// proxies can identify the dialer.
func (k *Keys) Client(self id.DirectoryID) *tls.Config {
	c := &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		DynamicRecordSizingDisabled: true,
		InsecureSkipVerify:          true,
		ServerName:                  string(self),
	}
	if k != nil {
		own := k.Own
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }
	}
	return c
}
