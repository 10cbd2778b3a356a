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

	"github.com/barnabas-mq/barnabas/internal/chain"
	"github.com/barnabas-mq/barnabas/internal/id"
)

// Plain is what a node does with connections that are not encrypted, while a cluster that had no certificates gets them.
type Plain int

// From the last to the first: each node goes through them in the other direction.
const (
	PlainRefused Plain = iota
	PlainTaken         // from nodes that have not heard yet that all have certificates
	PlainSpoken        // to nodes that have no certificate yet, too
)

// Keys are what a node shows to others, and whom it believes. They do not change.
type Keys struct {
	Own         tls.Certificate     // with its key; after it others that lead to an authority
	Authorities []*x509.Certificate // whose nodes are members; the first signs new certificates. Two while one takes the place of the other.
	Signer      *Authority          // nil on nodes that do not vote, and while a voter has not asked for it
	Shared      []byte              // the Secret of who has signed this node's certificate; nil if that was an older build, or this node
	Plain       Plain
	Foreign     bool // made by the operator's own authority: certificates do not name data directories
}

// NewKey makes the private key of a node.
func NewKey() (ed25519.PrivateKey, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	return key, err
}

// New are the keys of a node with a certificate of its cluster's authority.
func New(key crypto.Signer, own *x509.Certificate, authorities []*x509.Certificate) *Keys {
	return &Keys{Own: tls.Certificate{Certificate: [][]byte{own.Raw}, PrivateKey: key, Leaf: own}, Authorities: authorities}
}

// Found are the keys of a node that has the authority itself.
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

// Blocks of the PEM file, besides PRIVATE KEY and CERTIFICATE. Programs that do not know them pass over them.
const (
	signerBlock = "BARNABAS AUTHORITY KEY"
	secretBlock = "BARNABAS SHARED SECRET"
	plainBlock  = "BARNABAS PLAIN CONNECTIONS "
)

