//go:build release

package operations

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"time"
)

// ageCertificate signs a host's broker.crt again, as if it had been issued so long ago that 20 days are left.
// Before OpenSSL 3.4, `openssl x509` cannot set a start date.
func (s *site) ageCertificate(h *host) {
	load := func(certificate, key string) tls.Certificate {
		pair, err := tls.LoadX509KeyPair(filepath.Join(h.home, certificate), filepath.Join(h.home, key))
		s.check(err)
		return pair
	}
	ca := load("ca.pem", "ca.key")
	leaf := load("broker.crt", "broker.key").Leaf
	lifetime := leaf.NotAfter.Sub(leaf.NotBefore)
	leaf.NotAfter = time.Now().AddDate(0, 0, 20)
	leaf.NotBefore = leaf.NotAfter.Add(-lifetime)
	signed, err := x509.CreateCertificate(rand.Reader, leaf, ca.Leaf, leaf.PublicKey, ca.PrivateKey)
	s.check(err)
	s.check(os.WriteFile(filepath.Join(h.home, "broker.crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}), 0o600))
}
