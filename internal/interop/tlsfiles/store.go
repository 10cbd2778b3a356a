package tlsfiles

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pavlo-v-chernykh/keystore-go/v4"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

// Store is a key store or a trust store.
type Store struct {
	Type     string // PEM, PKCS12 or JKS; empty: detected from the content
	Location string
	Password string
	PEM      string // in place of a file: ssl.keystore.key with its certificate.chain, or ssl.truststore.certificates
	Content  string // of the file at Location, if it was read elsewhere
}

// pemBlock matches a PEM block, even if a properties file has joined its lines.
var pemBlock = regexp.MustCompile(`\s*(-----BEGIN [A-Z0-9 ]+-----)\s*([^-]+?)\s*(-----END [A-Z0-9 ]+-----)\s*`)

// read returns the store's bytes and the format that they have. Type only has to agree on whether that is
// PEM.
func (s Store) read() (data []byte, typ string, err error) {
	if s.PEM != "" {
		text, err := textfile.Decode([]byte(s.PEM))
		return []byte(pemBlock.ReplaceAllString(text, "$1\n$2\n$3\n")), "PEM", err
	}
	if s.Location == "" {
		return nil, "", errors.New("location is missing")
	}
	if s.Content != "" {
		data = []byte(s.Content)
	} else if data, err = os.ReadFile(s.Location); err != nil {
		return nil, "", err
	}
	const begin = "-----BEGIN "
	text, invalid := textfile.Decode(data)
	switch { // like Java, accept either binary format whichever is configured
	case strings.Contains(text, begin):
		data, typ = []byte(text), "PEM"
	case bytes.Contains(data, []byte(begin)): // OpenSSL writes names in ISO-8859-1 between the blocks, where nothing is read
		data, typ = bytes.TrimPrefix(data, []byte(textfile.ByteOrderMark)), "PEM"
	case strings.Contains(strings.ReplaceAll(string(data), "\x00", ""), begin): // PEM in wide characters that Decode refuses
		return nil, "", fmt.Errorf("%s: %w", s.Location, cmp.Or(invalid, textfile.ErrEncoding))
	case bytes.HasPrefix(data, []byte{0xfe, 0xed, 0xfe, 0xed}):
		typ = "JKS"
	default:
		typ = "PKCS12"
	}
	if said := strings.ToUpper(s.Type); (said == "PEM") != (typ == "PEM") && said != "" {
		return nil, "", fmt.Errorf("%s is not a %s file; it looks like %s", s.Location, said, typ)
	}
	return data, typ, nil
}

// contents are the entries of a store.
type contents struct {
	keys []keyEntry
	// trusted are, as in Java, the trusted certificate entries and the first certificate of each key entry.
	trusted [][]byte
}

// keyEntry is a private key that is decrypted on demand: a trust store is read without the key password.
type keyEntry struct {
	alias string
	open  func(password string) (key any, chain [][]byte, err error)
}

func (s Store) load() (c contents, err error) {
	data, typ, err := s.read()
	if err != nil {
		return c, err
	}
	switch typ {
	case "PEM":
		c = readPEM(data)
	case "JKS":
		c, err = readJKS(data, s.Password)
	default:
		c, err = readPKCS12(data, s.Password)
	}
	if err != nil {
		return c, fmt.Errorf("%s: %w", s.name(), err)
	}
	return c, nil
}

func (s Store) name() string {
	if s.PEM != "" {
		return "the PEM text in the configuration"
	}
	return s.Location
}

// identities returns the usable private keys with their chains in the order that Java prefers, but
// with expired ones last. A handshake uses the first that suits the peer.
func (s Store) identities(keyPassword string) (out []tls.Certificate, err error) {
	c, err := s.load()
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(c.keys, func(a, b keyEntry) int { return cmp.Compare(javaOrder(a.alias), javaOrder(b.alias)) })
	failure := errors.New("a key store needs a private key and its certificate")
	var expired []tls.Certificate
	for _, entry := range c.keys {
		switch cert, err := entry.certificate(cmp.Or(keyPassword, s.Password)); {
		case err != nil:
			failure = err
		case time.Now().After(cert.Leaf.NotAfter):
			expired = append(expired, cert)
		default:
			out = append(out, cert)
		}
	}
	if out = append(out, expired...); out == nil {
		return nil, fmt.Errorf("%s: %w", s.name(), failure)
	}
	return out, nil
}