// Marshal writes the keys as PEM: the node's own key and certificates, the authorities, and what only barnabas reads.
func (k *Keys) Marshal() ([]byte, error) {
	var out bytes.Buffer
	put := func(typ string, b []byte) { _ = pem.Encode(&out, &pem.Block{Type: typ, Bytes: b}) } // a Buffer takes all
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

// Marshal is the authority with its private key.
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

// Parse reads a node's keys from PEM, barnabas' own or an operator's: a private key, its certificate, and the authorities whose nodes are members:
// those that no other one in the file has signed.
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

// sort finds out whose each certificate is.
func (k *Keys) classify(certs []*x509.Certificate) error {
	key, ok := k.Own.PrivateKey.(crypto.Signer)
	if !ok {
		return errors.New("there is no private key")
	}
	for _, c := range certs {
		public, _ := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		switch {
		case k.Own.Leaf == nil && public != nil && public.Equal(key.Public()):
			k.Own.Leaf, k.Own.Certificate = c, append([][]byte{c.Raw}, k.Own.Certificate...)
		case c.IsCA && !slices.ContainsFunc(certs, func(by *x509.Certificate) bool { return !by.Equal(c) && c.CheckSignatureFrom(by) == nil }):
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

// Card is what a certificate says of a node.
type Card struct {
	Directory id.DirectoryID // "": an operator's certificate, which does not tell
	Since     id.Index       // the node was a member after that entry of the metadata log; 0: not when it was signed
	Expired   bool
}

// Errors of a certificate that no authority of the node has signed.
var (
	ErrUntrusted = errors.New("its certificate is not signed by a CA of this cluster")
	// ErrOtherAuthority: the cluster is the same. It also is an ErrUntrusted.
	ErrOtherAuthority = fmt.Errorf("%w at present: if a node was offline when the CA changed, start it with a join token (`barnabas cluster token --for` and its broker id)", ErrUntrusted)
)

// Read checks who has signed a certificate, and reads it. Whether an expired one counts is for the caller to say.
func (k *Keys) Read(shown []*x509.Certificate, now time.Time) (Card, error) {
	if len(shown) == 0 {
		return Card{}, errors.New("the peer presented no certificate")
	}
	own := shown[0]
	at := now
	if own.NotAfter.Before(at) {
		at = own.NotAfter
	}
	if err := chain.Trust(k.Authorities).Verify(shown, at, x509.ExtKeyUsageAny); err != nil {
		if unknown := (x509.UnknownAuthorityError{}); errors.As(err, &unknown) {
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
			return c, fmt.Errorf("its certificate expired at %s", own.NotAfter.Format(time.RFC3339))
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

// Check says why a node with the same authorities would refuse this one.
func (k *Keys) Check(now time.Time) error {
	shown, err := x509.ParseCertificates(bytes.Join(k.Own.Certificate, nil))
	if err == nil {
		_, err = k.Read(shown, now)
	}
	return err
}

// First says that the certificate was signed before the node was a member.
func (k *Keys) First() bool { return k.Own.Leaf.Subject.SerialNumber == "" }

// Left is how long the certificate counts.
func (k *Keys) Left(now time.Time) time.Duration { return k.Own.Leaf.NotAfter.Sub(now) }

// Trusts says whether one of the authorities has the fingerprint.
func (k *Keys) Trusts(fingerprint string) bool {
	return slices.ContainsFunc(k.Authorities, func(a *x509.Certificate) bool {
		return Fingerprint(a) == fingerprint && k.Own.Leaf.CheckSignatureFrom(a) == nil
	})
}

// Same says whether both show and believe the same.
func (k *Keys) Same(o *Keys) bool {
	return k.Own.Leaf.Equal(o.Own.Leaf) && slices.EqualFunc(k.Authorities, o.Authorities, (*x509.Certificate).Equal)
}

// Signs says whether this node can sign certificates by the authority that counts.
func (k *Keys) Signs() bool {
	return k.Signer != nil && k.Signer.Certificate.Equal(k.Authorities[0])
}

// Believes says whether one of the authorities has the fingerprint.
func Believes(shown []*x509.Certificate, fingerprint string) (*Keys, bool) {
	i := slices.IndexFunc(shown, func(c *x509.Certificate) bool { return c.IsCA && Fingerprint(c) == fingerprint })
	if i < 0 {
		return nil, false
	}
	return &Keys{Authorities: []*x509.Certificate{shown[i]}}, true
}

// blankName is the subject of certificates that prove nothing.
const blankName = "barnabas node without a certificate"

// Blank are keys of a node that has none: others learn from them that it speaks plain text.
func Blank() (*Keys, error) {
	a, err := NewAuthority("")
	if err != nil {
		return nil, err
	}
	return Found(a, blankName, time.Now())
}

// IsBlank recognizes the certificate of such a node.
func IsBlank(shown []*x509.Certificate) bool {
	return len(shown) > 0 && shown[0].Subject.CommonName == blankName
}

// Server is how a node takes connections. Who shows no certificate is let in so far: the caller judges.
func (k *Keys) Server() *tls.Config {
	own := k.Own
	own.Certificate = slices.Clone(own.Certificate)
	for _, a := range k.Authorities { // a node that joins knows the authority by its fingerprint
		own.Certificate = append(own.Certificate, a.Raw)
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, DynamicRecordSizingDisabled: true, Certificates: []tls.Certificate{own}, ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true}
}

// Client is how a node opens connections; the caller judges what it is shown. nil keys show nothing. self is sent in the open as the name of the server,
// which nobody needs here: so links can be told apart on their way.
func (k *Keys) Client(self id.DirectoryID) *tls.Config {
	c := &tls.Config{MinVersion: tls.VersionTLS13, DynamicRecordSizingDisabled: true, InsecureSkipVerify: true, ServerName: string(self)}
	if k != nil {
		own := k.Own
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }
	}
	return c
}
