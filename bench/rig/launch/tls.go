package launch

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// secure makes c.TLS trust a new certificate, and returns the nodes' settings.
func (c *Cluster) secure() (stores Settings) {
	stores, c.TLS = c.certify()
	return stores
}

// certify creates one certificate for all nodes, and returns their settings and those of clients that trust it.
func (c *Cluster) certify() (Settings, *tls.Config) {
	must := func(err error) {
		if err != nil {
			c.scope.Fatalf("cannot create the nodes' certificate: %v", err)
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "bench"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0), IsCA: true, BasicConstraintsValid: true,
	}
	raw, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(err)
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	must(err)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: raw})
	trust := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	trust.RootCAs.AppendCertsFromPEM(certificate)

	dir := testtool.Folder(c.scope)
	own, trusted := filepath.Join(dir, "node.pem"), filepath.Join(dir, "trusted.pem")
	must(os.WriteFile(own, append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}), certificate...), 0o600))
	must(os.WriteFile(trusted, certificate, 0o644))
	return Settings{
		"ssl.keystore.type": "PEM", "ssl.keystore.location": own,
		"ssl.truststore.type": "PEM", "ssl.truststore.location": trusted,
	}, trust
}