// javaOrder is the position of an alias in the HashMap from which Java's default key manager takes
// the first suitable key.
func javaOrder(alias string) uint32 {
	var h uint32
	for _, r := range alias {
		h = 31*h + uint32(r)
	}
	return (h ^ h>>16) % 16
}

func (e keyEntry) certificate(password string) (c tls.Certificate, err error) {
	if c.PrivateKey, c.Certificate, err = e.open(password); err != nil {
		return c, fmt.Errorf("cannot read the private key (is ssl.key.password correct?): %w", err)
	}
	if c.Certificate == nil {
		return c, errors.New("the private key has no certificate")
	}
	if c.Leaf, err = x509.ParseCertificate(c.Certificate[0]); err == nil && !certifies(c.Leaf, c.PrivateKey) {
		err = errors.New("the first certificate does not match the private key")
	}
	return c, err
}

func certifies(cert *x509.Certificate, key any) bool {
	signer, signs := key.(crypto.Signer)
	public, ok := cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	return signs && ok && public.Equal(signer.Public())
}

func readPEM(data []byte) (out contents) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		switch {
		case block.Type == "CERTIFICATE":
			out.trusted = append(out.trusted, block.Bytes)
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			out.keys = append(out.keys, keyEntry{open: func(password string) (any, [][]byte, error) {
				key, err := pemKey(block, password)
				return key, out.trusted, err
			}})
		}
	}
	return out
}

func pemKey(block *pem.Block, password string) (any, error) {
	switch block.Type {
	case "RSA PRIVATE KEY":
		return x509.ParsePKCS1PrivateKey(block.Bytes)
	case "EC PRIVATE KEY":
		return x509.ParseECPrivateKey(block.Bytes)
	case "ENCRYPTED PRIVATE KEY":
		return decryptKey(block.Bytes, password)
	}
	return x509.ParsePKCS8PrivateKey(block.Bytes)
}

func readJKS(data []byte, password string) (out contents, err error) {
	if end := len(data) - sha1.Size; password == "" && end > 0 {
		// Without a password Java skips the integrity check. The library cannot, so it gets the digest
		// that the format defines for an empty one.
		digest := sha1.Sum(append([]byte("Mighty Aphrodite"), data[:end]...))
		data = slices.Concat(data[:end], digest[:])
	}
	ks := keystore.New(keystore.WithOrderedAliases())
	if err := ks.Load(bytes.NewReader(data), []byte(password)); err != nil {
		return out, fmt.Errorf("the password is incorrect or the file is corrupt: %w", err)
	}
	for _, alias := range ks.Aliases() {
		if e, err := ks.GetTrustedCertificateEntry(alias); err == nil {
			out.trusted = append(out.trusted, e.Certificate.Content)
		}
		certs, err := ks.GetPrivateKeyEntryCertificateChain(alias)
		if err != nil || len(certs) == 0 {
			continue
		}
		out.trusted = append(out.trusted, certs[0].Content)
		out.keys = append(out.keys, keyEntry{alias, func(password string) (key any, chain [][]byte, err error) {
			e, err := ks.GetPrivateKeyEntry(alias, []byte(password))
			if err != nil {
				return nil, nil, err
			}
			for _, c := range certs {
				chain = append(chain, c.Content)
			}
			key, err = x509.ParsePKCS8PrivateKey(e.PrivateKey)
			return key, chain, err
		}})
	}
	return out, nil
}

// trusted returns the trust anchors of the store.
func (s Store) trusted() (out []*x509.Certificate, err error) {
	c, err := s.load()
	if err != nil {
		return nil, err
	}
	for _, raw := range c.trusted {
		cert, err := x509.ParseCertificate(raw)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.name(), err)
		}
		out = append(out, cert)
	}
	if out == nil {
		return nil, fmt.Errorf("%s contains no trusted certificate: add that of the certificate authority, for example with keytool -importcert", s.name())
	}
	return out, nil
}
