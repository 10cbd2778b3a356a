// Package tlsfiles builds TLS configurations from Kafka's ssl.* settings (Config) and from PEM,
// PKCS12 and JKS files (Store). A server configuration reloads changed files, so certificates can
// be renewed without a restart. It is safe for concurrent handshakes.
//
// The package also has the rest of TLS that the ports share: Roots verifies a peer's chain with bounded work,
// NameRules maps a certificate to a user, Accept limits the size of a handshake, and Either serves TLS and
// plaintext on one port. Certificates lists the contents of the stores, for reports on expiry and host names,
// and Defects finds those that only Java accepts.
package tlsfiles

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/filecache"
)

// Config is ssl.* of one listener, without that prefix.
type Config struct {
	KeyStore, TrustStore Store
	KeyPassword          string    // key.password; keystore.password when empty
	Names                NameRules // principal.mapping.rules
	ClientAuth           string    // client.auth: none, requested or required
	Protocols            []string  // enabled.protocols
	Ciphers              []string  // cipher.suites, up to TLS 1.2; empty: Go's choice

	// ProviderFiles are the files from which config providers supplied parts of the stores, such as
	// tls.key and tls.crt of a Kubernetes Secret. Refresh reads them again and updates the stores
	// and KeyPassword of its argument. Both are nil if there are no such files.
	ProviderFiles []string
	Refresh       func(*Config) error
}

// server builds a TLS configuration from the files' current contents.
func (c Config) server() (*tls.Config, error) {
	if c.Refresh != nil {
		if err := c.Refresh(&c); err != nil {
			return nil, err
		}
	}
	certs, err := c.KeyStore.identities(c.KeyPassword)
	if err != nil && len(c.KeyStore.dsaCertificates()) > 0 {
		return nil, fmt.Errorf("ssl.keystore: %w. The store has a DSA certificate, which is not supported: issue one with an RSA or EC key", err)
	}
	if err != nil {
		return nil, fmt.Errorf("ssl.keystore: %w", err)
	}
	out := &tls.Config{Certificates: certs}
	if out.MinVersion, out.MaxVersion, err = c.protocols(); err != nil {
		return nil, err
	}
	if out.CipherSuites, err = c.ciphers(); err != nil {
		return nil, err
	}
	switch c.ClientAuth {
	case "", "none":
		return out, nil
	case "requested":
		out.ClientAuth = tls.RequestClientCert
	case "required":
		out.ClientAuth = tls.RequireAnyClientCert
	default:
		return nil, fmt.Errorf("ssl.client.auth: %q is not one of none, requested, required", c.ClientAuth)
	}
	trusted, err := c.TrustStore.trusted()
	if err != nil {
		return nil, fmt.Errorf("ssl.truststore: %w", err)
	}
	checkClients(out, TrustRoots(trusted))
	return out, nil
}

// checkClients verifies client certificates, also on resumed sessions. It replaces the check in
// crypto/tls, whose cost an unauthenticated peer controls.
func checkClients(c *tls.Config, roots Roots) {
	c.ClientCAs = roots.Pool // advertised, so that clients can select a certificate
	c.VerifyConnection = func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return nil // ClientAuth has already allowed this
		}
		now := time.Now
		if c.Time != nil {
			now = c.Time
		}
		chains, err := roots.Chains(s.PeerCertificates, now(), x509.ExtKeyUsageClientAuth)
		noteUsed(chains)
		return err
	}
	// A reload invalidates session tickets. Otherwise a client with a new certificate could be
	// rejected for the old one in its ticket.
	c.WrapSession, c.UnwrapSession = c.EncryptTicket, c.DecryptTicket
}

// Check validates a server's files and settings.
func (c Config) Check() error {
	_, err := c.server()
	return err
}

// expired returns an error if the preferred certificate has expired.
func expired(c *tls.Config, now time.Time) error {
	return leafExpired(c.Certificates[0].Leaf, now)
}

func leafExpired(leaf *x509.Certificate, now time.Time) error {
	if end := leaf.NotAfter; now.After(end) {
		return fmt.Errorf("ssl.keystore: the certificate expired at %s", end.Format(time.RFC3339))
	}
	return nil
}

// Server returns a configuration that reloads its files when they change. A failed reload is
// logged, and the previous files stay in use.
func Server(c Config, log *slog.Logger) (*tls.Config, error) {
	now, err := c.server()
	if err != nil {
		return nil, err
	}
	if err := expired(now, time.Now()); err != nil {
		log.Error("clients will refuse to connect with TLS", slog.Any("error", err))
	}
	files := c.files(now, log)
	enabled := c.enabledVersions()
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		return skipVersionGaps(files.At(time.Now()), enabled, hello), nil
	}}, nil
}

func (c Config) fileNames() []string {
	return append([]string{c.KeyStore.Location, c.TrustStore.Location}, c.ProviderFiles...)
}

// files returns the reloader. It never replaces a valid certificate with an expired one.
func (c Config) files(now *tls.Config, log *slog.Logger) *filecache.Files[*tls.Config] {
	return filecache.New(now, "certificates", c.fileNames(), log, func(old *tls.Config, at time.Time) (*tls.Config, error) {
		next, err := c.server()
		if err == nil && expired(old, at) == nil {
			err = expired(next, at)
		}
		return next, err
	})
}
